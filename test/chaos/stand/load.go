//go:build linux

package stand

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// loadHost is the number of the load's address.
const loadHost = 9

func (s *Stand) loadURL() string {
	return fmt.Sprintf("http://%s:%d", s.address(loadHost), controlPort)
}

// announceRegistry sets the policy ask, if the options want it.
func (s *Stand) announceRegistry(ctx context.Context) error {
	if !s.options.Registry {
		return nil
	}
	policy := client.PolicyPut{Policy: "ask", URL: s.loadURL() + "/registry"}
	return s.retry(ctx, "set policy", func(api *client.Client) error {
		_, err := api.PutPolicy(ctx, policy, client.WriteOptions{WaitAll: true})
		return err
	})
}

// StartLoad lets the load begin.
func (s *Stand) StartLoad(ctx context.Context) error {
	o := s.options.Load
	gateways := map[string]string{}
	for _, g := range s.Gateways {
		gateways[g.Name] = fmt.Sprintf("http://%s:%d", g.Name, apiPort)
	}
	var clusters, watched, names []string
	for _, c := range s.Clusters {
		clusters = append(clusters, c.Name)
		watched = append(watched, c.Name, c.Name+mirrorSuffix)
	}
	for i := range values {
		names = append(names, valueName(i))
	}
	text, err := json.Marshal(map[string]any{
		"seed": o.Seed, "entrance": fmt.Sprintf("%s:%d", s.proxy.address, mqttPort), "admin": fmt.Sprintf("http://%s:%d", s.proxy.address, apiPort),
		"gateways": gateways, "token": s.token, "devices": o.Devices, "arrival": o.Arrival, "life": o.Life, "pace": o.Pace, "stay": o.Stay, "clusters": clusters,
		"values": names, "clients": o.Clients, "epoch": o.Epoch, "watched": watched,
	})
	if err := errors.Join(err, s.writeHosts()); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(s.dir, "config", "load.json"), text, 0o644); err != nil {
		return err
	}
	s.load = &container{
		name: "load", address: s.address(loadHost), network: s.network, image: s.options.Around,
		mounts:  []string{filepath.Join(s.dir, "config") + ":/config:ro", s.Records + ":/record", s.hostsFile() + ":/etc/hosts:ro"},
		command: []string{"/host", "load", "-record", "/record", "-config", "/config/load.json", "-control", fmt.Sprintf(":%d", controlPort)},
	}
	if err := s.load.run(ctx); err != nil {
		return err
	}
	ready := func() error { return s.tellLoad(ctx, http.MethodGet, "ready", 10*time.Second) }
	if err := until(ctx, "the load", time.Minute, ready); err != nil {
		return err
	}
	return s.orderLoad(ctx, "start")
}

// QuiesceLoad ends writes and arrivals. What has not come to its end within that time is told by the error.
func (s *Stand) QuiesceLoad(ctx context.Context, within time.Duration) error {
	return s.tellLoad(ctx, http.MethodPost, "quiesce", within)
}

// FinishLoad ends the devices and has everything written down. Records are read through a leader: without one it ends by the bound.
func (s *Stand) FinishLoad(ctx context.Context, within time.Duration) error {
	return errors.Join(s.tellLoad(ctx, http.MethodPost, "finish", within), s.load.stop(ctx))
}

// overdue is how much longer than it may take the answer of the load is waited for.
const overdue = 30 * time.Second

func (s *Stand) tellLoad(ctx context.Context, method, step string, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within+overdue)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("%s/%s?within=%s", s.loadURL(), step, within), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 4096)) // what has come of it will do
		return fmt.Errorf("load: %s within %s: %s", step, within, strings.TrimSpace(string(why)))
	}
	return nil
}

func (s *Stand) orderLoad(ctx context.Context, step string) error {
	return s.tellLoad(ctx, http.MethodPost, step, time.Minute)
}

// ResumeLoad takes QuiesceLoad back.
func (s *Stand) ResumeLoad(ctx context.Context) error { return s.orderLoad(ctx, "resume") }

// SilenceDevices has a third of the devices abandon their connections. Those from the beginning connect again.
func (s *Stand) SilenceDevices(ctx context.Context) error { return s.orderLoad(ctx, "silence") }

// DropDevices has all devices close their connections without a DISCONNECT and stay away.
func (s *Stand) DropDevices(ctx context.Context) error { return s.orderLoad(ctx, "drop-devices") }

// ReturnDevices takes DropDevices back.
func (s *Stand) ReturnDevices(ctx context.Context) error { return s.orderLoad(ctx, "return-devices") }

// StopReceiver has the receiver of the webhook answer no request.
func (s *Stand) StopReceiver(ctx context.Context) error { return s.orderLoad(ctx, "stop-receiver") }

// StartReceiver takes StopReceiver back.
func (s *Stand) StartReceiver(ctx context.Context) error { return s.orderLoad(ctx, "start-receiver") }

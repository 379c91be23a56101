//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

// secondHosts plus the number of a gateway is its second address.
const secondHosts = 40

// OtherAddress returns the address that Readdress gives a gateway.
func (s *Stand) OtherAddress(g *Gateway) string {
	n := slices.Index(s.Gateways, g) + 1
	if g.Address == s.address(10+n) {
		return s.address(secondHosts + n)
	}
	return s.address(10 + n)
}

// Readdress gives a gateway that does not run its other address. It keeps its data.
func (s *Stand) Readdress(ctx context.Context, g *Gateway) error {
	g.Client.Close()
	if err := errors.Join(s.Disconnect(ctx, g), s.setAddress(g, s.OtherAddress(g))); err != nil {
		return err
	}
	g.container.address = g.Address
	return errors.Join(s.Connect(ctx, g), s.writeHosts(), each(s.Gateways, s.writeConfig))
}

func (s *Stand) setAddress(g *Gateway, address string) (err error) {
	s.addressMu.Lock()
	defer s.addressMu.Unlock()
	g.Address, g.URL = address, fmt.Sprintf("http://%s:%d", address, apiPort)
	g.Client, err = client.New(client.Options{URL: g.URL, Token: s.token, Timeout: apiTimeout})
	return err
}

// writeConfig writes the configuration of a gateway, with the present addresses of the founders.
func (s *Stand) writeConfig(g *Gateway) error {
	var join []string
	for i := range voters {
		address := s.address(11 + i)
		if s.first != nil {
			address = s.first[i].Address
		}
		join = append(join, fmt.Sprintf(`"%s:%d"`, address, gossipPort))
	}
	text := gatewayConfig(g.Name, g.Address, join) + backendConfig(s.loadURL(), s.options.OfflineAfter)
	return os.WriteFile(filepath.Join(s.dir, "config", g.Name+".yaml"), []byte(text), 0o644)
}

func (s *Stand) hostsFile() string { return filepath.Join(s.dir, "config", "hosts") }

// writeHosts writes the file in which the load looks up gateways. It overwrites in place, and the length stays, so
// that the load never reads an empty file.
func (s *Stand) writeHosts() error {
	var text []byte
	for _, g := range s.first {
		text = fmt.Appendf(text, "%-15s %s\n", g.Address, g.Name)
	}
	f, err := os.OpenFile(s.hostsFile(), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

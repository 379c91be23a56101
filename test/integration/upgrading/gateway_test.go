//go:build integration && linux

package upgrading

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/turnout-mqtt/turnout/api/client"
)

// The listeners of a gateway, as indexes of its ports.
const (
	listenerPlain = iota
	listenerWebSocket
	listenerTLS
	listenerSecureWebSocket
	listenerWithoutHandOver
	listenerAPI
	listenerPeer
	listenerApplications
)

// gateway is a process and its successors, which share a process group.
type gateway struct {
	name, id, url string
	program       string
	ports         []int
	api           *client.Client
	group         int
	firstPID      int
	installs      int
}

const configTemplate = `name: %[1]s
data_dir: %[2]s/%[1]s
listeners:
  - {name: mqtt, address: "%[7]s"}
  - {name: ws, address: "%[8]s", websocket_path: /mqtt}
  - {name: mqtts, address: "%[9]s", tls: {%[3]s, hand_over: true}}
  - {name: wss, address: "%[10]s", websocket_path: /mqtt, tls: {%[3]s, hand_over: true}}
  - {name: standard, address: "%[11]s", tls: {%[3]s}}
  - {name: apps, address: "%[14]s", role: application, clusters: ["*"], users: [backend]}
api: {address: "%[12]s"}
peer: {address: "%[13]s", gossip_address: "%[4]s", join: [%[5]s], expect: %[15]d}
connect_wait: 60s
upstream: {allow: [127.0.0.0/8]}
bootstrap: {unknown: {policy: weighted}}
webhook: {url: "%[6]s", secret_file: %[2]s/secret, offline_after: 1s, batch_interval: 100ms}
upgrade: {keep_pid: false, timeout: 1m}
`

func (w *world) startGateway(i int, gossip []int, webhook string, r release) *gateway {
	g := &gateway{name: fmt.Sprint("gw-", i+1), ports: w.choosePorts(listenerApplications + 1)}
	base := filepath.Join(w.dir, g.name)
	g.program, g.url = base+"-turnout", "http://"+loopback(g.ports[listenerAPI])
	var join []string
	for _, port := range gossip {
		join = append(join, strconv.Quote(loopback(port)))
	}
	values := []any{
		g.name, w.dir, fmt.Sprintf("cert_file: %s, key_file: %s", w.certificate.CertFile, w.certificate.KeyFile),
		loopback(gossip[i]), strings.Join(join, ", "), webhook,
	}
	for _, port := range g.ports {
		values = append(values, loopback(port))
	}
	config := fmt.Appendf(nil, configTemplate, append(values, len(gossip))...)
	if r == current {
		config = bytes.ReplaceAll(config, []byte("tls: {"), []byte("tls: {resume_for: 1h, "))
	}
	if r.unknownConfig != "" {
		config = regexp.MustCompile(r.unknownConfig).ReplaceAll(config, nil)
	}
	w.must(os.WriteFile(base+".yaml", config, 0o600))
	w.install(g)
	g.group = w.startGroup()
	if r != current {
		w.must(os.Remove(g.program))
		w.must(os.Symlink(r.findProgram(w.t), g.program))
	}
	w.startProcess(g)
	var err error
	g.api, err = client.New(client.Options{URL: g.url})
	w.must(err)
	return g
}

// startProcess starts the installed program with the gateway's configuration.
func (w *world) startProcess(g *gateway) {
	base := filepath.Join(w.dir, g.name)
	log, err := os.OpenFile(base+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	w.must(err)
	defer log.Close()
	cmd := exec.Command(g.program, "serve", "--config", base+".yaml")
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true, Pgid: g.group}
	w.must(cmd.Start())
	g.firstPID = cmd.Process.Pid
	w.t.Cleanup(func() {
		w.kill(g)
		_ = cmd.Wait()
		if text, _ := os.ReadFile(log.Name()); w.t.Failed() {
			w.t.Logf("end of the log of %s:\n%s", g.name, text[max(0, len(text)-12000):])
		}
	})
}

// startGroup returns a new process group, which kills itself if the test dies. Successors inherit no Pdeathsig.
func (w *world) startGroup() int {
	guard := exec.Command("sh", "-c", "read line; kill -9 -$$")
	guard.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	alive, err := guard.StdinPipe()
	w.must(err)
	w.must(guard.Start())
	w.t.Cleanup(func() { _, _ = alive.Close(), guard.Wait() })
	return guard.Process.Pid
}

func (w *world) kill(g *gateway) {
	_ = syscall.Kill(-g.group, syscall.SIGKILL)
	w.awaitProcesses(g, "")
}

// install replaces the gateway's program by a rename, as package managers do.
func (w *world) install(g *gateway) {
	g.installs++
	w.must(os.Link(w.programs[g.installs%2], g.program+".new"))
	w.must(os.Rename(g.program+".new", g.program))
}

// awaitProcesses waits until the gateway's processes run just this program. Linux marks a replaced one as "(deleted)".
func (w *world) awaitProcesses(g *gateway, want string) {
	w.await("the processes of "+g.name, func() error {
		links, err := filepath.Glob("/proc/[0-9]*/exe")
		var running []string
		for _, link := range links {
			if program, _ := os.Readlink(link); strings.HasPrefix(program, g.program) {
				running = append(running, program)
			}
		}
		if strings.Join(running, ", ") != want {
			return fmt.Errorf("they run %q", running)
		}
		return err
	})
}

// runUpgrade runs the command line against the admin API of via. The error has its standard error.
func (w *world) runUpgrade(g, via *gateway, flags ...string) (res client.UpgradeResult, _ error) {
	args := append([]string{"gateway", "upgrade", g.name, "--url", via.url, "-o", "json"}, flags...)
	cmd := exec.CommandContext(w.ctx, w.programs[0], args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if len(out) > 0 {
		w.must(json.Unmarshal(out, &res))
	}
	if err != nil {
		return res, fmt.Errorf("upgrade %s through %s: %w: %s", g.name, via.name, err, &stderr)
	}
	return res, nil
}

// upgrade installs a program and upgrades to it. The old process may not have exited yet.
func (w *world) upgrade(g, via *gateway) client.Upgrade {
	w.t.Helper()
	w.install(g)
	res, err := w.runUpgrade(g, via)
	w.must(err)
	return res.Upgrade
}

//go:build integration && linux

package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// turnout is the program from make build.
var turnout = must(filepath.Abs(cmp.Or(os.Getenv("TEST_TURNOUT_BINARY"), "../../bin/turnout")))

func TestMain(m *testing.M) {
	if fault := os.Getenv("UPGRADE_FAULT"); fault != "" {
		relayWithFault(fault)
		return
	}
	os.Exit(m.Run())
}

// relayWithFault runs a real successor and relays the protocol. fault is "ACTION REQUEST N": it strikes just before the
// Nth request of that name, so no test depends on timing.
func relayWithFault(fault string) {
	var action, request string
	var count int
	must(fmt.Sscan(fault, &action, &request, &count))
	old := must(openChannel(channelDescriptor))
	p := NewProcess(os.Args[1:], os.Environ())
	p.program = os.Args[1]
	next := must(p.startProgram(false))
	forward := func(from, to channel) {
		defer to.CloseWrite()
		for m, err := from.readMessage(); err == nil; m, err = from.readMessage() {
			if m.name == request {
				if count--; count == 0 {
					injectFault(action, next.child.Pid, &m)
				}
			}
			_ = to.writeMessage(m)
			closeDescriptors(m.files)
		}
	}
	go forward(old, next.channel)
	go forward(next.channel, old)
	os.Exit(must(next.child.Wait()).ExitCode())
}

func injectFault(action string, pid int, m *message) {
	switch action {
	case "raise": // as if a later release had raised the feature level
		m.data = regexp.MustCompile(`"level":\d+`).ReplaceAll(m.data, []byte(`"level":99`))
	case "crash":
		check(unix.Kill(pid, unix.SIGKILL))
		os.Exit(1)
	case "hang":
		check(unix.Kill(pid, unix.SIGSTOP))
		must(unix.Wait4(pid, nil, unix.WUNTRACED, nil))
	case "starve":
		limit := uint64(len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid)))))
		check(unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: limit, Max: limit}, nil))
	case "hold":
		fmt.Println("relay holds")
		for os.Remove("continue") != nil {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// gateway is a real gateway through all its upgrades. Its program is the link ./turnout in dir.
type gateway struct {
	t       *testing.T
	dir     string
	broker  *harness.Broker
	devices []*harness.Device
	first   *exec.Cmd
	pid     int // gets the signals
	seen    int // bytes of the log before the latest upgrade
}

const anyPorts = `data_dir: data
api: {address: "127.0.0.1:0"}
peer: {address: "127.0.0.1:0", gossip_address: "127.0.0.1:0"}
upstream: {allow: [127.0.0.0/8]}
`

func newGateway(t *testing.T) *gateway {
	g := &gateway{t: t, dir: t.TempDir(), broker: must(harness.NewBroker(harness.BrokerOptions{Name: "b@127.0.0.1"}))}
	check(g.broker.Start())
	t.Cleanup(func() { g.broker.Close() })
	g.installProgram(turnout)
	g.configureListeners(`{name: mqtt, address: "127.0.0.1:0"}`)
	g.first = exec.Command("./turnout", "serve", "--name", "gw", "--config", "config", "--broker", g.broker.Address())
	g.first.Dir, g.first.SysProcAttr = g.dir, &syscall.SysProcAttr{Setpgid: true}
	return g
}

func (g *gateway) writeFile(name, text string) {
	syscall.ForkLock.RLock() // a child with the open file would make a script busy
	defer syscall.ForkLock.RUnlock()
	check(os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o700))
}

func (g *gateway) configureListeners(list string) {
	g.writeFile("config", anyPorts+"listeners: ["+list+"]\n")
}

func (g *gateway) installProgram(path string) {
	os.Remove(filepath.Join(g.dir, "turnout"))
	check(os.Symlink(path, filepath.Join(g.dir, "turnout")))
}

func (g *gateway) installScript(text string) {
	g.writeFile("script", "#!/bin/sh\n"+text+"\n")
	g.installProgram("script")
}

func (g *gateway) installFault(fault string) {
	g.installScript(fmt.Sprintf(`UPGRADE_FAULT=%q exec %q %q "$@"`, fault, must(os.Executable()), turnout))
}

func (g *gateway) start(devices int, environ ...string) *gateway {
	log := must(os.Create(filepath.Join(g.dir, "log")))
	defer log.Close()
	g.first.Stdout, g.first.Stderr = log, log
	g.first.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + g.dir, "TURNOUT_UPGRADE__TIMEOUT=1m"}, environ...)
	check(g.first.Start())
	g.pid = g.first.Process.Pid
	g.t.Cleanup(func() {
		_ = unix.Kill(-g.first.Process.Pid, unix.SIGKILL)
		_ = g.first.Wait()
		g.awaitProcesses(0)
		if log := g.readLog(); g.t.Failed() || strings.Contains(log, "DATA RACE") || strings.Contains(log, "panic") {
			g.t.Error(log)
		}
	})
	g.awaitLog("turnout: ready")
	g.connectDevices(devices, g.findAddress("mqtt"))
	return g
}

// awaitProcesses counts the processes that run in the gateway's directory.
func (g *gateway) awaitProcesses(want int) {
	g.t.Helper()
	await.True(g.t, fmt.Sprint(want, " processes"), func() bool {
		time.Sleep(20 * time.Millisecond)
		n := 0
		for _, cwd := range must(filepath.Glob("/proc/[0-9]*/cwd")) {
			if isSameFile(cwd, g.dir) {
				n++
			}
		}
		return n == want
	})
}

func (g *gateway) readLog() string { return string(must(os.ReadFile(filepath.Join(g.dir, "log")))) }

func (g *gateway) awaitLog(pattern string) (match []string) {
	g.t.Helper()
	re := regexp.MustCompile(pattern)
	await.True(g.t, "log line "+pattern, func() bool {
		time.Sleep(10 * time.Millisecond)
		match = re.FindStringSubmatch(g.readLog()[g.seen:])
		return match != nil
	})
	return match
}

// findAddress returns an address of the first process.
func (g *gateway) findAddress(name string) string {
	return regexp.MustCompile(` serves.* ` + name + `=(\S+)`).FindStringSubmatch(g.readLog())[1]
}

func (g *gateway) connectDevices(n int, address string) {
	g.t.Helper()
	for range n {
		ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
		id := fmt.Sprint("d", g.first.Process.Pid, "-", len(g.devices))
		d, err := harness.ConnectDevice(ctx, harness.DeviceOptions{Address: address, ClientID: id, Version: 5})
		if cancel(); err != nil {
			g.t.Fatal(err)
		}
		g.t.Cleanup(d.Kill)
		g.devices = append(g.devices, d)
	}
}

// countWorking returns how many devices get a PUBACK from the broker. No device ever reconnects.
func (g *gateway) countWorking() (n int) {
	ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
	defer cancel()
	for _, d := range g.devices {
		result := make(chan error, 1)
		go func() { result <- d.Publish(ctx, harness.Message{Topic: "t", QoS: 1}) }()
		select {
		case <-d.Done():
		case err := <-result:
			if err == nil {
				n++
			}
		}
	}
	return n
}

// checkService wants all devices to work, except the lost ones, and a new one to get in.
func (g *gateway) checkService(lost int) {
	g.t.Helper()
	g.connectDevices(1, g.findAddress("mqtt"))
	if n := g.countWorking(); n != len(g.devices)-lost {
		g.t.Fatalf("%d of %d devices work, want %d lost", n, len(g.devices), lost)
	}
}

// checkDrained wants every device to get a DISCONNECT, and the gateway to end with status 0.
func (g *gateway) checkDrained() {
	g.t.Helper()
	g.awaitProcesses(0)
	if err := g.first.Wait(); err != nil {
		g.t.Errorf("exit: %v", err)
	}
	for _, d := range g.devices {
		await.True(g.t, "DISCONNECT", func() bool { _, told := d.ServerDisconnect(); return told })
	}
}

func (g *gateway) runCommand(args ...string) (string, error) {
	cmd := exec.Command(turnout, args...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = []string{"TURNOUT_URL=http://" + g.findAddress("api")}, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s%s", err, out, &stderr)
	}
	return string(out), err
}

func (g *gateway) awaitCommand(args ...string) (out string) {
	g.t.Helper()
	await.Nil(g.t, fmt.Sprint(args), func() (err error) { out, err = g.runCommand(args...); return err })
	return out
}

func (g *gateway) checkWrites() { g.t.Helper(); g.awaitCommand("policy", "set", "cluster", "default") }

func (g *gateway) beginUpgrade() {
	g.seen = len(g.readLog())
	check(unix.Kill(g.pid, unix.SIGUSR2))
}

// awaitOutcome wants the log line of the outcome to match, and returns it.
func (g *gateway) awaitOutcome(want string) string {
	g.t.Helper()
	line := g.awaitLog(`upgrade (succeeded|failed)".*`)[0]
	if !regexp.MustCompile(want).MatchString(line) {
		g.t.Fatalf("%s\nwant %s", line, want)
	}
	return line
}

// upgradeWell returns the PID of the successor.
func (g *gateway) upgradeWell() int {
	g.t.Helper()
	g.installProgram(turnout)
	g.beginUpgrade()
	return readField(g.awaitOutcome("succeeded.* not_kept=0"), "pid")
}

func readField(line, name string) int {
	return must(strconv.Atoi(regexp.MustCompile(" " + name + `=(\d+)`).FindStringSubmatch(line)[1]))
}

// watchReadiness asks like a load balancer until the result is called, and wants only 200.
func (g *gateway) watchReadiness() (stop func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	url, balancer := "http://"+g.findAddress("api")+"/readyz", http.Client{Timeout: time.Minute}
	balancer.Transport = &http.Transport{DisableKeepAlives: true}
	var asking sync.WaitGroup
	asking.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			res, err := balancer.Get(url)
			if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusOK {
				g.t.Errorf("/readyz: %v, %v", res, err)
				return
			}
		}
	})
	return func() { cancel(); asking.Wait() }
}

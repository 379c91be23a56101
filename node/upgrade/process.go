package upgrade

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// DefaultTimeout is the default of Config.Timeout.
const DefaultTimeout = 10 * time.Second

// Config is the section upgrade of the configuration. The values of the old process count.
type Config struct {
	// How long the new process may make no progress before the old one kills it and goes on, `1s` to `10m`. Loading
	// large tables counts as progress.
	Timeout time.Duration `yaml:"timeout"`
	// `true`: the first process stays as the parent of its successors. It forwards signals, and exits when the gateway
	// does. `false`: it exits after the upgrade.
	//
	// `auto` keeps the PID in the image, as PID 1 or its child, in the foreground of a terminal, and under runit, s6,
	// daemontools, OpenRC, supervisord, tini, dumb-init and sudo. Under systemd it does so only if the unit accepts no
	// notifications, or if a supervisor or script between systemd and the gateway passes on `NOTIFY_SOCKET`. Set `true`
	// under any other supervisor or script that waits for the process.
	KeepPID string `yaml:"keep_pid"`
}

// Validate names the key and the bound.
func (c Config) Validate() error {
	var errs []error
	if c.Timeout != 0 && (c.Timeout < time.Second || c.Timeout > 10*time.Minute) {
		errs = append(errs, errors.New("upgrade.timeout: must be 1s to 10m"))
	}
	if !slices.Contains([]string{"", "auto", "true", "false"}, c.KeepPID) {
		errs = append(errs, errors.New("upgrade.keep_pid: must be auto, true or false"))
	}
	return errors.Join(errs...)
}

// Process is the process in which a gateway runs.
type Process struct {
	Sockets Sockets
	// Predecessor is set by [Process.Inherit].
	Predecessor *Predecessor

	program       string
	args, environ []string
	supervisor    supervisor
}

// NewProcess describes this process by os.Args and os.Environ. Call it early, before the program is replaced on disk.
// A Process without args cannot be upgraded.
func NewProcess(args, environ []string) *Process {
	p := &Process{environ: slices.Clone(environ)}
	if len(args) > 0 {
		p.program = findProgram(args[0])
		p.args = slices.DeleteFunc(slices.Clone(args[1:]), func(arg string) bool { return arg == "--"+Flag || arg == "--" })
		p.supervisor.notifySocket, p.supervisor.watchesPID = p.lookUpVariable("NOTIFY_SOCKET"), p.isWatched()
		p.supervisor.indirect = p.supervisor.notifySocket != "" && !p.isStartedBySystemd()
	}
	return p
}

func (p *Process) lookUpVariable(name string) string {
	for _, assignment := range p.environ {
		if value, ok := strings.CutPrefix(assignment, name+"="); ok {
			return value
		}
	}
	return ""
}

// findProgram returns the absolute path by which this process was started. It keeps symbolic links, because an upgrade
// may consist of changing one. A parent can pass any name, so the path counts only if it leads to the running program.
func findProgram(name string) string {
	running, _ := os.Executable()
	path, err := exec.LookPath(name)
	if err == nil || errors.Is(err, exec.ErrDot) {
		path, err = filepath.Abs(path)
	}
	if err == nil && (running == "" || isSameFile(path, running)) {
		return path
	}
	return running
}

func isSameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}

// Program returns the path that an upgrade starts.
func (p *Process) Program() string { return p.program }

// CheckSupport returns why this process can never be upgraded, or nil.
func (p *Process) CheckSupport(c Config) error {
	switch {
	case runtime.GOOS != "linux":
		return errors.New("an upgrade without a restart needs Linux; restart the gateway instead")
	case p.program == "":
		return errors.New("this gateway was not started by turnout serve, so it has no program to start")
	case c.KeepPID == "false" && os.Getpid() == 1:
		return errors.New("the gateway has PID 1, so its exit would kill the new process; remove upgrade.keep_pid and restart")
	}
	return nil
}

package main

import (
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestServeOnATerminal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		args, environ     string
		redirected, quiet bool
	}{
		"quiet":          {quiet: true},
		"log level":      {args: "--log-level info"},
		"log format":     {environ: "TURNOUT_LOG__FORMAT=json"},
		"file":           {args: "--config " + os.DevNull},
		"redirected log": {redirected: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			person, terminal := openPseudoTerminal(t)
			screen := &lines{out: make(chan string, 1000)}
			go func() { _, _ = io.Copy(screen, person) }()
			s := &server{signals: make(chan os.Signal, 1), stdout: screen, stderr: screen, done: make(chan int, 1)}
			a := &app{
				stdin: terminal, stdout: terminal, stderr: terminal, release: "v1.2.3", environ: strings.Fields(c.environ),
				signals: func() (<-chan os.Signal, func()) { return s.signals, func() {} },
			}
			if c.redirected {
				a.stderr = screen
			}
			args := quickArgs(t.TempDir(), strings.Fields("--auto-tls --broker 127.0.0.1:11,127.0.0.1:12 "+c.args)...)
			go func() { s.done <- a.main(t.Context(), append([]string{"serve"}, args...)) }()
			s.next(t, screen, "warning: devices on different brokers")
			s.signals <- syscall.SIGTERM
			s.wait(t)
			out := strings.Join(s.log, "\n")
			for text, want := range map[string]bool{
				"Turnout is ready.": c.quiet, "mosquitto_pub -h 127.0.0.1 -p ": c.quiet, "export TURNOUT_URL=": true,
				"INFO": !c.quiet, "heartbeat timeout": !c.quiet, " serves ": !c.quiet, "console at": !c.quiet,
			} {
				if strings.Contains(out, text) != want {
					t.Errorf("%q shown: want %t in\n%s", text, want, out)
				}
			}
		})
	}
}

func TestQuietLogKeepsProblems(t *testing.T) {
	var out strings.Builder
	log := slog.New(quietHandler{slog.NewTextHandler(&out, nil)}).With("part", "raft")
	log.Info("hidden")
	log.Warn("heartbeat timeout reached, starting election", "last-leader-id", "", "hidden", true)
	log.Warn("heartbeat timeout reached, starting election", "last-leader-id", "gw-2")
	log.Warn("node down")
	log.Error("disk full")
	if got := out.String(); strings.Contains(got, "hidden") || strings.Count(got, "part=raft") != 3 {
		t.Errorf("the log has\n%s", got)
	}
}

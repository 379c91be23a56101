package main

import (
	"io"
	"os"
	"strings"
	"testing"
)

func TestTerminalGetsNoControlCharacters(t *testing.T) {
	const line = `{"key":"ä\u001b[2J\u009b\u202e\nb"}` + "\n"
	for _, format := range []string{formatCSV, formatNDJSON} {
		g := newGateway(t, map[string][]answer{"GET /v1/devices:export": {{body: line}}})
		screen, terminal := openPseudoTerminal(t)
		a := &app{stdin: strings.NewReader(""), stdout: terminal, stderr: terminal}
		a.signals = func() (<-chan os.Signal, func()) { return nil, func() {} }
		code := a.main(t.Context(), []string{"device", "export", "--format", format, "--url", g.URL})
		_ = terminal.Close()
		shown, _ := io.ReadAll(screen) // ends with EIO
		if code != exitOK || !strings.Contains(string(shown), `ä\u001b[2J\u009b\u202e\`) {
			t.Errorf("%s: exit code %d, %q", format, code, shown)
		}
	}
}

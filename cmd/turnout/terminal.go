package main

import (
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"
)

// terminalWriter escapes the control characters in everything that a command prints to a terminal. Devices and brokers
// choose much of that text, and a terminal would run the escape sequences in it. The escapes have the form \u001b, so
// JSON and YAML keep their meaning. Line ends and tabs pass.
type terminalWriter struct {
	file *os.File

	mu      sync.Mutex
	pending []byte // the start of a character, or of "\r\n", that the next write completes
}

// guardTerminal puts a terminalWriter in front of w if w is a terminal. Call flush after the last write.
func guardTerminal(w io.Writer) (guarded io.Writer, flush func()) {
	file, ok := w.(*os.File)
	if !ok || !isTerminal(file) {
		return w, func() {}
	}
	t := &terminalWriter{file: file}
	return t, func() { _ = t.write(nil, true) }
}

// unguarded returns the stream behind a terminalWriter, for the program's own control sequences.
func unguarded(w io.Writer) io.Writer {
	if t, ok := w.(*terminalWriter); ok {
		return t.file
	}
	return w
}

// Write implements io.Writer.
func (t *terminalWriter) Write(p []byte) (int, error) {
	if err := t.write(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (t *terminalWriter) write(p []byte, last bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	rest := append(t.pending, p...)
	out := make([]byte, 0, len(rest))
	for len(rest) > 0 && (last || utf8.FullRune(rest) && string(rest) != "\r") {
		r, size := utf8.DecodeRune(rest)
		switch {
		case r == utf8.RuneError && size == 1:
			out = fmt.Appendf(out, `\x%02x`, rest[0])
		case !controlsTerminal(r), r == '\n', r == '\t', r == '\r' && len(rest) > 1 && rest[1] == '\n':
			out = append(out, rest[:size]...)
		default:
			out = fmt.Appendf(out, `\u%04x`, r)
		}
		rest = rest[size:]
	}
	if t.pending = rest; len(out) == 0 {
		return nil
	}
	_, err := t.file.Write(out)
	return err
}

// controlsTerminal reports whether a character moves the cursor, starts an escape sequence or reorders a line.
func controlsTerminal(r rune) bool {
	return unicode.IsControl(r) || unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// escapeControls escapes one value as terminalWriter would, and also its line ends and tabs.
func escapeControls(value string) string {
	var out []byte
	for _, r := range value {
		if controlsTerminal(r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return string(out)
}

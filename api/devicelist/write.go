package devicelist

import (
	"encoding/csv"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Writer writes a device list as CSV that a spreadsheet opens as it is meant: in UTF-8 with a byte order mark, and with text kept as text.
type Writer struct {
	out *csv.Writer
}

// NewWriter writes the byte order mark and the header. 0 for the separator is a comma.
func NewWriter(w io.Writer, separator rune) (*Writer, error) {
	if _, err := io.WriteString(w, "\ufeff"); err != nil {
		return nil, err
	}
	out := csv.NewWriter(w)
	if separator != 0 {
		out.Comma = separator
	}
	out.UseCRLF = true
	return &Writer{out}, out.Write(Columns)
}

// Write adds a device.
func (w *Writer) Write(d client.DeviceLine) error {
	if !d.BlockedUntil.IsZero() {
		d.Blocked = nil // there is no column for the end, and an import must not make the block permanent
	}
	text := func(s *string) string {
		if s == nil {
			return ""
		}
		return keepText(*s)
	}
	truth := func(b *bool) string {
		if b == nil {
			return ""
		}
		return strconv.FormatBool(*b)
	}
	return w.out.Write([]string{keepText(d.Key), text(d.Cluster), text(d.Pin), truth(d.PinStrict), truth(d.Blocked)})
}

// Flush writes what is buffered.
func (w *Writer) Flush() error {
	w.out.Flush()
	return w.out.Error()
}

// converted is what a spreadsheet would take for a formula, a number, a time, a date or a truth, or trim.
var converted = regexp.MustCompile(`(?i)^([=+\-@'0-9.,\s]|(jan|feb|f[eé]v|mar|apr|avr|abr|may|mai|jun|jul|aug|ago|sep|set|oct|okt|out|nov|dec|dez|d[eé]c|dic)[a-zé]*[-. /]?[0-9]|(true|false)$)|\s$`)

// keepText writes such a value as the formula ="…", which shows it as it is. Reading a list takes the formula away again.
func keepText(value string) string {
	misleading := remark([]byte(value)) || strings.Contains(value, "  ") || decoration([]string{value})
	changed := converted.MatchString(value) || clean(value) != value
	if !misleading && !changed && spoilt("key", value) == "" {
		return value
	}
	return `="` + strings.ReplaceAll(value, `"`, `""`) + `"`
}

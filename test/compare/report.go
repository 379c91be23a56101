package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// row is a figure that both proxies have.
type row struct {
	name   string
	unit   string
	digits int    // behind the point
	wanted string // of Turnout / HAProxy
}

var (
	rowPlainMemory  = &row{"memory of an idle plain session", "KB", 2, "≤ 0.2"}
	rowTLSMemory    = &row{"memory of an idle TLS session", "KB", 2, "≤ 0.5"}
	rowMovableTLS   = &row{"memory of an idle TLS session with hand-over", "KB", 2, "≤ 0.1"}
	rowConnectCPU   = &row{"CPU time per CONNECT → CONNACK → close", "µs", 1, "≤ 0.75"}
	rowConnect      = &row{"… per second", "/s", 0, "≥ 1.15"}
	rowConnectP99   = &row{"… 99th percentile", "ms", 1, ""}
	rowNoReuse      = &row{"… per second with tcp_tw_reuse=0", "/s", 0, ""}
	rowPublishCPU   = &row{"CPU time per QoS 1 round trip, 500 sessions at full speed", "µs", 1, "≤ 0.5"}
	rowPublish      = &row{"… per second", "/s", 0, "≥ 1.1"}
	rowPublishP99   = &row{"… 99th percentile", "ms", 1, "≤ 1"}
	rowPartialCPU   = &row{"CPU time per round trip at 10 000 a second", "µs", 1, "≤ 0.75"}
	rowPartialP99   = &row{"… 99th percentile", "ms", 2, ""}
	rowLightCPU     = &row{"CPU time per round trip at 1 000 a second", "µs", 1, "≤ 1"}
	rowLightP99     = &row{"… 99th percentile", "ms", 2, ""}
	rowIdleCPU      = &row{"CPU time per second with 500 idle sessions", "ms", 2, "≤ 2"}
	rowSingleCPU    = &row{"CPU time per round trip of a single session", "µs", 1, "≤ 1"}
	rowLargeCPU     = &row{"CPU time per round trip with 64 KiB, 50 sessions", "µs", 1, "≤ 1"}
	rowLarge        = &row{"… per second", "/s", 0, ""}
	rowHandshakeCPU = &row{"CPU time per TLS handshake + CONNECT", "µs", 0, "≤ 0.55"}
	rowHandshake    = &row{"… per second", "/s", 0, "≥ 1.2"}

	rowResumedCPU      = &row{"CPU time per resumed TLS handshake + CONNECT", "µs", 0, "≤ 0.6"}
	rowResumed         = &row{"… per second", "/s", 0, ""}
	rowTLSPublishCPU   = &row{"CPU time per QoS 1 round trip over TLS, 500 sessions at full speed", "µs", 1, ""}
	rowTLSPublish      = &row{"… per second", "/s", 0, ""}
	rowAddedPublish    = &row{"latency added to a direct round trip, median", "µs", 1, ""}
	rowAddedPublishP99 = &row{"… 99th percentile", "µs", 1, ""}
	rowAddedConnect    = &row{"latency added to a direct CONNECT, median", "µs", 1, ""}
	rowAddedConnectP99 = &row{"… 99th percentile", "µs", 1, ""}

	rowOwnCoreCPU        = &row{"own core: CPU time per round trip at full speed", "µs", 1, "≤ 1"}
	rowOwnCore           = &row{"… per second", "/s", 0, ""}
	rowOwnCorePartialCPU = &row{"own core: CPU time per round trip at 10 000 a second", "µs", 1, "≤ 1"}
)

// versusRows are the rows in their order.
var versusRows = []*row{
	rowPlainMemory, rowTLSMemory, rowMovableTLS, rowPublishCPU, rowPublish, rowPublishP99, rowPartialCPU, rowPartialP99,
	rowLightCPU, rowLightP99, rowIdleCPU, rowSingleCPU, rowLargeCPU, rowLarge,
	rowConnectCPU, rowConnect, rowConnectP99, rowNoReuse, rowHandshakeCPU, rowHandshake,
	rowResumedCPU, rowResumed, rowTLSPublishCPU, rowTLSPublish,
	rowAddedPublish, rowAddedPublishP99, rowAddedConnect, rowAddedConnectP99,
	rowOwnCoreCPU, rowOwnCore, rowOwnCorePartialCPU,
}

// rowKey is a row of one proxy's.
type rowKey struct {
	row   *row
	proxy string
}

// report is what has been measured.
type report struct {
	w      *world
	plan   plan
	values map[rowKey][]float64 // of each round
	flat   [][]string
	fleet  [][]string
	stuck  [][]string
	silent [][]string
	notes  []string
	errs   []error
}

func newReport(w *world, p plan) *report {
	return &report{w: w, plan: p, values: map[rowKey][]float64{}}
}

func (r *report) add(row *row, proxy string, v float64) {
	k := rowKey{row, proxy}
	r.values[k] = append(r.values[k], v)
}

func (r *report) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *report) fail(part string, err error) {
	r.errs = append(r.errs, fmt.Errorf("measure %s: %w", part, err))
}

func (r *report) err() error { return errors.Join(r.errs...) }

// write prints everything as Markdown.
func (r *report) write(out io.Writer) {
	fmt.Fprintf(out, "%s\n\n", r.machine())
	if len(r.values) > 0 {
		table(out, []string{"figure", "HAProxy", "Turnout", "ratio", "goal", "without io_uring", "ratio"}, r.versus())
	}
	r.writeFloors(out)
	if r.flat != nil {
		fmt.Fprintf(out, "One gateway with ever more sessions, %d of them busy. CPU is for a million messages.\n\n", busySessions)
		table(out, []string{"sessions", "memory for each idle one", fmt.Sprintf("%s messages/s", thousands(messageRate)), "as fast as it goes"}, r.flat)
	}
	if r.fleet != nil {
		table(out, []string{"gateway", "idle sessions", "memory", "for each session", fmt.Sprintf("p99 of %s messages/s beside them", thousands(messageRate))}, r.fleet)
	}
	if r.stuck != nil {
		fmt.Fprintf(out, "%d sessions publish to themselves as fast as it goes and never read, beside %d sessions with %s messages/s in all.\n\n", stuckSessions, busySessions, thousands(messageRate))
		table(out, []string{"proxy", "p50 / p99 alone", "p50 / p99 beside", "memory alone", "most beside"}, r.stuck)
	}
	if r.silent != nil {
		table(out, []string{"connections that wait", "all gone after", fmt.Sprintf("p99 of %d connects/s alone", besideRate), "beside them", "failed", "memory alone", "most beside"}, r.silent)
	}
	for _, n := range r.notes {
		fmt.Fprintf(out, "- %s\n", n)
	}
	for _, err := range r.errs {
		fmt.Fprintf(out, "- not measured: %s\n", strings.ReplaceAll(err.Error(), "\n", " "))
	}
}

// versus returns the cells of the comparison.
func (r *report) versus() [][]string {
	var rows [][]string
	for _, row := range versusRows {
		h, t := r.values[rowKey{row, "HAProxy"}], r.values[rowKey{row, "Turnout"}]
		if len(h) == 0 || len(t) == 0 {
			continue
		}
		e := r.values[rowKey{row, epollStarter.name}]
		rows = append(rows, []string{row.name, row.cell(h), row.cell(t), formatRatio(t, h), row.wanted, row.cell(e), formatRatio(e, h)})
	}
	return rows
}

func formatRatio(values, base []float64) string {
	if len(values) == 0 || median(base) <= 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", median(values)/median(base))
}

// cell is the median, and the least and the most where there was more than one round.
func (r *row) cell(v []float64) string {
	if len(v) == 0 {
		return "–"
	}
	number := func(f float64) string {
		if r.digits == 0 {
			return thousands(f)
		}
		return strconv.FormatFloat(f, 'f', r.digits, 64)
	}
	s := number(median(v))
	if r.unit != "/s" {
		s += " "
	}
	s += r.unit
	if len(v) > 1 {
		s += fmt.Sprintf(" (%s–%s)", number(slices.Min(v)), number(slices.Max(v)))
	}
	return s
}

func median(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(v))
	if n := len(s); n%2 == 0 {
		return (s[n/2-1] + s[n/2]) / 2
	}
	return s[len(s)/2]
}

// thousands writes a whole number in groups of three digits.
func thousands(f float64) string {
	s := strconv.FormatInt(int64(f+0.5), 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + " " + s[i:]
	}
	return s
}

func table(out io.Writer, head []string, rows [][]string) {
	fmt.Fprintf(out, "| %s |\n|%s\n", strings.Join(head, " | "), strings.Repeat("---|", len(head)))
	for _, cells := range rows {
		fmt.Fprintf(out, "| %s |\n", strings.Join(cells, " | "))
	}
	fmt.Fprintln(out)
}

// machine says where and how this was measured.
func (r *report) machine() string {
	kernel := "unknown kernel"
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		kernel = "Linux " + unix.ByteSliceToString(u.Release[:])
	}
	command := "make compare"
	if r.plan.name != fullPlan.name {
		command += " COMPARE=" + r.plan.name
	}
	if len(r.plan.flags) > 0 {
		command += " COMPAREFLAGS='" + strings.Join(r.plan.flags, " ") + "'"
	}
	return fmt.Sprintf("`%s`, %s: %s, %d cores, %s; %s (%d threads); %s (%d event loops). An empty system call takes %s. Rounds: %d, for memory %d; median (least–most); memory after %s idle, as the slope of RssAnon from %s to %s sessions.",
		command, r.w.started.Format(time.DateOnly), processor(), runtime.NumCPU(), kernel, firstLine(r.w.haproxy, "-v"), r.w.threads,
		firstLine(r.w.turnout, "version"), r.w.threads, timeSystemCall(), r.plan.timedRounds, r.plan.rounds, r.plan.settle, thousands(float64(r.plan.few)), thousands(float64(r.plan.many)))
}

// timeSystemCall measures what a batch saves for each of its calls, at least.
func timeSystemCall() time.Duration {
	const calls = 100_000
	began := time.Now()
	for range calls {
		unix.Getppid()
	}
	return time.Since(began) / calls
}

func processor() string {
	text, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "unknown processor"
	}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "model name"); ok {
			return strings.Trim(name, " \t:\n")
		}
	}
	return "unknown processor"
}

// firstLine returns the first line that a program prints about itself.
func firstLine(path, argument string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, path, argument).Output()
	line, _, _ := strings.Cut(string(out), "\n")
	if err != nil || line == "" {
		return path
	}
	return line
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/cmd/turnout/internal/pcap"
)

func (a *app) deviceTrace() *cobra.Command {
	var o client.TraceOptions
	p := tracePrinter{app: a}
	c := &cobra.Command{
		Use: "trace KEY", Short: "Follow the MQTT packets of one device or application", Args: cobra.ExactArgs(1),
		Long: `Follow the MQTT packets of one device or application, on all gateways and across reconnects. KEY is the
device key, or the client identifier of an application. "in" is from the client, "out" is to it. Times are
UTC by each gateway's clock, and lines of different gateways can arrive out of order. An empty topic means
that the client uses a topic alias. You see only the client's side, not how a carried session is fetched.
With --output json, each line is one object.

Passwords, authentication data and the values of user properties in CONNECT, CONNACK and AUTH never appear.
Payloads, wills, correlation data and other user property values need --payloads. The audit log records each
trace, and whether it asked for payloads.

A trace drops lines rather than slow the client, and says how many. Each gateway shows a burst of 200
packets, then up to 500 a second, and a small sample of a flood; fewer if they are large or you read slowly.
A "gap" line says what could not be seen, and the trace continues. At most 16 traces run at once, and 4 per
token and gateway.

The --pcap file hides the same values, so each frame's comment has the original size. Notes and gaps are
text frames. For a running MQTT 5 connection it has a stand-in CONNECT from "(not captured)", which tells
Wireshark the version.`,
		Example: `  turnout device trace pump-7 --duration 1m --payloads --pcap pump-7.pcapng`,
	}
	f := c.Flags()
	f.BoolVar(&o.Payloads, "payloads", false, "also show the first 4 KiB of each payload; needs the role admin")
	f.DurationVar(&o.Duration, "duration", client.DefaultTraceDuration, "stop after this `TIME`, at most 1h")
	f.StringVar(&p.path, "pcap", "", "also write the packets to this `FILE`, for Wireshark")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		if o.Duration <= 0 || o.Duration > client.MaxTraceDuration {
			return usageError("--duration must be more than 0 and at most 1h")
		}
		ctx, end := a.interruptible(ctx)
		defer end()
		err := cl.TraceDevice(ctx, args[0], o, p.printLine)
		if p.file != nil {
			err = errors.Join(err, p.file.Close())
		}
		if err == nil {
			const format = "turnout: device trace: packets shown: %d, lines dropped: %d, gaps: %d\n"
			fmt.Fprintf(a.stderr, format, p.packets, p.dropped, p.gaps)
		}
		return err
	})
}

// tracePrinter prints, saves and counts the lines of a trace.
type tracePrinter struct {
	app     *app
	path    string
	file    *os.File
	capture *pcap.Writer

	packets, dropped, gaps uint64
}

func (p *tracePrinter) printLine(l client.TraceLine) error {
	switch p.dropped += l.Count; l.Kind {
	case client.TracePacket:
		p.packets++
	case client.TraceGap:
		p.gaps++
	}
	summary := describeTraceLine(&l)
	if err := p.saveLine(&l, summary); err != nil {
		return fmt.Errorf("write capture: %w", err)
	}
	if p.app.output == outputJSON {
		return p.app.printJSONLine(l)
	}
	_, err := fmt.Fprintf(p.app.stdout, "%s  %s\n", l.Time.UTC().Format("15:04:05.000"), summary)
	return err
}

// saveLine creates the file with the first line, so that a refused trace overwrites nothing.
func (p *tracePrinter) saveLine(l *client.TraceLine, summary string) (err error) {
	if p.path == "" {
		return nil
	}
	if p.file == nil {
		if p.file, err = os.OpenFile(p.path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return err
		}
		if p.capture, err = pcap.NewWriter(p.file); err != nil {
			return err
		}
	}
	return p.capture.Write(l, summary)
}

func describeTraceLine(l *client.TraceLine) string {
	var b strings.Builder
	if place := strings.TrimSpace(l.Gateway + " " + l.Remote); place != "" {
		b.WriteString(oneLine(place) + "  ")
	}
	if l.Kind != client.TracePacket {
		return b.String() + l.Kind + ": " + oneLine(cmp.Or(l.Text, number(l.Count)+" lines"))
	}
	fmt.Fprintf(&b, "%-3s %-11s %5d B", l.Direction, l.Type, l.Size)
	for _, f := range l.Fields {
		if f.Value == "" || !printable(f.Value) || strings.ContainsAny(f.Value, ` "=`) {
			f.Value = strconv.Quote(f.Value)
		}
		b.WriteString(" " + f.Name + "=" + f.Value)
	}
	if len(l.Payload) > 0 {
		fmt.Fprintf(&b, " payload=%q", l.Payload)
	}
	if l.Text != "" {
		b.WriteString(" (" + oneLine(l.Text) + ")")
	}
	return b.String()
}

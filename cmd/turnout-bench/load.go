//go:build linux

package main

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"
)

// defaultPlan is what the flags change.
func defaultPlan(mode string) *plan {
	return &plan{
		Mode:           mode,
		Clients:        1000,
		Connections:    100,
		Duration:       duration(10 * time.Second),
		Timeout:        duration(10 * time.Second),
		ReadyWithin:    duration(2 * time.Minute),
		MQTT:           4,
		KeepAlive:      300,
		ClientIDPrefix: "bench-",
		Loops:          1,
		Processes:      1,
	}
}

func (a *app) loadCommand() *cobra.Command {
	load := &cobra.Command{
		Use:   "load",
		Short: "Be many devices",
		RunE: func(*cobra.Command, []string) error {
			return usageError("must be followed by one of: connect, idle, publish, storm, stall, silent")
		},
	}
	load.AddCommand(a.loadConnect(), a.loadIdle(), a.loadPublish(), a.loadStorm(), a.loadStall(), a.loadSilent())
	return load
}

func (a *app) loadConnect() *cobra.Command {
	p := defaultPlan(modeConnect)
	p.Clients, p.Warmup, p.End = 10_000, duration(time.Second), endDisconnect
	c := a.mode(p, "CONNECT, CONNACK, end, over and over; --connections at a time, or --rate a second")
	c.Flags().Var(choice{&p.End, []string{endDisconnect, endClose, endReset}}, "end", "how a session ends: disconnect (and close), close or reset")
	return c
}

func (a *app) loadIdle() *cobra.Command {
	p := defaultPlan(modeIdle)
	c := a.mode(p, "Open sessions and hold them for --duration; READY is printed when all are open")
	c.Flags().DurationVar((*time.Duration)(&p.Ping), "ping", 0, "have each session send a PINGREQ this often; 0 = never")
	return c
}

func (a *app) loadPublish() *cobra.Command {
	p := defaultPlan(modePublish)
	p.Clients, p.QoS, p.Size, p.Warmup = 500, 1, 64, duration(time.Second)
	c := a.mode(p, "Publish from every session, one message in flight each, as fast as it goes or --rate a second in all")
	c.Flags().Var(level{&p.QoS, 0, 1}, "qos", "0 or 1")
	c.Flags().IntVar(&p.Size, "size", p.Size, "length of the payload in bytes")
	c.Flags().BoolVar(&p.Echo, "echo", false, "subscribe to what is published and wait for the message itself")
	return c
}

func (a *app) loadStorm() *cobra.Command {
	p := defaultPlan(modeStorm)
	p.Connections, p.Duration = 0, duration(5*time.Minute)
	c := a.mode(p, "All clients connect at once, again and again with backoff, until everybody is in; at most for --duration")
	c.Flags().DurationVar((*time.Duration)(&p.Backoff), "backoff", time.Second, "pause after the first failure; half of it is random")
	c.Flags().DurationVar((*time.Duration)(&p.BackoffMax), "backoff-max", 30*time.Second, "longest pause")
	return c
}

func (a *app) loadStall() *cobra.Command {
	p := defaultPlan(modeStall)
	p.Clients, p.Size = 10, 1024
	c := a.mode(p, "Sessions that publish as fast as it goes, to themselves, and never read")
	c.Flags().IntVar(&p.Size, "size", p.Size, "length of the payload in bytes")
	return c
}

func (a *app) loadSilent() *cobra.Command {
	p := defaultPlan(modeSilent)
	p.Connections, p.Duration = 0, duration(time.Minute)
	c := a.mode(p, "Connections that send nothing, or --bytes, and wait to be closed; at most for --duration")
	c.Flags().IntVar(&p.Bytes, "bytes", 0, "send that many bytes of a CONNECT (with --tls: of a ClientHello)")
	return c
}

// mode makes the command of one mode, with the flags that all modes have.
func (a *app) mode(p *plan, short string) *cobra.Command {
	c := &cobra.Command{Use: p.Mode, Short: short, Args: cobra.NoArgs}
	var o runOptions
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&p.Target, "target", "", "host:port")
	f.IntVar(&p.Clients, "clients", p.Clients, "number of client identifiers, or of sessions where they are held")
	f.IntVar(&p.Connections, "connections", p.Connections, "attempts in flight at most; 0 = one for each client")
	f.Float64Var(&p.Rate, "rate", 0, "operations a second; 0 = as fast as it goes")
	f.DurationVar((*time.Duration)(&p.Duration), "duration", time.Duration(p.Duration), "length of the window that is measured")
	f.DurationVar((*time.Duration)(&p.Warmup), "warmup", time.Duration(p.Warmup), "load before the window opens")
	f.DurationVar((*time.Duration)(&p.Timeout), "timeout", time.Duration(p.Timeout), "longest wait for CONNACK or another answer")
	f.DurationVar((*time.Duration)(&p.ReadyWithin), "ready-within", time.Duration(p.ReadyWithin), "longest wait until all sessions are open")
	f.Var(level{&p.MQTT, 3, 5}, "mqtt", "3 (3.1), 4 (3.1.1) or 5")
	f.Uint16Var(&p.KeepAlive, "keep-alive", p.KeepAlive, "keep alive in CONNECT, in seconds")
	f.StringVar(&p.ClientIDPrefix, "client-id-prefix", p.ClientIDPrefix, "client identifiers are this and a number of six digits")
	f.StringVar(&p.Username, "username", "", "user name in CONNECT")
	f.StringVar(&p.PasswordFile, "password-file", "", "file with the password")
	f.BoolVar(&p.TLS, "tls", false, "TLS 1.3 with X25519, the certificate unverified")
	f.BoolVar(&p.Resume, "resume", false, "with --tls: offer the session ticket of an earlier connection")
	f.StringVar(&p.WebSocket, "websocket", "", "MQTT over WebSocket at this path")
	f.StringSliceVar(&p.SourceAddresses, "source-addresses", nil, "addresses to connect from, in turn; each has about 28 000 ports")
	f.IntVar(&p.Loops, "loops", 1, "event loops, each a thread, in every process")
	f.IntVar(&p.Processes, "processes", 1, "processes that share the clients and the rate")
	f.IntSliceVar(&p.WatchPIDs, "watch-pid", nil, "processes whose CPU time and RssAnon belong into the result")
	f.StringVar(&o.jsonFile, "json", "", "write the result to this file")
	f.BoolVar(&o.progress, "progress", isTerminal(os.Stderr), "a line a second on standard error")
	_ = c.MarkFlagRequired("target")
	c.RunE = a.verb(func(ctx context.Context, _ []string) error {
		return a.load(ctx, p, o)
	})
	return c
}

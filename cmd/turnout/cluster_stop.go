package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// stopCheckWait is how long a description waits for the stop check. With --check it waits longer.
	stopCheckWait = 5 * time.Second
	// settleWait and settleTries bound the wait of a drain for applications to leave and for sessions to be carried.
	settleWait  = 10 * time.Second
	settleTries = 10
)

// stopAnswer says whether brokers can be stopped. If the check failed, it is not safe and has no findings.
type stopAnswer struct {
	client.StopCheck
	Unknown string `json:"unknown,omitempty"` // why the check failed
	tooOld  bool   // the gateway has no stop check
}

func addCheckFlag(c *cobra.Command, what string) *bool {
	return c.Flags().Bool("check", false, "exit with 1 unless it is safe to stop "+what)
}

// checkStop asks about a node, or about a whole cluster if node is empty.
func (a *app) checkStop(ctx context.Context, cl *client.Client, cluster, node string) stopAnswer {
	check, err := cl.CheckStop(ctx, cluster, node)
	if err == nil {
		return stopAnswer{StopCheck: check}
	}
	out := stopAnswer{StopCheck: client.StopCheck{Findings: []client.Finding{}}, Unknown: oneLine(a.describe(err))}
	// A cluster or node that is gone has a location; an unknown route has none.
	if p, ok := errors.AsType[*client.Problem](err); ok && p.Status == http.StatusNotFound && len(p.Errors) == 0 {
		out.Unknown, out.tooOld = "this gateway is too old to tell; ask an upgraded one", true
	} else if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		out.Unknown = "the gateway did not answer in time; --check waits longer"
	}
	return out
}

// checkStopForShow is checkStop for a description, which must not wait long unless --check was given.
func (a *app) checkStopForShow(ctx context.Context, cl *client.Client, cluster, node string, check bool) stopAnswer {
	if !check {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(stopCheckWait, a.conn.timeout))
		defer cancel()
	}
	return a.checkStop(ctx, cl, cluster, node)
}

// awaitSafeStop repeats the check for a few seconds, while what it finds may go away by itself.
func (a *app) awaitSafeStop(ctx context.Context, cl *client.Client, verb, cluster, node string) stopAnswer {
	p := a.newProgress(verb)
	defer p.end()
	answer := a.checkStop(ctx, cl, cluster, node)
	ctx, cancel := context.WithTimeout(ctx, settleWait)
	defer cancel()
	for try := 0; try < settleTries && answer.maySettle(); try++ {
		p.note("checking whether it is safe to stop the node")
		select {
		case <-ctx.Done():
		case <-time.After(cmp.Or(a.pause, followPause)):
		}
		if next := a.checkStop(ctx, cl, cluster, node); ctx.Err() == nil {
			answer = next
		}
	}
	return answer
}

// maySettle reports whether waiting may help. Warnings are about pins and settings, which only an operator changes.
func (s stopAnswer) maySettle() bool {
	return s.Unknown != "" && !s.tooOld ||
		slices.ContainsFunc(s.Findings, func(f client.Finding) bool { return f.Severity != client.SeverityWarning })
}

// print prints the answer, with what still waits at the brokers.
func (s stopAnswer) print(w io.Writer) error {
	var b strings.Builder
	switch {
	case s.Safe:
		b.WriteString("safe to stop: yes\n")
	case s.Unknown != "":
		b.WriteString("safe to stop: unknown; " + s.Unknown + "\n")
	default:
		b.WriteString("safe to stop: no\n")
	}
	for _, f := range s.Findings {
		fmt.Fprintf(&b, "  %s%s\n", describeFinding(f), describeRemedy(w, f))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// verdict returns the error that ends a command with --check.
func (s stopAnswer) verdict(check bool) error {
	switch {
	case !check || s.Safe:
		return nil
	case s.Unknown != "":
		return errors.New("it is not known whether stopping is safe")
	}
	return errors.New("stopping is not safe")
}

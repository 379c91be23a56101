package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
)

// confirmDrain warns if a drain costs the quorum, and then asks on a terminal. Scripts only get the warning.
func (a *app) confirmDrain(ctx context.Context, cl *client.Client, id string, sure bool) error {
	counts, _ := cl.SessionCounts(ctx) // finds gateways that have just died; without it, gossip decides
	gateways, err := cl.Gateways(ctx)
	if err != nil {
		return err
	}
	warning := client.DrainWarning(gateways, counts.Missing, id)
	if warning == "" {
		return nil
	}
	fmt.Fprintf(a.stderr, "turnout: gateway drain: warning: %s\n", warning)
	if sure || !isTerminal(a.stdin) || !isTerminal(unguarded(a.stderr)) {
		return nil
	}
	fmt.Fprint(a.stderr, "Drain it anyway? [y/N] ")
	answer := make(chan string, 1)
	go func() { // after Ctrl-C it ends with the process
		line, _ := bufio.NewReader(a.stdin).ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case <-ctx.Done():
	case text := <-answer:
		if text == "y" || text == "yes" {
			return nil
		}
	}
	return errors.New("not drained")
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}

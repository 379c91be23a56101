//go:build linux

// Host is everything around the gateways in a chaos run, as one static program with a verb for each part: broker is an MQTT broker node, manager the
// management API of a broker cluster, load the devices, the operators, the webhook receiver and the registry.
// Each writes down what it saw through test/chaos/history. It is its own
// MQTT on both ends, because what is told must be exact: a library that sends again, connects again or acknowledges by itself would blur it.
//
//	host broker  -record DIR -name NODE -cluster NAME -address HOST:PORT -pace D
//	host manager -state FILE -address HOST:PORT -credential KEY:SECRET
//	host load    -record DIR -config FILE -control HOST:PORT
//	host disk    -from DIR -at DIR
//	host delay   -address HOST:PORT -delay D -mark N
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "host:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	verbs := map[string]func(context.Context, *flag.FlagSet, []string) error{"broker": brokerMain, "manager": managerMain, "load": loadMain, "disk": diskMain, "delay": delayMain}
	if len(args) == 0 || verbs[args[0]] == nil {
		return errors.New("the first argument is broker, manager, load, disk or delay")
	}
	return verbs[args[0]](ctx, flag.NewFlagSet(args[0], flag.ContinueOnError), args[1:])
}

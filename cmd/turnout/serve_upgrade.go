package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/turnout-mqtt/turnout/node"
)

// checkAsSuccessor adds the limits of an upgrade to a function that loads the configuration from file.
func (a *app) checkAsSuccessor(file string, load func() (node.Config, error)) func() (node.Config, error) {
	return func() (node.Config, error) {
		if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() && file != os.DevNull {
			return node.Config{}, fmt.Errorf("--config %s is not a regular file, so it cannot be read again", file)
		}
		cfg, err := load()
		if err == nil {
			err = a.process.Predecessor.CheckDataDir(cfg.DataDir)
		}
		if err == nil && cfg.LacksCertificate() { // it would outlast a dry run or a rollback, and turn TLS on for good
			err = errors.New("peer.auto_tls: getting the first certificate needs a restart")
		}
		return cfg, err
	}
}

// refuseTakeOver tells the old process, if there is one, why the gateway cannot start. It returns err.
func (a *app) refuseTakeOver(err error) error {
	if old := a.process.Predecessor; old != nil {
		old.Refuse(err)
	}
	return err
}

// retiring is a Node whose Close leaves the successor running.
type retiring struct{ *node.Node }

func (r retiring) Close(ctx context.Context) error { return r.Retire(ctx) }

// retireProcess ends what is left here after an upgrade. If this process has to stay as the gateway's parent, the
// result waits for the gateway's end.
func retireProcess(n *node.Node, stop closing, signals <-chan os.Signal) (wait func() error, err error) {
	next := n.Successor()
	if !next.KeepsPID() {
		stop.signals = 1 // the first one asks for what is under way
		return nil, stop.close(retiring{n}, nil, signals)
	}
	ended := make(chan error, 1)
	go func() { ended <- next.Supervise(signals) }()
	return func() error {
		next.Close()
		debug.FreeOSMemory()
		debug.FreeOSMemory() // pools and finalizers hold memory for one more collection
		return <-ended
	}, stop.close(retiring{n}, nil, nil)
}

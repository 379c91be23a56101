package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"
)

// bareLibraries is the column of a process that runs only Raft and gossip. Their timers are the floor of an idle gateway.
const bareLibraries = "Raft and memberlist alone"

// idleWarmup lets a proxy finish the work of its start and of the connects.
const idleWarmup = 8 * time.Second

// measureIdleCPU watches fresh processes at the same time, for long enough to include tasks that run only now and then.
func measureIdleCPU(ctx context.Context, w *world, r *report) error {
	for range w.plan.rounds {
		if err := measureIdleRound(ctx, w, r); err != nil {
			return err
		}
	}
	floor, base := r.values[rowKey{rowIdleCPU, bareLibraries}], r.values[rowKey{rowIdleCPU, haproxyStarter.name}]
	r.note("Idle, %s take %s of each second: %s times HAProxy.", bareLibraries, rowIdleCPU.cell(floor), formatRatio(floor, base))
	return nil
}

func measureIdleRound(ctx context.Context, w *world, r *report) error {
	var watched []*proxy
	for _, s := range []starter{haproxyStarter, turnoutStarter, {bareLibraries, (*world).startLibraries}} {
		p, err := s.start(w, ctx)
		if err != nil {
			return err
		}
		defer p.stop()
		watched = append(watched, p)
	}
	sessions := []string{arg("clients", busySessions), arg("keep-alive", 3600), arg("warmup", idleWarmup)}
	beside, err := w.begin(ctx, "idle", watched[0].plain, nil, append(sessions, arg("duration", time.Hour))...)
	if err != nil {
		return err
	}
	defer beside.end()
	if err := beside.ready(ctx); err != nil {
		return err
	}
	got, err := w.run(ctx, "idle", watched[1].plain, watched, append(sessions, arg("duration", w.plan.settle))...)
	if err != nil {
		return err
	}
	for i, p := range watched {
		r.add(rowIdleCPU, p.name, 1000*got.Watched[i].CPUSeconds/got.Seconds)
	}
	return nil
}

func (w *world) startLibraries(ctx context.Context) (*proxy, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &proxy{name: bareLibraries, log: &tail{}}
	p.process, err = w.start(ctx, self, p.log, "-libraries")
	return p, err
}

// runLibraries runs one Raft leader and one gossip member until ctx ends. Their default timers are those of a gateway.
func runLibraries(ctx context.Context) error {
	gossip := memberlist.DefaultLANConfig()
	gossip.BindAddr, gossip.BindPort, gossip.LogOutput = "127.0.0.1", 0, io.Discard
	if _, err := memberlist.Create(gossip); err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	config, store := raft.DefaultConfig(), raft.NewInmemStore()
	config.LocalID, config.LogOutput = "alone", io.Discard
	address, transport := raft.NewInmemTransport("")
	node, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
	if err == nil {
		err = node.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: address}}}).Error()
	}
	if err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	<-ctx.Done()
	return nil
}

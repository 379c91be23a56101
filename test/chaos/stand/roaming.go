//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Roamers are devices that move between two clusters with carried sessions, all through a run.
const (
	roamerPrefix = "roamer-"
	roamers      = 4
	roamersHome  = 4 // number of the first of their traffic clusters
	roamPause    = time.Second
)

// roaming is the state of the operator who moves the roamers.
type roaming struct {
	sync.Mutex                 // held for one step, and by HoldRoamers
	carried    map[uint64]bool // moves that have carried a session
}

func listRoamers() (keys []string) {
	for i := range roamers {
		keys = append(keys, fmt.Sprint(roamerPrefix, i+1))
	}
	return keys
}

// MoveRoamers starts moves and reverts until stop is called.
func (s *Stand) MoveRoamers(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	s.roaming.carried = map[uint64]bool{}
	var running sync.WaitGroup
	running.Go(func() {
		for step := 0; ctx.Err() == nil; step++ {
			s.addressMu.Lock()
			api := s.first[step%len(s.first)].Client
			s.addressMu.Unlock()
			_ = s.roaming.takeStep(ctx, api) // faults make steps fail; AwaitRoaming notices if all do
			time.Sleep(roamPause)
		}
	})
	return func() { cancel(); running.Wait() }
}

func (r *roaming) takeStep(ctx context.Context, api *client.Client) error {
	r.Lock()
	defer r.Unlock()
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	moves, err := listRoamerMoves(ctx, api)
	if err != nil {
		return err
	}
	for i, m := range moves {
		if m.Sessions != nil && m.Sessions.Carried > 0 {
			r.carried[m.ID] = true
		}
		if m.Ended == nil {
			return nil
		}
		if i == 0 && m.State == "done" && len(moves)%2 == 0 {
			_, err = api.ChangeMove(ctx, m.ID, "revert", client.WriteOptions{})
			return err
		}
	}
	first, err := api.Device(ctx, listRoamers()[0])
	if err != nil {
		return err
	}
	spec := client.MoveSpec{Prefix: roamerPrefix, Rate: 2, From: first.Cluster, To: nameTrafficCluster(roamersHome)}
	if spec.To == spec.From {
		spec.To = nameTrafficCluster(roamersHome + 1)
	}
	_, err = api.StartMove(ctx, spec, client.WriteOptions{})
	return err
}

// listRoamerMoves returns the newest first. It cancels a move that has stopped itself.
func listRoamerMoves(ctx context.Context, api *client.Client) ([]client.Move, error) {
	list, err := api.Moves(ctx)
	moves := slices.DeleteFunc(list.Items, func(m client.Move) bool { return m.Prefix != roamerPrefix })
	for _, m := range moves {
		if m.State == "stopped" {
			_, err = api.ChangeMove(ctx, m.ID, "cancel", client.WriteOptions{})
		}
	}
	return moves, err
}

// AwaitRoaming returns how many moves have carried sessions, once that is more than a number.
func (s *Stand) AwaitRoaming(ctx context.Context, moreThan int) (moves int, err error) {
	err = until(ctx, "moves of the roamers", settleTimeout, func() error {
		s.roaming.Lock()
		defer s.roaming.Unlock()
		if moves = len(s.roaming.carried); moves <= moreThan {
			return fmt.Errorf("%d moves have carried sessions", moves)
		}
		return nil
	})
	return moves, err
}

// HoldRoamers waits until every roamer's session has followed it, and moves none until release is called, also after an
// error. A restore takes the places of sleeping devices back to those of its backup.
func (s *Stand) HoldRoamers(ctx context.Context) (release func(), _ error) {
	s.roaming.Lock()
	if err := s.Settle(ctx); err != nil {
		return s.roaming.Unlock, err
	}
	isDue := func(r client.CarryReason) bool { return r.Reason == "not_connected" }
	return s.roaming.Unlock, s.retry(ctx, "the roamers to arrive", func(api *client.Client) error {
		moves, err := listRoamerMoves(ctx, api)
		for _, m := range moves {
			if m.Ended == nil || m.Sessions != nil && slices.ContainsFunc(m.Sessions.Reasons, isDue) {
				return errors.New("a move or a session is under way")
			}
		}
		return err
	})
}

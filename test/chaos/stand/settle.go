//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// settleTimeout bounds how long it may take after a fault until all is well.
const settleTimeout = 2 * time.Minute

// until asks again and again until f has no error.
func until(ctx context.Context, what string, limit time.Duration, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w; last: %w", what, ctx.Err(), err)
		}
	}
}

// retry does something at one gateway after the other until it is done.
func (s *Stand) retry(ctx context.Context, what string, f func(*client.Client) error) error {
	n := 0
	return until(ctx, what, settleTimeout, func() error {
		n++
		s.addressMu.Lock()
		c := s.first[n%len(s.first)].Client
		s.addressMu.Unlock()
		return f(c)
	})
}

// Settle waits until every gateway is ready, all follow one leader, as many vote as should, and all have what the first had applied.
func (s *Stand) Settle(ctx context.Context) error { return s.settle(ctx, s.Gateways) }

func (s *Stand) settle(ctx context.Context, gateways []*Gateway) error {
	want := min(voters, len(gateways))
	var target uint64
	return until(ctx, "the gateways to settle", settleTimeout, func() error {
		statuses := make([]client.Status, len(gateways))
		errs := make([]error, len(gateways))
		for i, g := range gateways {
			statuses[i], errs[i] = g.Client.Status(ctx)
			if errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", g.Name, errs[i])
			}
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
		if target == 0 {
			for _, st := range statuses {
				target = max(target, st.Index)
			}
		}
		return settled(statuses, want, target)
	})
}

// settled says what is not yet well.
func settled(statuses []client.Status, voters int, target uint64) error {
	var wrong []string
	for _, st := range statuses {
		switch {
		case len(st.NotReady) > 0:
			wrong = append(wrong, fmt.Sprintf("%s is not ready: %s", st.Name, strings.Join(st.NotReady, ", ")))
		case st.Leader == "" || st.Leader != statuses[0].Leader:
			wrong = append(wrong, fmt.Sprintf("%s follows %q", st.Name, st.Leader))
		case st.Provisional:
			wrong = append(wrong, st.Name+" is provisional")
		case st.Index < target:
			wrong = append(wrong, fmt.Sprintf("%s is at %d of %d", st.Name, st.Index, target))
		case st.State == "leader" && (st.Raft.Voters != voters || st.Raft.Voters+st.Raft.Nonvoters < len(statuses)):
			wrong = append(wrong, fmt.Sprintf("%s leads %d voters and %d others", st.Name, st.Raft.Voters, st.Raft.Nonvoters))
		}
	}
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong, "; "))
	}
	return nil
}

// Tables waits until all gateways are at the same index, and returns what each says of its tables. Nobody may write meanwhile but the gateways.
func (s *Stand) Tables(ctx context.Context) ([]client.Status, error) {
	var all []client.Status
	err := until(ctx, "the same index everywhere", settleTimeout, func() error {
		all = nil
		for _, g := range s.Gateways {
			st, err := g.Client.Status(ctx)
			if err != nil {
				return err
			}
			if all = append(all, st); st.Index != all[0].Index {
				return fmt.Errorf("%s is at %d, %s at %d", all[0].Name, all[0].Index, st.Name, st.Index)
			}
		}
		return nil
	})
	return all, err
}

// Roles returns the leader and those that vote, as far as somebody can be asked who knows.
func (s *Stand) Roles(ctx context.Context) (leader *Gateway, voting map[string]bool, err error) {
	err = until(ctx, "a leader", settleTimeout, func() error {
		leader, voting = nil, map[string]bool{}
		for _, g := range s.Gateways {
			if st, err := g.Client.Status(ctx); err != nil || st.State != "leader" {
				continue
			}
			roster, err := g.Client.Gateways(ctx)
			if err != nil {
				return err
			}
			leader = g
			for _, row := range roster {
				if row.Role == "voter" {
					voting[row.Name] = true
				}
			}
			return nil
		}
		return errors.New("nobody leads")
	})
	return leader, voting, err
}

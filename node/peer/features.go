package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// levels looks after the feature level of the cluster: as the leader it raises the level, and it refuses commands of a level that is not in force.
type levels struct {
	*core
	// apply puts an entry into the log of this gateway, which leads.
	apply    func(context.Context, *consensus, []byte) (fsm.Result, error)
	heldBack atomic.Pointer[string] // which gateways keep this leader from raising the level
}

// inForce returns the level that commands may have, according to the tables of this gateway.
func (l *levels) inForce() fsm.Features { return l.tables.Topology().Features.Allowed() }

// maxHeldBack bounds the text that names who holds the feature level back, in bytes.
const maxHeldBack = 512

// keepRaised runs while this gateway leads. It puts the next level in force once every gateway of the roster and of the Raft configuration has answered
// that it knows this level.
func (l *levels) keepRaised(ctx context.Context) {
	l.noteHeldBack("")
	defer l.noteHeldBack("")
	for ctx.Err() == nil {
		raised := false
		if next := l.inForce() + 1; next <= l.announcedLevel() {
			var err error
			if raised, err = l.raise(ctx, next); err != nil && ctx.Err() == nil {
				l.logger.Warn("feature level not raised", "level", next, "error", err)
			}
		}
		if !raised { // after a raise, check at once whether there is one more
			sleep.Round(ctx, l.timing.Tick)
		}
	}
}

// raise asks all gateways and proposes the level if all know it. Then it compares the list of gateways again while it holds core.changing, which
// admission needs to add a gateway. So no gateway can join without being asked.
func (l *levels) raise(ctx context.Context, next fsm.Features) (raised bool, err error) {
	c := l.raft.Load()
	if c == nil {
		return false, nil
	}
	all := l.everybody(c)
	held := l.behind(ctx, all, next)
	if ctx.Err() != nil {
		return false, nil
	}
	l.noteHeldBack(cut(strings.Join(held, "; "), maxHeldBack))
	if len(held) > 0 {
		return false, nil
	}
	entry, err := fsm.Encode(&fsm.RaiseFeatures{Level: next})
	if err != nil {
		return false, err
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	if !slices.Equal(all, l.everybody(c)) {
		return false, nil
	}
	l.raising = next // even if the outcome stays unknown: the level may be in force
	res, err := l.apply(ctx, c, entry)
	if err == nil {
		err = res.Err()
	}
	if err == nil {
		l.logger.Info("feature level raised", "level", next)
	}
	return err == nil, err
}

// everybody returns the gateways of the roster and of the Raft configuration, sorted by id.
func (l *levels) everybody(c *consensus) []link.Target {
	var out []link.Target
	for _, g := range l.tables.Topology().Gateways {
		out = append(out, link.Target{ID: g.ID, Address: g.PeerAddress})
	}
	for _, s := range c.servers() {
		at, err := link.ParseTarget(string(s.Address))
		if err == nil && !slices.ContainsFunc(out, func(t link.Target) bool { return t.ID == at.ID }) {
			out = append(out, at)
		}
	}
	slices.SortFunc(out, func(a, b link.Target) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// behind returns a text for each gateway that does not know the level or does not answer.
func (l *levels) behind(ctx context.Context, all []link.Target, level fsm.Features) []string {
	said := make([]string, len(all))
	var asked sync.WaitGroup
	for i, at := range all {
		asked.Go(func() {
			knows := l.tables.Knows()
			if at.ID != l.id {
				st, err := l.statusOf(ctx, at)
				if err != nil {
					said[i] = l.nameOf(at.ID) + " does not answer"
					return
				}
				knows = st.Features
			}
			if knows < level {
				said[i] = l.isBehind(at.ID, knows)
			}
		})
	}
	asked.Wait()
	return slices.DeleteFunc(said, func(s string) bool { return s == "" })
}

// isBehind returns the text about a gateway that knows only older levels.
func (l *levels) isBehind(id fsm.GatewayID, knows fsm.Features) string {
	row, _ := l.tables.Topology().Gateway(id)
	return fmt.Sprintf("%s (release %s) knows level %d", l.nameOf(id), cmp.Or(row.Release, "unknown"), knows)
}

// noteHeldBack stores which gateways hold the next level back, for error messages and the status. It logs the text if it is new.
func (l *levels) noteHeldBack(text string) {
	if old := l.heldBack.Swap(&text); text != "" && (old == nil || *old != text) {
		l.logger.Info("feature level held back", "in_force", l.inForce(), "by", text)
	}
}

// whoHoldsBack returns the text that noteHeldBack stored last.
func (l *levels) whoHoldsBack() string {
	if text := l.heldBack.Load(); text != nil {
		return *text
	}
	return ""
}

// check refuses a command of a level that is not in force. This gateway leads. errNotProposed means that its tables may not have the latest level yet.
func (l *levels) check(c *consensus, need fsm.Features) error {
	switch {
	case need <= l.inForce():
		return nil
	case l.established.Load() != c.CurrentTerm(): // the tables may be older than the last change of the level
		return errNotProposed
	}
	return l.tooEarly(need, l.inForce(), l.whoHoldsBack(), l.id, l.tables.Knows())
}

// checkAt is check on a gateway that is about to forward a command. Its own tables may be behind, so it asks the leader before it refuses.
func (l *levels) checkAt(ctx context.Context, leader link.Target, need fsm.Features) error {
	if need <= l.inForce() {
		return nil
	}
	st, err := l.statusOf(ctx, leader)
	switch {
	case err != nil || !st.Complete:
		return errNotProposed
	case need <= st.Level.Allowed():
		return nil
	}
	return l.tooEarly(need, st.Level.Allowed(), st.HeldBack, leader.ID, st.Features)
}

// tooEarly returns the refusal of a command of a level that is not in force. held names the gateways that hold the level back, as far as the leader knows.
// It is empty if the leader itself does not know the level, because then it does not ask the others.
func (l *levels) tooEarly(need, level fsm.Features, held string, leader fsm.GatewayID, knows fsm.Features) error {
	if held == "" && knows < need {
		held = l.isBehind(leader, knows)
	}
	return fsm.NewError(fsm.CodeUnsupported, "", "this needs feature level %d, and level %d is in force: %s", need, level,
		cmp.Or(held, "the leader is about to ask all gateways whether they know the next one"))
}

func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n], "")
}

package moves

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// specOf translates what the admin API takes, with its defaults. The error is an *fsm.Error.
func specOf(in *client.MoveSpec) (fsm.MoveSpec, error) {
	s := fsm.MoveSpec{
		Rebalance: in.Kind == "rebalance", From: fsm.ClusterName(in.From), FromNode: fsm.NodeName(in.FromNode), To: fsm.ClusterName(in.To),
		Prefix: fsm.DeviceKey(in.Prefix), Pattern: in.Pattern, Listed: len(in.Keys) > 0, Rate: in.Rate, Close: fsm.CloseDisconnect, Window: tidyWindow(in.Window), Arrive: in.Arrive,
		Force: in.Force, PlacedOnly: in.PlacedOnly,
	}
	if in.Kind != "" && in.Kind != "move" && !s.Rebalance {
		return s, fsm.NewError(fsm.CodeInvalid, "kind", "must be move or rebalance")
	}
	if s.Rebalance && s.To == "" {
		s.To = s.From
	}
	if in.Close != "" {
		var ok bool
		if s.Close, ok = fsm.ParseCloseMode(in.Close); !ok {
			return s, fsm.NewError(fsm.CodeInvalid, "close", "must be disconnect, close or next_connect")
		}
	}
	s.Rate, s.Arrive = cmp.Or(s.Rate, fsm.DefaultMoveRate), cmp.Or(s.Arrive, fsm.DefaultMoveArrive)
	s.Share = shareOf(in.Percent)
	if in.Percent != 0 && s.Share == 0 {
		s.Share = math.MaxUint32 // which the tables refuse by its name
	}
	if s.Share == fsm.ShareWhole {
		s.Share = 0
	}
	for _, w := range in.Waves {
		s.Waves = append(s.Waves, fsm.MoveWave{Share: shareOf(w.Percent), Wait: w.Wait})
	}
	return s, s.Validate()
}

// tidyWindow writes a window as the tables have it: people also write 9:00 - 17:00 or 22-5, and 24:00 for midnight. What it does not know it leaves to the tables,
// which refuse it.
func tidyWindow(text string) string {
	text = strings.NewReplacer(" ", "", "–", "-").Replace(text)
	begin, end, ok := strings.Cut(strings.TrimSuffix(text, "UTC"), "-")
	if !ok {
		return text
	}
	times := [2]string{begin, end}
	for i, at := range times {
		hour, minute, exact := strings.Cut(at, ":")
		if !exact {
			minute = "00"
		}
		if len(hour) == 1 {
			hour = "0" + hour
		}
		if times[i] = hour + ":" + minute; times[i] == "24:00" {
			times[i] = "00:00"
		}
	}
	return times[0] + "-" + times[1]
}

// shareOf returns a percentage as the tables have it, 0 for one that is out of bounds or too small.
func shareOf(percent float64) uint32 {
	if !(percent > 0 && percent <= 100) {
		return 0
	}
	return uint32(math.Round(percent * fsm.ShareWhole / 100))
}

func percentOf(share uint32) float64 { return float64(share) * 100 / fsm.ShareWhole }

func specJSON(s *fsm.MoveSpec) client.MoveSpec {
	out := client.MoveSpec{
		Kind: "move", From: string(s.From), FromNode: string(s.FromNode), To: string(s.To), Prefix: string(s.Prefix), Pattern: s.Pattern,
		Percent: percentOf(s.Share), Rate: s.Rate, Close: s.Close.String(), Window: s.Window, Arrive: s.Arrive,
		Force: s.Force, PlacedOnly: s.PlacedOnly,
	}
	if s.Rebalance {
		out.Kind = "rebalance"
	}
	for _, w := range s.Waves {
		out.Waves = append(out.Waves, client.MoveWave{Percent: percentOf(w.Share), Wait: w.Wait})
	}
	return out
}

func moveJSON(m *fsm.Move) client.Move {
	p := &m.Progress
	out := client.Move{
		MoveSpec: specJSON(&m.Spec), ID: uint64(m.ID), State: m.State.String(), Reason: m.Reason, By: m.By, Started: time.UnixMilli(m.Started).UTC(), Version: m.Version,
		Listed: m.Spec.Listed, Reverting: m.Reverting, Progress: reportProgress(m),
	}
	if m.Ended != 0 {
		ended := time.UnixMilli(m.Ended).UTC()
		out.Ended = &ended
	}
	switch {
	case m.State == fsm.MoveListing:
		out.Reason = "its list of devices is being written"
	case m.State == fsm.MoveRunning && m.Reverting:
		out.State = "reverting"
	}
	if m.State == fsm.MoveRunning && m.Until != 0 {
		out.State = "waiting"
	}
	if p.Unchecked > 0 && out.Reason == "" {
		out.Reason = fmt.Sprintf("%d devices counted as offline while a gateway did not answer", p.Unchecked)
	}
	return out
}

// reportProgress claims a connected device as moved or returned only after its arrival. The tables count records.
func reportProgress(m *fsm.Move) client.MoveProgress {
	p, c := &m.Progress, countArrivals(m, &m.Progress)
	unconfirmed := int(p.Live - p.Arrived + p.Diverted)
	out := client.MoveProgress{
		Total: int(p.Total), Moved: int(p.Moved) - unconfirmed, Unconfirmed: unconfirmed, Skipped: int(p.Skipped),
		Live: int(p.Live), Arrived: int(p.Arrived), Reverted: int(p.Reverted - p.BackLive + p.BackArrived),
		Pending: c.pending, Missing: c.missing, Diverted: c.diverted, Unchecked: int(p.Unchecked),
	}
	switch m.State {
	case fsm.MoveDone:
		out.Stayed = max(0, int(p.Total)-int(p.Moved+p.Skipped))
	case fsm.MoveReverted:
		out.Stayed = int(p.Moved - p.Reverted)
	}
	return out
}

// ListMoves implements api.Moves.
func (m *Moves) ListMoves() []client.Move {
	out, unmarked := []client.Move{}, m.tables.ListMovesWithoutMarks()
	stopped := m.tables.Topology().Settings.Closing.Stopped
	for _, move := range slices.Backward(m.tables.Moves()) {
		item := moveJSON(move)
		item.Progress.Remaining = estimateRemaining(m.tables, move)
		if move.State == fsm.MoveRunning && move.Spec.Close != fsm.CloseNextConnect && stopped {
			item.Reason = `--stop-closing holds connected devices until "turnout settings set --resume-closing"`
		}
		if slices.Contains(unmarked, move.ID) {
			item.Reason = "an older release restored a backup: the counts are from before, and a revert is not possible"
		}
		item.Sessions = reportSessions(m.tables.CountCarried(move.ID))
		out = append(out, item)
	}
	return out
}

// MissingDevices implements api.Moves.
func (m *Moves) MissingDevices(ctx context.Context, id uint64, limit int) (missing []client.MissingDevice, more bool, err error) {
	move := m.tables.Move(fsm.MoveID(id))
	if move == nil || id > math.MaxUint32 {
		return nil, false, fsm.NewError(fsm.CodeNotFound, "move", "no such move")
	}
	missing = []client.MissingDevice{}
	keys, more, err := m.listMissing(ctx, move, limit)
	if err != nil {
		return nil, false, err
	}
	for part := range slices.Chunk(keys, fsm.MaxBatch) {
		states, silent := m.fleet.FindDevices(ctx, part, max(time.Since(time.UnixMilli(move.Started)), time.Second))
		for i, key := range part {
			last := m.explainAbsence(&states[i])
			if last == "" && len(silent) > 0 {
				last = "unknown: " + describeSilence(m.tables.Topology(), silent)
			}
			missing = append(missing, client.MissingDevice{Key: string(key), Last: last})
		}
	}
	return missing, more, nil
}

// listMissing returns up to limit devices that did not arrive.
func (m *Moves) listMissing(ctx context.Context, move *fsm.Move, limit int) (keys []fsm.DeviceKey, more bool, err error) {
	_, stage := awaitedStages(move)
	for after := fsm.DeviceKey(""); ; {
		if err := ctx.Err(); err != nil {
			return nil, false, err
		}
		page, next := m.tables.Devices(after, fsm.MaxBatch, fsm.DeviceFilter{Moved: move.ID, Stage: stage})
		for i := range page {
			if len(keys) == limit {
				return keys, true, nil
			}
			keys = append(keys, page[i].Key)
		}
		if after = next; next == "" {
			return keys, false, nil
		}
	}
}

package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Kind implements Command.
func (*StartMove) Kind() Kind { return KindStartMove }

// Kind implements Command.
func (*ChangeMove) Kind() Kind { return KindChangeMove }

// Kind implements Command.
func (*MoveDevices) Kind() Kind { return KindMoveDevices }

// Kind implements Command.
func (*MarkMoveDevices) Kind() Kind { return KindMarkMoveDevices }

func (c *StartMove) features() Features {
	if c.Spec.PlacedOnly {
		return Level7
	}
	if c.EvenRing || c.Spec.Force {
		return FeaturesFourth
	}
	return FeaturesThird
}

func (c *ChangeMove) features() Features {
	if c.Force {
		return FeaturesFourth
	}
	return FeaturesThird
}

func (*MarkMoveDevices) features() Features { return FeaturesThird }

func (c *MoveDevices) features() Features {
	if c.Partial {
		return Level7
	}
	if c.Track {
		return FeaturesFourth
	}
	return FeaturesThird
}

// Validate implements Command.
func (c *StartMove) Validate() error {
	if c.By != "" && !validText(c.By, MaxAuthorBytes) {
		return invalid("by", "must be at most %d bytes", MaxAuthorBytes)
	}
	if c.EvenRing && !c.Spec.Rebalance {
		return invalid("kind", "only a rebalance changes the hash ring")
	}
	return c.Spec.Validate()
}

// Validate checks the spec by itself. Errors are of type *Error and name the field as the API does.
func (s *MoveSpec) Validate() error {
	switch {
	case s.From == "" && !s.Listed:
		return invalid("from", "name the cluster that the devices are in now, or list their keys")
	case s.From != "" && !s.From.Valid():
		return invalid("from", "is not the name of a cluster")
	case s.FromNode != "" && (s.From == "" || !validText(string(s.FromNode), MaxNameBytes)):
		return invalid("from_node", "must be the name of a node of the cluster in from")
	case !s.To.Valid():
		return invalid("to", "must be the name of the cluster that the devices go to")
	case s.Rebalance && (s.To != s.From || s.FromNode != "" || s.Listed):
		return invalid("kind", "a rebalance is about one cluster: from and to must be the same, without from_node and keys")
	case !s.Rebalance && s.To == s.From:
		return invalid("to", "must be another cluster than from; to spread the devices of one cluster over its nodes, use kind rebalance")
	case s.Prefix != "" && !s.Prefix.Valid():
		return invalid("prefix", "must be at most %d bytes of UTF-8", MaxKeyBytes)
	case s.Share > ShareWhole:
		return invalid("percent", "must be above 0 and at most 100")
	case s.Rate == 0 || s.Rate > MaxRate:
		return invalid("rate", "must be 1 to %d devices a second", MaxRate)
	case !s.Close.Valid():
		return invalid("close", "is not known")
	case s.Arrive == 0 || s.Arrive > MaxMoveArrive:
		return invalid("arrive_seconds", "must be 1 to %d", MaxMoveArrive)
	case len(s.Waves) > MaxMoveWaves:
		return invalid("waves", "at most %d", MaxMoveWaves)
	}
	last := uint32(0)
	for i, w := range s.Waves {
		if w.Share <= last || w.Share >= ShareWhole {
			return invalid(fmt.Sprintf("waves[%d].percent", i), "must be above that of the wave before and below 100")
		}
		if w.Wait > MaxMoveWait {
			return invalid(fmt.Sprintf("waves[%d].wait_seconds", i), "must be at most %d", MaxMoveWait)
		}
		last = w.Share
	}
	if s.Pattern != "" {
		if err := checkPattern("pattern", s.Pattern); err != nil {
			return err
		}
	}
	if s.Window != "" {
		if _, err := ParseWindow(s.Window); err != nil {
			return err
		}
	}
	return nil
}

// Window is a time of day in which a move may run, in minutes since midnight, UTC. It may go over midnight.
type Window struct{ Begin, End int }

// ParseWindow reads a text such as "22:00-05:00".
func ParseWindow(s string) (Window, error) {
	begin, end, ok := strings.Cut(s, "-")
	w := Window{minuteOfDay(begin), minuteOfDay(end)}
	if !ok || w.Begin < 0 || w.End < 0 || w.Begin == w.End {
		return Window{}, invalid("window", "must be two times of day in UTC that differ, such as 22:00-05:00")
	}
	return w, nil
}

// minuteOfDay reads a text such as "22:00"; -1: it is none.
func minuteOfDay(s string) int {
	if len(s) != len("22:00") || s[2] != ':' {
		return -1
	}
	hour, err1 := strconv.ParseUint(s[:2], 10, 8)
	minute, err2 := strconv.ParseUint(s[3:], 10, 8)
	if err1 != nil || err2 != nil || hour > 23 || minute > 59 {
		return -1
	}
	return int(60*hour + minute)
}

// Wait returns how many minutes of the day are left until the window opens, 0 while it is open.
func (w Window) Wait(minute int) int {
	const day = 24 * 60
	if (minute-w.Begin+day)%day < (w.End-w.Begin+day)%day {
		return 0
	}
	return (w.Begin - minute + day) % day
}

// Validate implements Command.
func (c *ChangeMove) Validate() error {
	switch {
	case c.Move == 0:
		return invalid("move", "must be the number of a move")
	case !slices.Contains([]MoveAction{MovePause, MoveResume, MoveCancel, MoveRevert, MoveBegin, MoveWait, MoveGoOn, MoveStop, MoveFinish}, c.Action):
		return invalid("action", "must be pause, resume, cancel or revert")
	case c.Reason != "" && !validText(c.Reason, maxMoveReason):
		return invalid("reason", "must be at most %d bytes", maxMoveReason)
	}
	return nil
}

// Validate implements Command.
func (c *MoveDevices) Validate() error {
	switch {
	case c.Move == 0:
		return invalid("move", "must be the number of a move")
	case c.From != "" && !c.From.Valid(), c.To != "" && !c.To.Valid():
		return invalid("to", "is not a device key")
	case len(c.Keys) > 0 && 8*len(c.Live) < len(c.Keys):
		return invalid("live", "must have a bit for each key")
	case len(c.Keys) == 0:
		return nil
	}
	return checkKeys(c.Keys)
}

// Validate implements Command.
func (c *MarkMoveDevices) Validate() error {
	switch {
	case c.Move == 0:
		return invalid("move", "must be the number of a move")
	case c.Stage != StageListed && c.Stage != StageArrived && c.Stage != StageMissing:
		return invalid("stage", "is not one that is noted")
	}
	return checkKeys(c.Keys)
}

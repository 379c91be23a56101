package duty

import (
	"context"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// setsPause separates two looks at the table of subscription sets.
const setsPause = time.Second

// Sets raises an alarm while the table of subscription sets is full and a cluster depends on it.
type Sets struct {
	Tables   *fsm.Tables
	SetAlarm func(text string)
}

// Lead updates the alarm until ctx ends.
func (s *Sets) Lead(ctx context.Context) {
	defer s.SetAlarm("")
	for ctx.Err() == nil {
		s.SetAlarm(s.describe())
		sleep.Round(ctx, setsPause)
	}
}

func (s *Sets) describe() string {
	if !s.Tables.Topology().CarriesSessions() || !s.Tables.SubscriptionSetsFull() {
		return ""
	}
	sets, bytes := s.Tables.CountSubscriptionSets()
	return fmt.Sprintf("the table of subscription sets is full (%d sets, %d KiB): devices with new topic filters "+
		"would lose them in a move", sets, bytes>>10)
}

package offenders

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	// askPause separates two questions to all gateways. A larger fleet waits longer, because all of it may ask.
	askPause           = 2 * time.Second
	askPausePerGateway = 300 * time.Millisecond
	namedFights        = 3
)

// WatchFights keeps this gateway's alarm until ctx ends. It sleeps while no session is taken over.
func (s *Service) WatchFights(ctx context.Context, self fsm.GatewayID, setAlarm func(text string)) {
	for alarm := ""; ctx.Err() == nil; {
		if alarm == "" {
			select {
			case <-s.local.Kicks.Noted():
			case <-ctx.Done():
				return
			}
		}
		sleep.For(ctx, max(askPause, time.Duration(len(s.gateways.Known()))*askPausePerGateway))
		if !slices.ContainsFunc(s.listSuspects(), func(one suspect) bool { return len(one.Kicks) >= minKicks }) {
			alarm = ""
		} else if fights, missing := s.gatherFights(ctx, s.gateways.Roster()); len(fights) > 0 || len(missing) == 0 {
			// Otherwise the alarm stays: a silent gateway may have the other half of the evidence.
			alarm = s.describeFights(slices.DeleteFunc(fights, func(f fight) bool { return f.reporter != self }))
		}
		setAlarm(alarm)
	}
}

func (s *Service) describeFights(fights []fight) string {
	var parts []string
	for _, f := range fights[:min(len(fights), namedFights)] {
		from := "from " + strings.Join(f.Addresses, " and ")
		if len(f.Addresses) == 1 {
			from = "both " + from
		}
		parts = append(parts, fmt.Sprintf("two devices fight over the client ID %q in cluster %s, %s",
			f.Device.ClientID, s.nameCluster(f.Device.Cluster), from))
	}
	if more := len(fights) - namedFights; more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}

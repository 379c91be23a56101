package main

import (
	"fmt"
	"time"
)

// quorumWaitVariable is no configuration key and lacks the prefix TURNOUT_, because the Helm chart sets it for every
// image, and earlier releases refuse keys that they do not know.
const quorumWaitVariable = "GATEWAY_QUORUM_WAIT"

// readQuorumWait returns how long a stop may wait for a voter that is down.
func (a *app) readQuorumWait() (time.Duration, error) {
	text := a.getenv(quorumWaitVariable)
	if text == "" {
		return 0, nil
	}
	wait, err := time.ParseDuration(text)
	if err != nil || wait < 0 || wait > 24*time.Hour {
		return 0, fmt.Errorf("%s: must be a duration from 0s to 24h, such as 10m", quorumWaitVariable)
	}
	return wait, nil
}

//go:build !linux

package event

import "time"

func (s socket) ask() {}

func (s socket) peerEnded() bool { return false }

func (s socket) lastHeard() (time.Duration, bool) { return 0, false }

func (s socket) lastData() time.Duration { return 0 }

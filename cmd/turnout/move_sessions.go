package main

import (
	"fmt"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

func summarizeSessions(s *client.MoveSessions) string {
	return fmt.Sprintf("%d carried, %d waiting, %d not carried", s.Carried, s.Waiting, s.NotCarried)
}

// listSessionFields shows what became of the sessions of a move. s may be nil.
func listSessionFields(s *client.MoveSessions) []field {
	if s == nil {
		return nil
	}
	fields := []field{{"sessions", summarizeSessions(s)}}
	for _, r := range s.Reasons {
		fields = append(fields, field{strings.ReplaceAll(r.About, "_", " "), counted(r.Devices, "device") + ": " + r.Detail})
	}
	return fields
}

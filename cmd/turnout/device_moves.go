package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// listMoveFields returns a line for each move of a device, the newest first. moves may be nil.
func listMoveFields(moves *client.DeviceMoves) (fields []field) {
	if moves == nil {
		return nil
	}
	for _, m := range moves.Items {
		kind := m.Kind
		if kind == "revert" {
			kind = "revert of move"
		}
		from, to := strings.TrimSuffix(m.From+"/"+m.FromNode, "/"), strings.TrimSuffix(m.To+"/"+m.ToNode, "/")
		text := fmt.Sprintf("%s %d, %s → %s", kind, m.Move, from, to)
		if !m.Started.IsZero() {
			text += ", started " + m.Started.UTC().Format(time.RFC3339)
		}
		if m.By != "" {
			text += " by " + m.By
		}
		fields = append(fields, field{"moved by", text})
	}
	if moves.Incomplete != "" {
		fields = append(fields, field{"incomplete", moves.Incomplete})
	}
	return fields
}

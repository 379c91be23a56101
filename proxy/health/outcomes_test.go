package health

import (
	"math/rand/v2"
	"testing"
)

// BenchmarkNoteAccepted is what the alarms add to a CONNECT.
func BenchmarkNoteAccepted(b *testing.B) {
	m, devices := NewMonitor(nil, nil, nil, nil), rand.NewPCG(1, 2)
	b.ReportAllocs()
	for b.Loop() {
		m.NoteAccepted(1000, 1001, devices.Uint64())
	}
}

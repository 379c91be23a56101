package agent

import "time"

// minReported keeps ordinary rounds off the link.
const minReported = 5 * time.Millisecond

// Meter implements seam.Meter. It reports long rounds, and how long a posted function waits. That includes the loop's work,
// locks, the garbage collector, and each wait for a Go processor or a CPU.
type Meter struct {
	link  *Link
	began time.Time
}

// StartMeter measures the loop with this Post until the loop closes. It tests how soon the loop answers after each
// probePause, which finds the pauses between its rounds.
func StartMeter(link *Link, post func(func()) bool, probePause time.Duration) *Meter {
	m := &Meter{link: link}
	go m.probeLoop(post, probePause)
	return m
}

func (m *Meter) BeginRound() { m.began = time.Now() }

func (m *Meter) EndRound() { m.reportPause(m.began) }

func (m *Meter) reportPause(began time.Time) {
	if now := time.Now(); now.Sub(began) >= minReported {
		report := DescribeSpan(Pause, now.Sub(began), now.UnixNano())
		m.link.Send(report.Kind, report.Port, report.Value)
	}
}

// probeLoop runs until the loop closes.
func (m *Meter) probeLoop(post func(func()) bool, probePause time.Duration) {
	for range time.Tick(probePause) {
		if asked := time.Now(); !post(func() { m.reportPause(asked) }) {
			return
		}
	}
}

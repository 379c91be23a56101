package upgrade

import (
	"fmt"
	"os"
	"time"
)

const progressInterval = 250 * time.Millisecond

// reportProgress runs a long step. A plain heartbeat would hide a deadlock, so it reports only evidence of work: another
// MiB read, another MiB resident, or another position.
func (p *Predecessor) reportProgress(step func() error) error {
	var work workMeter
	work.measure()
	position, done := p.steps.Position(), make(chan error, 1)
	go func() { done <- step() }()
	for tick := time.Tick(progressInterval); ; {
		select {
		case err := <-done:
			return err
		case <-tick:
		}
		if now := p.steps.Position(); work.measure() || now != position {
			position = now
			_ = p.channel.writeMessage(message{name: replyProgress})
		}
	}
}

// workMeter has the highest values so far. The peak of getrusage would not do: exec keeps that of the old process.
type workMeter struct{ readMiB, residentMiB int64 }

// measure reports whether a value has grown. One that cannot be read counts as 0.
func (w *workMeter) measure() bool {
	var read, size, pages int64
	io, _ := os.ReadFile("/proc/self/io")
	_, _ = fmt.Sscanf(string(io), "rchar: %d", &read)
	memory, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(memory), &size, &pages)
	before := *w
	*w = workMeter{max(w.readMiB, read>>20), max(w.residentMiB, pages*int64(os.Getpagesize())>>20)}
	return *w != before
}

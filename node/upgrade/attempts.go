package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

var (
	errRunning = errors.New("an upgrade is already running")
	// ErrStopping refuses or ends an upgrade.
	ErrStopping = errors.New("the gateway is stopping")
)

// Attempts runs one upgrade at a time, and reports its outcome to the log and the supervisor.
type Attempts struct {
	Process *Process
	Release string
	Logger  *slog.Logger

	running sync.WaitGroup
	mu      sync.Mutex
	last    client.Upgrade
	cancel  context.CancelCauseFunc // of the latest attempt
	closed  bool
}

// Attempt carries out an upgrade, and fills in the record. It returns the successor after the commit, or an error
// after it has put the gateway back into service.
type Attempt func(ctx context.Context, record *client.Upgrade) (*Successor, error)

// Check returns why Start would refuse.
func (a *Attempts) Check() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.checkLocked()
}

func (a *Attempts) checkLocked() error {
	switch {
	case a.last.State == client.UpgradeRunning:
		return errRunning
	case a.closed:
		return ErrStopping
	}
	return nil
}

// Start runs an attempt in the background. It calls replaced if that succeeds.
func (a *Attempts) Start(attempt Attempt, replaced func(*Successor)) (client.Upgrade, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.checkLocked(); err != nil {
		return client.Upgrade{}, err
	}
	record := client.Upgrade{ID: newID(), State: client.UpgradeRunning, FromRelease: a.Release, Started: time.Now().UTC()}
	ctx, cancel := context.WithCancelCause(context.Background())
	a.last, a.cancel = record, cancel
	a.running.Go(func() { a.runAttempt(ctx, record, attempt, replaced) })
	return record, nil
}

func newID() string { return strings.ToLower(rand.Text()[:12]) }

func (a *Attempts) runAttempt(ctx context.Context, record client.Upgrade, attempt Attempt, replaced func(*Successor)) {
	supervisor := &a.Process.supervisor
	a.Logger.Info("upgrade started", "id", record.ID, "program", a.Process.program)
	supervisor.notifySystemd(formatStatus("upgrade " + record.ID + " running"))
	next, err := attempt(ctx, &record)
	if err != nil {
		record.State, record.Error, record.Ended = client.UpgradeFailed, err.Error(), time.Now().UTC()
		record.Lost, record.Kept, record.NotKept = record.Kept, 0, nil
		a.SetLast(record)
		a.Logger.Error("upgrade failed", "id", record.ID, "reason", err, "lost", record.Lost)
		a.reportFailure(record.ID, err)
		return
	}
	a.mu.Lock()
	a.last, a.closed = record, true
	a.mu.Unlock()
	ending := 0
	for _, group := range record.NotKept {
		ending += group.Sessions
	}
	supervisor.reportSuccessor(next, fmt.Sprintf("upgrade %s succeeded: release %s kept %d of %d connections",
		record.ID, next.Release, record.Kept, record.Kept+ending))
	replaced(next)
	a.Logger.Info("upgrade succeeded", "id", record.ID, "release", next.Release, "pid", next.PID, "kept", record.Kept,
		"not_kept", ending, "took", record.Ended.Sub(record.Started).Round(time.Millisecond))
}

func (a *Attempts) reportFailure(id string, err error) {
	a.Process.supervisor.notifySystemd(formatStatus(fmt.Sprintf("upgrade %s failed: %v", id, err)))
}

// ReportRefusal says why an upgrade was not started. The sender of a signal has no other way to learn it.
func (a *Attempts) ReportRefusal(err error) {
	a.Logger.Warn("upgrade refused", "reason", err)
	if a.Last().State != client.UpgradeRunning {
		a.reportFailure(newID(), err)
	}
}

// Last returns the latest attempt, or the zero value.
func (a *Attempts) Last() client.Upgrade {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.last
}

// SetLast replaces the record of the latest attempt.
func (a *Attempts) SetLast(record client.Upgrade) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last = record
}

// Close refuses further attempts, ends the context of a running one, and waits for its outcome.
func (a *Attempts) Close() {
	a.mu.Lock()
	a.closed = true
	if a.cancel != nil {
		a.cancel(ErrStopping)
	}
	a.mu.Unlock()
	a.running.Wait()
}

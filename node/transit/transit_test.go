package transit

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallsOvertakeEachOtherAndEndWithTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		old, next := newLink(near, false), newLink(far, true)
		Handle(old, "echo", func(_ context.Context, text string) (string, error) { return text, nil })
		Offer(old, "hang", func() None { time.Sleep(time.Hour); return None{} })
		old.start()
		next.start()
		defer next.close()
		hung := make(chan error)
		go func() { _, err := Fetch[None](next, "hang"); hung <- err }()
		synctest.Wait()
		if text, err := Call[string](t.Context(), next, "echo", "\xff"); text != "\xff" {
			t.Errorf("echo: %q, %v", text, err)
		}
		if _, err := Fetch[None](next, "newer"); err == nil || errors.Is(err, ErrGone) {
			t.Errorf("unknown call: %v", err)
		}
		if old.close(); !errors.Is(<-hung, ErrGone) {
			t.Error("the call did not end with ErrGone")
		}
	})
}

func TestFrozenOldProcessIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := &Transit{Logger: slog.New(slog.DiscardHandler)}
		next.Announce = func(ctx context.Context, _ time.Duration) { next.Answer(ctx, []byte("gw")) }
		_, far := net.Pipe()
		if err := next.Join(t.Context(), far); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*frozenLimit)
		defer cancel()
		if next.Follow(ctx); next.Await(ctx) != nil || !next.Excuses("gw") || next.Excuses("other") {
			t.Error("the hand-over has not ended, or its lease was not renewed")
		}
		if time.Sleep(leaseTime); next.Excuses("gw") {
			t.Error("the lease does not expire")
		}
	})
}

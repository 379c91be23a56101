package dial

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/cause"
)

// maxHeadStart is how long an address may stay silent before the next one is dialed as well (RFC 8305 §5).
const maxHeadStart = 250 * time.Millisecond

// headStart is shorter than maxHeadStart if the untried addresses would not get their turn in the time that is left.
func headStart(left time.Duration, untried int) time.Duration {
	return min(maxHeadStart, left/time.Duration(untried+2))
}

// First dials the addresses in order and returns the first connection that succeeds. The next dial begins when one
// fails or has used up its head start. [net.Dialer] would wait at least two seconds for each silent address of a
// family. The error is of type [cause.AddressErrors].
func (d Dialer) First(ctx context.Context, addrs []netip.AddrPort) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	winner, failed := make(chan net.Conn, 1), make(chan struct{}, len(addrs))
	errs := make(cause.AddressErrors, len(addrs))
	var dials sync.WaitGroup
	for i, to := range addrs {
		if i > 0 {
			wait := maxHeadStart
			if deadline, ok := ctx.Deadline(); ok {
				wait = headStart(time.Until(deadline), len(addrs)-i)
			}
			select {
			case <-failed:
			case <-time.After(wait):
			case <-ctx.Done():
			}
		}
		if errs[i] = (cause.AddressError{Address: to, Err: ctx.Err()}); errs[i].Err != nil {
			continue
		}
		dials.Go(func() {
			conn, err := d(ctx, "tcp", to.String())
			if errs[i].Err = err; err != nil {
				failed <- struct{}{}
				return
			}
			select {
			case winner <- conn:
				cancel()
			default:
				_ = conn.Close()
			}
		})
	}
	dials.Wait()
	if len(winner) == 0 {
		return nil, errs
	}
	return <-winner, nil
}

package dial

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// nameFresh is how long the answer for a name is used. After half of that time the next question starts a new
	// lookup in the background, so that nobody waits for a name in steady use.
	nameFresh = 10 * time.Second
	// nameStale is how long the last answer is used while lookups fail.
	nameStale = 5 * time.Minute
	// nameRetry is the pause after a lookup that failed.
	nameRetry = time.Second
	// lookupTimeout bounds one lookup. At most maxLookups run at the same time; more wait in order.
	lookupTimeout = 3 * time.Second
	maxLookups    = 16
	// maxAddresses is the number of addresses that are used of one name.
	maxAddresses = 64
	// demoteTime is how long an address that failed is tried after the others of its name.
	demoteTime = 30 * time.Second
)

// errResolverClosed is the answer while the gateway is closing.
var errResolverClosed = errors.New("resolver is closed")

// Resolver resolves the addresses of nodes, "host:port". Most of them are IP addresses. Names are looked up once at a
// time and remembered; they come from the tables, so there are no more of them than nodes. Which addresses may be
// dialed is decided elsewhere.
//
// It does not use singleflight, because that needs a goroutine for each waiting device. Here a waiting device is a
// callback, and after a reconnect storm there are thousands.
type Resolver struct {
	// Lookup asks the system. Tests replace it before the first use.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	now    func() time.Time
	ctx    context.Context // ends when close is called
	cancel context.CancelFunc
	work   sync.WaitGroup

	mu      sync.Mutex // guards everything below; never held while done or lookup is called
	names   map[string]*cachedName
	swept   time.Time     // when unused names were last dropped
	pending []*cachedName // wait for one of maxLookups
	workers int
	closed  bool
}

// cachedName is a name with its addresses.
type cachedName struct {
	host    string
	addrs   []netip.Addr // result of the last successful lookup; replaced, never changed
	at      time.Time    // when that was
	err     error        // error of the last lookup, nil when it succeeded
	failed  time.Time    // when that was
	used    time.Time
	next    uint32 // rotates the preferred addresses
	running bool   // a lookup is running or pending
	waiting []waitingDial

	preferred int                      // how many of the first addrs take turns at being dialed first
	demoted   map[netip.Addr]time.Time // when an address failed
}

// waitingDial is a caller of Resolve that waits for a lookup.
type waitingDial struct {
	port uint16
	done func(netip.AddrPort, error)
}

// newResolver returns a resolver that uses the system's.
func newResolver(now func() time.Time) *Resolver {
	r := &Resolver{now: now, names: map[string]*cachedName{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.Lookup = lookupDialable
	return r
}

// Resolve finds the address to dial first. It calls done exactly once: before it returns if the answer is known,
// otherwise later from another goroutine.
func (r *Resolver) Resolve(address string, done func(netip.AddrPort, error)) {
	if a, ok := Literal(address); ok {
		done(a, nil)
		return
	}
	host, port, err := splitName(address)
	if err != nil {
		done(netip.AddrPort{}, err)
		return
	}
	addr, known, err := r.answerOrEnqueue(host, port, done)
	if known {
		done(addr, err)
	}
}

// resolveBlocking is Resolve for a goroutine that may wait.
func (r *Resolver) resolveBlocking(ctx context.Context, address string) (netip.AddrPort, error) {
	type answer struct {
		to  netip.AddrPort
		err error
	}
	answers := make(chan answer, 1)
	r.Resolve(address, func(to netip.AddrPort, err error) { answers <- answer{to, err} })
	select {
	case a := <-answers:
		return a.to, a.err
	case <-ctx.Done():
		return netip.AddrPort{}, ctx.Err()
	}
}

// answerOrEnqueue answers from memory, or adds the caller to those that wait.
func (r *Resolver) answerOrEnqueue(host string, port uint16, done func(netip.AddrPort, error)) (addr netip.AddrPort, known bool, err error) {
	now := r.now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return netip.AddrPort{}, true, errResolverClosed
	}
	n := r.names[host]
	if n == nil {
		r.dropUnusedNames(now)
		n = &cachedName{host: strings.Clone(host)}
		r.names[n.host] = n
	}
	n.used = now
	age := now.Sub(n.at)
	resting := n.err != nil && now.Sub(n.failed) < nameRetry
	if !resting && age >= nameFresh/2 {
		r.startLookup(n)
	}
	switch {
	case len(n.addrs) > 0 && (age < nameFresh || n.err != nil && age < nameStale):
		n.next++
		return netip.AddrPortFrom(n.addrs[int(n.next)%n.preferred], port), true, nil
	case resting:
		return netip.AddrPort{}, true, n.err
	}
	n.waiting = append(n.waiting, waitingDial{port, done})
	return netip.AddrPort{}, false, nil
}

// startLookup starts a lookup of the name, unless there is one. The caller holds r.mu.
func (r *Resolver) startLookup(n *cachedName) {
	if n.running {
		return
	}
	n.running = true
	r.pending = append(r.pending, n)
	if r.workers < maxLookups {
		r.workers++
		r.work.Go(r.runLookups)
	}
}

// runLookups looks up pending names until there are none.
func (r *Resolver) runLookups() {
	for {
		r.mu.Lock()
		if len(r.pending) == 0 {
			r.workers--
			r.mu.Unlock()
			return
		}
		n := r.pending[0]
		r.pending[0] = nil
		r.pending = r.pending[1:]
		r.mu.Unlock()
		ctx, cancel := context.WithTimeout(r.ctx, lookupTimeout)
		addrs, err := r.Lookup(ctx, n.host)
		cancel()
		r.finishLookup(n, addrs, err)
	}
}

// finishLookup stores the result of a lookup and calls everybody who waits for it.
func (r *Resolver) finishLookup(n *cachedName, addrs []netip.Addr, err error) {
	if err == nil && len(addrs) == 0 {
		err = errors.New("name has no address")
	}
	now := r.now()
	r.mu.Lock()
	n.running = false
	if err != nil {
		n.err, n.failed = fmt.Errorf("resolve node: %w", err), now
	} else {
		n.at, n.err = now, nil
		n.sortAddresses(addrs, now)
	}
	known, stale, next := n.addrs[:n.preferred], now.Sub(n.at) >= nameStale, n.next
	waiting := n.waiting
	err, n.waiting = n.err, nil
	n.next += uint32(len(waiting))
	r.mu.Unlock()
	for _, w := range waiting {
		if err != nil && (len(known) == 0 || stale) {
			w.done(netip.AddrPort{}, err)
			continue
		}
		next++
		w.done(netip.AddrPortFrom(known[int(next)%len(known)], w.port), nil)
	}
}

// dropUnusedNames drops names that were not asked for lately. It looks once every nameStale. The caller holds r.mu.
func (r *Resolver) dropUnusedNames(now time.Time) {
	if now.Sub(r.swept) < nameStale {
		return
	}
	r.swept = now
	maps.DeleteFunc(r.names, func(_ string, n *cachedName) bool { return !n.running && now.Sub(n.used) >= nameStale })
}

// Close cancels the lookups, whose callers get an error, and returns when the last one has ended.
func (r *Resolver) Close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.cancel()
	r.work.Wait()
}

// Literal parses "ip:port". ok is false for a name.
func Literal(address string) (a netip.AddrPort, ok bool) {
	if address == "" || address[0] != '[' && (address[0] < '0' || address[0] > '9') {
		return a, false // parsing a name would allocate an error
	}
	a, err := netip.ParseAddrPort(address)
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()), err == nil
}

// splitName splits "name:port".
func splitName(address string) (host string, port uint16, err error) {
	i := strings.LastIndexByte(address, ':')
	if i <= 0 || strings.IndexByte(address[:i], ':') >= 0 {
		return "", 0, errors.New("resolve node: address is not host:port")
	}
	n, err := strconv.ParseUint(address[i+1:], 10, 16)
	if err != nil || n == 0 {
		return "", 0, errors.New("resolve node: address has no port")
	}
	return address[:i], uint16(n), nil
}

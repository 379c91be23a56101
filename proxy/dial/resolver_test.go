package dial

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedNames is a resolver over a script, to be used within a synctest bubble.
type scriptedNames struct {
	*Resolver
	t  *testing.T
	mu sync.Mutex
	// answer is what a lookup brings; it may wait.
	answer  func(ctx context.Context, host string) ([]netip.Addr, error)
	lookups int
	running int
	most    int
	asking  sync.Mutex // held until get has seen whether there is an answer at once
}

func newScriptedNames(t *testing.T, answer func(ctx context.Context, host string) ([]netip.Addr, error)) *scriptedNames {
	n := &scriptedNames{Resolver: newResolver(time.Now), t: t, answer: answer}
	n.Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
		n.asking.Lock()
		n.mu.Lock()
		n.lookups++
		n.running++
		n.most = max(n.most, n.running)
		f := n.answer
		n.mu.Unlock()
		n.asking.Unlock()
		defer func() {
			n.mu.Lock()
			n.running--
			n.mu.Unlock()
		}()
		return f(ctx, host)
	}
	t.Cleanup(n.Close)
	return n
}

func (n *scriptedNames) set(answer func(ctx context.Context, host string) ([]netip.Addr, error)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.answer = answer
}

// get resolves and waits; now tells whether the answer was there at once.
func (n *scriptedNames) get(address string) (answer string, now bool) {
	done := make(chan string, 1)
	n.asking.Lock()
	n.Resolve(address, func(a netip.AddrPort, err error) {
		if err != nil {
			done <- "error: " + err.Error()
			return
		}
		done <- a.String()
	})
	select {
	case answer = <-done:
		n.asking.Unlock()
		return answer, true
	default:
	}
	n.asking.Unlock()
	return <-done, false
}

func (n *scriptedNames) want(address, answer string, now bool) {
	n.t.Helper()
	if got, at := n.get(address); got != answer || at != now {
		n.t.Errorf("%s is %q (at once: %v), want %q (%v)", address, got, at, answer, now)
	}
}

func (n *scriptedNames) count() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lookups
}

func addrs(list ...string) func(context.Context, string) ([]netip.Addr, error) {
	var as []netip.Addr
	for _, s := range list {
		as = append(as, netip.MustParseAddr(s))
	}
	return func(context.Context, string) ([]netip.Addr, error) { return slices.Clone(as), nil }
}

func fails(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }

// hangs is a resolver that does not answer.
func hangs(ctx context.Context, _ string) ([]netip.Addr, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestResolveLiterals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, fails)
		n.want("10.0.0.1:1883", "10.0.0.1:1883", true)
		n.want("[2001:db8::1]:8883", "[2001:db8::1]:8883", true)
		n.want("[::ffff:10.0.0.1]:1883", "10.0.0.1:1883", true)
		for _, bad := range []string{"", "host", ":1883", "host:", "host:0", "host:65536", "host:x", "::1:1883", "10.0.0.1", "[::1]"} {
			if got, at := n.get(bad); !at || len(got) < 6 || got[:6] != "error:" {
				t.Errorf("%q is %q", bad, got)
			}
		}
		if n.count() != 0 {
			t.Error("something of that was looked up")
		}
	})
}

func TestResolveLiteralDoesNotAllocate(t *testing.T) {
	r := newResolver(time.Now)
	defer r.Close()
	done := func(netip.AddrPort, error) {}
	if n := testing.AllocsPerRun(100, func() { r.Resolve("10.20.30.40:1883", done) }); n > 0 {
		t.Errorf("a literal costs %v allocations", n)
	}
	r.Lookup = addrs("10.0.0.1")
	waiting := make(chan struct{})
	r.Resolve("node-1.example:1883", func(netip.AddrPort, error) { close(waiting) })
	<-waiting
	if n := testing.AllocsPerRun(100, func() { r.Resolve("node-1.example:1883", done) }); n > 0 {
		t.Errorf("a known name costs %v allocations", n)
	}
}

func TestResolveName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, addrs("10.0.0.1", "::ffff:10.0.0.2", "2001:db8::1"))
		n.want("node:1883", "10.0.0.2:1883", false)
		n.want("node:1884", "10.0.0.1:1884", true) // in turn, within the preferred family
		n.want("node:1884", "10.0.0.2:1884", true)
		if n.count() != 1 {
			t.Errorf("%d lookups", n.count())
		}
		n.set(addrs("10.0.0.9"))
		time.Sleep(nameFresh / 2)
		n.want("node:1883", "10.0.0.1:1883", true) // still good, and looked up behind
		synctest.Wait()
		n.want("node:1883", "10.0.0.9:1883", true)
		n.set(addrs("10.0.0.8"))
		time.Sleep(nameFresh)
		n.want("node:1883", "10.0.0.8:1883", false) // nobody asked in between: too old to be used
		n.want("3com:1", "10.0.0.8:1", false)       // a name may begin with a digit
	})
}

func TestDemotedAddressComesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, addrs("::1", "127.0.0.1"))
		n.want("node:1", "[::1]:1", false)
		n.Demote("node:1", netip.MustParseAddrPort("[::1]:1"))
		n.want("node:1", "127.0.0.1:1", true)
		time.Sleep(nameFresh)
		n.want("node:1", "127.0.0.1:1", false) // a new lookup does not forget it
		time.Sleep(demoteTime)
		n.want("node:1", "[::1]:1", false)
		n.Demote("node:1", netip.MustParseAddrPort("[::1]:1"))
		n.Demote("node:1", netip.MustParseAddrPort("127.0.0.1:1"))
		n.want("node:1", "127.0.0.1:1", true) // all have failed: one is still dialed
	})
}

func TestResolverFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, fails)
		const none = "error: resolve node: no such host"
		n.want("node:1883", none, false)
		n.want("node:1883", none, true) // not asked again at once
		if n.count() != 1 {
			t.Errorf("%d lookups of a name that does not exist", n.count())
		}
		time.Sleep(nameRetry)
		n.set(addrs("10.0.0.1"))
		n.want("node:1883", "10.0.0.1:1883", false)
		n.set(func(context.Context, string) ([]netip.Addr, error) { return nil, nil })
		time.Sleep(nameFresh)
		n.want("node:1883", "10.0.0.1:1883", false) // the answer of before, once the resolver has failed
		before := n.count()
		for range 10 {
			n.want("node:1883", "10.0.0.1:1883", true)
		}
		if n.count() != before {
			t.Error("a resolver that fails is asked all the time")
		}
		n.set(hangs)
		time.Sleep(nameRetry)
		n.want("node:1883", "10.0.0.1:1883", true) // nobody waits for a resolver that is known to fail
		time.Sleep(nameStale - nameFresh)
		n.set(fails)
		n.want("node:1883", none, false) // too old
	})
}

func TestResolverHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, hangs)
		begin := time.Now()
		n.want("node:1883", "error: resolve node: context deadline exceeded", false)
		if took := time.Since(begin); took != lookupTimeout {
			t.Errorf("given up after %s", took)
		}
	})
}

func TestOneLookupForAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		n := newScriptedNames(t, func(ctx context.Context, host string) ([]netip.Addr, error) {
			<-release
			return addrs("10.0.0.1")(ctx, host)
		})
		answers := make(chan error, 1000)
		for range 100 {
			n.Resolve("node:1883", func(_ netip.AddrPort, err error) { answers <- err })
		}
		for i := range 900 {
			n.Resolve(fmt.Sprintf("node-%d:1883", i), func(_ netip.AddrPort, err error) { answers <- err })
		}
		synctest.Wait()
		if n.count() != maxLookups || len(answers) != 0 {
			t.Errorf("%d lookups under way, want %d", n.count(), maxLookups)
		}
		close(release)
		for range 1000 {
			if err := <-answers; err != nil {
				t.Error(err)
			}
		}
		if n.count() != 901 || n.most != maxLookups {
			t.Errorf("%d lookups for 901 names, %d at once", n.count(), n.most)
		}
		time.Sleep(nameStale)
		n.want("new:1883", "10.0.0.1:1883", false)
		if len(n.names) != 1 {
			t.Errorf("%d names are kept that nobody asks for", len(n.names)-1)
		}
	})
}

func TestResolverCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newScriptedNames(t, hangs)
		answers := make(chan error, 50)
		for i := range 50 {
			n.Resolve(fmt.Sprintf("node-%d:1883", i), func(_ netip.AddrPort, err error) { answers <- err })
		}
		begin := time.Now()
		n.Close()
		for range 50 {
			if err := <-answers; err == nil {
				t.Error("answered by a closed resolver")
			}
		}
		if time.Since(begin) > 0 {
			t.Error("close waited for a lookup")
		}
		n.want("node:1883", "error: "+errResolverClosed.Error(), true)
		n.Close()
	})
}

func BenchmarkResolve(b *testing.B) {
	r := newResolver(time.Now)
	defer r.Close()
	done := func(netip.AddrPort, error) {}
	b.Run("literal", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			r.Resolve("10.20.30.40:1883", done)
		}
	})
	r.Lookup = addrs("10.0.0.1")
	known := make(chan struct{})
	r.Resolve("node-1.example:1883", func(netip.AddrPort, error) { close(known) })
	<-known
	b.Run("name", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			r.Resolve("node-1.example:1883", done)
		}
	})
}

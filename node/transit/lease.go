package transit

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// LeaseCall is the name under which other gateways reach [Leases.Answer]. The request is the caller's id.
const LeaseCall = "upgrade-lease"

const (
	// leaseTime outlasts lost renewals, and the reconnects after a hand-over. It is also how long the crash of a
	// whole gateway can go unnoticed.
	leaseTime  = 8 * time.Second
	renewPause = time.Second
)

// Leases knows which gateways are handing over. The zero value is ready.
type Leases struct {
	mu      sync.Mutex // guards renewed; no other lock is taken under it
	renewed map[fsm.GatewayID]time.Time
}

// Answer renews the lease of a gateway, which may be this one.
func (ls *Leases) Answer(_ context.Context, id []byte) ([]byte, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.renewed == nil {
		ls.renewed = map[fsm.GatewayID]time.Time{}
	}
	maps.DeleteFunc(ls.renewed, func(_ fsm.GatewayID, at time.Time) bool { return time.Since(at) > leaseTime })
	ls.renewed[fsm.GatewayID(id)] = time.Now()
	return nil, nil
}

// Excuses reports whether a gateway is handing over, or has just done so. It has its sessions even if it is silent.
func (ls *Leases) Excuses(id fsm.GatewayID) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return time.Since(ls.renewed[id]) < leaseTime
}

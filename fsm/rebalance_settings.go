package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// RebalanceSettings describe the load balancer and the devices to each [Rebalance]. A number that is 0 stands for its
// default; see [RebalanceSettings.WithDefaults].
type RebalanceSettings struct {
	Auto        bool `cbor:"1,keyasint,omitempty"` // the leader starts a rebalance when the gateways are uneven
	AcrossZones bool `cbor:"2,keyasint,omitempty"` // a device may reconnect in any zone
	// MaxKeepAlive spares devices with a longer keep alive, in seconds, because they may be asleep.
	MaxKeepAlive uint16 `cbor:"3,keyasint,omitempty"`
	// WarmUp is how many seconds the load balancer takes to give a new gateway its full weight.
	WarmUp uint16 `cbor:"4,keyasint,omitempty"`
	// MaxReturns stops a rebalance if more than this percentage of the devices return to gateways that have enough.
	MaxReturns uint8    `cbor:"5,keyasint,omitempty"`
	Exclude    []string `cbor:"6,keyasint,omitempty"` // names of gateways that are not behind the load balancer
}

// WithDefaults returns the settings that are in force.
func (s RebalanceSettings) WithDefaults() RebalanceSettings {
	s.MaxKeepAlive, s.WarmUp, s.MaxReturns = cmp.Or(s.MaxKeepAlive, 600), cmp.Or(s.WarmUp, 60), cmp.Or(s.MaxReturns, 50)
	return s
}

// IsZero reports whether nothing is set.
func (s RebalanceSettings) IsZero() bool {
	return !s.Auto && !s.AcrossZones && s.MaxKeepAlive == 0 && s.WarmUp == 0 && s.MaxReturns == 0 && len(s.Exclude) == 0
}

// RebalanceChange changes RebalanceSettings. Nil fields stay.
type RebalanceChange struct {
	Auto         *bool    `cbor:"1,keyasint,omitempty"`
	AcrossZones  *bool    `cbor:"2,keyasint,omitempty"`
	MaxKeepAlive *uint16  `cbor:"3,keyasint,omitempty"`
	WarmUp       *uint16  `cbor:"4,keyasint,omitempty"`
	MaxReturns   *uint8   `cbor:"5,keyasint,omitempty"`
	SetExclude   bool     `cbor:"6,keyasint,omitempty"` // Exclude replaces the list, also if it is empty
	Exclude      []string `cbor:"7,keyasint,omitempty"`
}

func (c *RebalanceChange) validate() error {
	const maxExcluded = 100
	isBadName := func(name string) bool { return !validText(name, MaxNameBytes) }
	switch {
	case c == nil:
	case c.MaxReturns != nil && *c.MaxReturns > 99:
		return invalid("rebalance.max_returns_percent", "must be 1 to 99, or 0 for the default")
	case len(c.Exclude) > maxExcluded || slices.ContainsFunc(c.Exclude, isBadName):
		return invalid("rebalance.exclude", "must be at most %d names of 1 to %d bytes", maxExcluded, MaxNameBytes)
	}
	return nil
}

func (s *RebalanceSettings) applyChange(c *RebalanceChange) {
	if c == nil {
		return
	}
	s.Auto = *cmp.Or(c.Auto, &s.Auto)
	s.AcrossZones = *cmp.Or(c.AcrossZones, &s.AcrossZones)
	s.MaxKeepAlive = *cmp.Or(c.MaxKeepAlive, &s.MaxKeepAlive)
	s.WarmUp = *cmp.Or(c.WarmUp, &s.WarmUp)
	s.MaxReturns = *cmp.Or(c.MaxReturns, &s.MaxReturns)
	if c.SetExclude {
		s.Exclude = c.Exclude
	}
}

func (d *differ) compareRebalance(old, now *RebalanceSettings) {
	d.add("rebalance.auto", boolText(old.Auto), boolText(now.Auto))
	d.add("rebalance.across_zones", boolText(old.AcrossZones), boolText(now.AcrossZones))
	d.add("rebalance.max_keep_alive_seconds", numberText(old.MaxKeepAlive), numberText(now.MaxKeepAlive))
	d.add("rebalance.warm_up_seconds", numberText(old.WarmUp), numberText(now.WarmUp))
	d.add("rebalance.max_returns_percent", numberText(old.MaxReturns), numberText(now.MaxReturns))
	d.add("rebalance.exclude", strings.Join(old.Exclude, " "), strings.Join(now.Exclude, " "))
}

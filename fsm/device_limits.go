package fsm

import (
	"cmp"
	"slices"
)

// DeviceLimits bound what each single device of a cluster or rule may send. A rate of 0 is no limit.
type DeviceLimits struct {
	ConnectsPerMinute uint32 `cbor:"1,keyasint,omitempty"` // that a broker accepts, at each gateway
	MessagesPerSecond uint32 `cbor:"2,keyasint,omitempty"`
	BytesPerSecond    uint32 `cbor:"3,keyasint,omitempty"`
	// BurstSeconds is how many seconds of each rate a quiet device may spend at once; 0: DefaultBurstSeconds.
	BurstSeconds uint32 `cbor:"4,keyasint,omitempty"`
	Mode         string `cbor:"5,keyasint,omitempty"` // empty: LimitSlow
}

// What happens to a device above its limits.
const (
	LimitSlow   = "slow"   // it has to wait
	LimitReport = "report" // it is only listed
	LimitOff    = "off"    // nothing; on a rule, this exempts devices from the limits of their cluster
)

// Defaults and bounds of DeviceLimits.
const (
	DefaultBurstSeconds = 120
	MaxBurstSeconds     = 3600
	MaxBytesPerSecond   = 1 << 30
)

// Active reports whether devices have to be measured.
func (l DeviceLimits) Active() bool {
	return l.Mode != LimitOff && l.ConnectsPerMinute|l.MessagesPerSecond|l.BytesPerSecond != 0
}

// Over returns the limits of a rule, with those of the cluster in each field that the rule leaves out.
func (l DeviceLimits) Over(cluster DeviceLimits) DeviceLimits {
	return DeviceLimits{
		ConnectsPerMinute: cmp.Or(l.ConnectsPerMinute, cluster.ConnectsPerMinute),
		MessagesPerSecond: cmp.Or(l.MessagesPerSecond, cluster.MessagesPerSecond),
		BytesPerSecond:    cmp.Or(l.BytesPerSecond, cluster.BytesPerSecond),
		BurstSeconds:      cmp.Or(l.BurstSeconds, cluster.BurstSeconds),
		Mode:              cmp.Or(l.Mode, cluster.Mode),
	}
}

// validate checks the limits. prefix is what the names of their fields begin with in errors.
func (l DeviceLimits) validate(prefix string) error {
	switch prefix += "device_limits."; {
	case l.ConnectsPerMinute > MaxRate:
		return invalid(prefix+"connects_per_minute", "must be 0 to %d", MaxRate)
	case l.MessagesPerSecond > MaxRate:
		return invalid(prefix+"messages_per_second", "must be 0 to %d", MaxRate)
	case l.BytesPerSecond > MaxBytesPerSecond:
		return invalid(prefix+"bytes_per_second", "must be 0 to %d", MaxBytesPerSecond)
	case l.BurstSeconds > MaxBurstSeconds:
		return invalid(prefix+"burst_seconds", "must be 0 to %d", MaxBurstSeconds)
	case !slices.Contains([]string{"", LimitSlow, LimitReport, LimitOff}, l.Mode):
		return invalid(prefix+"mode", "must be %q, %q or %q", LimitSlow, LimitReport, LimitOff)
	}
	return nil
}

func (d *differ) compareLimits(old, now DeviceLimits) {
	d.add("device_limits.connects_per_minute", numberText(old.ConnectsPerMinute), numberText(now.ConnectsPerMinute))
	d.add("device_limits.messages_per_second", numberText(old.MessagesPerSecond), numberText(now.MessagesPerSecond))
	d.add("device_limits.bytes_per_second", numberText(old.BytesPerSecond), numberText(now.BytesPerSecond))
	d.add("device_limits.burst_seconds", numberText(old.BurstSeconds), numberText(now.BurstSeconds))
	d.add("device_limits.mode", old.Mode, now.Mode)
}

func findRuleFeatures(rules ...Rule) Features {
	if slices.ContainsFunc(rules, func(r Rule) bool { return r.DeviceLimits != DeviceLimits{} }) {
		return Level7
	}
	return FeaturesSecond
}

//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/turnout-mqtt/turnout/test/chaos/schedule"
)

// need is something that a machine may not have.
type need string

const (
	needIPTables need = "iptables"
	needLoss     need = "iptables with the statistic match"
	needTBF      need = "tc with tbf"
	needRedirect need = "iptables with REDIRECT, REJECT and mark"
	needNetem    need = "tc with netem" // Delay does without
	needFUSE     need = "FUSE"
)

// needs of the kinds of faults that need more than a docker engine.
var needs = map[schedule.Kind]need{
	schedule.SplitHalves: needIPTables, schedule.LeaderDeaf: needIPTables, schedule.LeaderMute: needIPTables, schedule.Lossy: needLoss,
	schedule.SlowLink: needTBF, schedule.Latency: needRedirect, schedule.SlowSync: needFUSE, schedule.HungSync: needFUSE,
	schedule.LongSplit: needIPTables, schedule.Restore: needIPTables, schedule.UpgradeSplit: needIPTables,
}

// LeftOut says why a kind of fault is not possible here; "" when it is.
func (s *Stand) LeftOut(k schedule.Kind) string {
	n, ok := needs[k]
	if !ok || s.missing[n] == "" {
		return ""
	}
	return fmt.Sprintf("no %s: %s", n, s.missing[n])
}

// Without says what this machine does not have at all, or what the stand does not use, and what stands in for it.
func (s *Stand) Without() map[string]string {
	out := map[string]string{"IPv6": "the network of the stand has IPv4 addresses only"}
	if why := s.missing[needNetem]; why != "" {
		out["netem"] = why + "; latency goes through a proxy between the gateways, slow-link uses tbf"
	}
	return out
}

// look finds out what this machine has. The probe is a container that runs.
func (s *Stand) look(ctx context.Context, probe *container) {
	s.missing = map[need]string{}
	try := func(n need, check func() error) {
		if err := check(); err != nil {
			s.missing[n] = strings.ReplaceAll(err.Error(), "\n", "; ")
		}
	}
	try(needIPTables, func() error { return probe.inside(ctx, "iptables", "--wait", "--new-chain", chain) })
	try(needLoss, func() error {
		return probe.inside(ctx, "iptables", "--wait", "--append", chain, "--match", "statistic", "--mode", "random", "--probability", "0.5", "--jump", "DROP")
	})
	try(needTBF, func() error { return probe.qdisc(ctx, "add", crawl...) })
	try(needNetem, func() error { return probe.qdisc(ctx, "replace", "netem", "delay", "1ms") })
	if s.missing[needNetem] != "" {
		try(needRedirect, func() error {
			return errors.Join(
				probe.inside(ctx, append([]string{"iptables", "--wait"}, redirection("--append")...)...),
				probe.inside(ctx, append([]string{"iptables", "--wait"}, refusal("--append")...)...))
		})
	}
	try(needFUSE, func() error {
		v, err := newVolume(Stubborn, filepath.Join(s.dir, "data"), "probe", s.options.Host)
		if err != nil {
			return err
		}
		return v.close()
	})
}

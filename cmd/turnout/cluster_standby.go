package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// standbyFlags name the cluster that takes the devices while no node of this one answers.
type standbyFlags struct {
	cluster       string
	after, back   time.Duration
	withoutQuorum bool
}

func (k *standbyFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&k.cluster, "standby", "", "`NAME` of the cluster that takes the devices while no node of this one answers; none ends that")
	f.DurationVar(&k.after, "standby-after", 5*time.Minute, "how long no node may have answered before the standby is used")
	f.DurationVar(&k.back, "standby-return", 5*time.Minute, "how long the cluster must have answered again before its devices return")
	f.BoolVar(&k.withoutQuorum, "standby-without-quorum", false,
		"gateways without a leader switch by themselves; in a partition, both clusters may then serve devices")
}

// layOver writes the flags that were given into a spec.
func (k *standbyFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) error {
	if changed("standby") {
		spec.Standby = k.cluster
		if k.cluster == "none" || k.cluster == "" {
			spec.Standby, spec.StandbyAfterSeconds, spec.StandbyReturnSeconds = "", 0, 0
			spec.StandbyWithoutQuorum = false
		}
	}
	if changed("standby-without-quorum") {
		if k.withoutQuorum && spec.Standby == "" {
			return usageError("--standby-without-quorum needs --standby")
		}
		spec.StandbyWithoutQuorum = k.withoutQuorum
	}
	for _, t := range []struct {
		flag  string
		value time.Duration
		to    *uint32
	}{{"standby-after", k.after, &spec.StandbyAfterSeconds}, {"standby-return", k.back, &spec.StandbyReturnSeconds}} {
		if !changed(t.flag) {
			continue
		}
		if t.value < 10*time.Second || t.value > 24*time.Hour || t.value%time.Second != 0 {
			return usageError("--" + t.flag + " must be 10s to 24h, in whole seconds")
		}
		*t.to = uint32(t.value / time.Second)
	}
	return nil
}

// standbyFields shows the standby, if there is one.
func standbyFields(c client.Cluster) (fields []field) {
	if c.Spec.Standby == "" {
		return nil
	}
	text := c.Spec.Standby
	if c.Spec.StandbyWithoutQuorum {
		text += ", also without a quorum"
	}
	if c.OnStandby {
		text += ", in use: no node of this cluster answered"
	}
	seconds := func(n uint32) string {
		if n == 0 {
			n = 300
		}
		return (time.Duration(n) * time.Second).String()
	}
	return []field{{"standby", text}, {"standby after", seconds(c.Spec.StandbyAfterSeconds)}, {"standby return", seconds(c.Spec.StandbyReturnSeconds)}}
}

package peer

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
)

// Alarm is a condition that somebody should look at; what it stops, if anything, goes on stopped until it clears.
type Alarm struct {
	Name string // a fixed word, also the metric's label
	Text string // for people
}

// The alarms of this package. Each needs a remedy in remedies.go.
const (
	alarmDiskSlow = "disk_slow" // a write to the log takes long
	alarmDiskHung = "disk_hung" // a write to the log does not end: the peer port is cut off
	alarmDiskFull = "disk_full" // writes are parked until there is space
	alarmDiskFail = "disk_failed"
	alarmSnapshot = "snapshot_damaged"
	alarmLoop     = "snapshot_loop" // snapshots are installed again and again without getting anywhere
	alarmTransfer = "leadership_stuck"
	alarmStill    = "replication_stuck" // the leader found a follower that answers and applies nothing
	alarmClock    = "clock_skew"
	alarmExpiry   = "certificate_expiry"
	alarmReload   = "certificate_reload" // the files of peer.tls cannot be read; what was read before stays
	alarmConflict = "gossip_conflict"
	alarmDetached = "detached" // this gateway is a clone, or has founded a second cluster
	alarmKey      = "gossip_key"
	alarmDiffer   = "tables_differ" // the leader found tables that are not like its own
	alarmLeader   = "no_leader"     // longer than an election takes: devices are served, nothing is written
	alarmVoter    = "voter_lost"    // a voter is gone and nobody can take its place
	alarmBackup   = "backup_failed"
	alarmRestore  = "restore_unconfirmed" // a restore was begun, and it is not known whether the cluster took it
)

// The alarms of the other parts, for [Peer.SetAlarm].
const (
	AlarmFiles        = "file_reload"            // changed files cannot be read; what was read before stays
	AlarmCertificates = "tls_certificate_expiry" // a certificate or authority of a listener, the admin API or a broker cluster ends soon
	AlarmRevocations  = "revocation_list"        // a revocation list is overdue
	AlarmMissingValue = "missing_value"          // a key that protects access or locates data has no value
	AlarmPorts        = "source_ports"           // connections to a broker node take nearly all source ports
	AlarmMemory       = "memory_budget"          // clients were refused because a pool of the memory budget was full
	AlarmWebhook      = "webhook"                // events were dropped, or the receiver does not take them
	AlarmMove         = "move"                   // a move of devices has stopped itself
	AlarmStandby      = "standby"                // the standby of a cluster has its devices; only the leader says so
	AlarmLocalStandby = "standby_without_quorum" // this gateway has switched a standby by itself
	AlarmRegistry     = "registry"               // the registry of the policy ask does not say where devices belong

	AlarmApplicationLeg   = "application_leg"    // an application on this gateway misses a cluster or a node
	AlarmApplicationOrder = "application_order"  // it may have got the messages of a device in another order
	AlarmRemovedNode      = "removed_node"       // devices of this gateway are connected to a node that the tables no longer have
	AlarmClientIDConflict = "client_id_conflict" // two devices take one session from each other again and again

	AlarmApplicationRefused = "application_refused" // this gateway has refused a message or filter of an application
	AlarmApplicationDropped = "application_dropped" // it has taken a message to or from an application, and dropped it

	AlarmShareMember  = "shared_topic_member"  // messages of a shared topic do not cross at one of its brokers
	AlarmShareLoss    = "shared_topic_loss"    // a shared topic has lately lost messages
	AlarmShareStopped = "shared_topic_stopped" // a gateway has stopped a shared topic because of a loop

	// Only the leader raises these.
	AlarmApplicationAway  = "application_away"  // a cluster lacks the subscriptions of an absent application
	AlarmApplicationReach = "application_reach" // devices went to a cluster that an application does not list
	AlarmCapacity         = "cluster_capacity"  // a cluster is nearly full, or would overfill its standby
	AlarmRebalance        = "rebalance"         // the gateways stay uneven in spite of the standing setting
	AlarmClusterDown      = "cluster_down"      // no gateway can use any node of a cluster
	AlarmClusterRefusing  = "cluster_refusing"  // a cluster refuses most of its known devices
	AlarmSubscriptionSets = "subscription_sets" // the table of subscription sets takes no new filters
	AlarmSessionsLost     = "sessions_lost"     // a cluster lost most of its sessions without an order
)

// FollowsLeader reports whether only the leader raises the alarm. It clears it when it steps down, even if the cause
// remains.
func (a Alarm) FollowsLeader() bool {
	switch a.Name {
	case alarmStill, alarmDiffer, alarmVoter, alarmBackup, AlarmMove, AlarmStandby, AlarmApplicationAway,
		AlarmCapacity, AlarmRebalance,
		AlarmApplicationReach, AlarmClusterDown, AlarmClusterRefusing, AlarmSubscriptionSets, AlarmSessionsLost:
		return true
	}
	return false
}

// SetAlarm puts an alarm of another part on, or changes its text; an empty text takes it off.
func (p *Peer) SetAlarm(name, text string) { p.alarms.set(name, text) }

// alarms are the ones that are on. They are logged when they go on and off.
type alarms struct {
	logger *slog.Logger

	mu sync.Mutex
	on map[string]string
}

// set puts an alarm on, or changes its text; an empty text takes it off.
func (a *alarms) set(name, text string) {
	a.mu.Lock()
	was, on := a.on[name]
	if text == "" {
		delete(a.on, name)
	} else {
		if a.on == nil {
			a.on = map[string]string{}
		}
		a.on[name] = text
	}
	a.mu.Unlock()
	switch {
	case text != "" && !on:
		a.logger.Error("alarm", "alarm", name, "reason", text, "remedy", remedies[name])
	case text == "" && on:
		a.logger.Info("alarm cleared", "alarm", name, "reason", was)
	}
}

// list returns the alarms that are on, by name.
func (a *alarms) list() []Alarm {
	a.mu.Lock()
	defer a.mu.Unlock()
	var out []Alarm
	for _, name := range slices.Sorted(maps.Keys(a.on)) {
		out = append(out, Alarm{Name: name, Text: a.on[name]})
	}
	return out
}

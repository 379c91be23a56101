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
	// A write took more than 5 s; the gateway is not ready.
	alarmDiskSlow = "disk_slow"
	// A write has not returned for 20 s. The gateway refuses writes, and the others continue without it.
	alarmDiskHung = "disk_hung"
	// Less than 10 % (at most 8 GiB) is free. Below 5 % (at most 4 GiB) a leader steps down and refuses writes. With
	// nothing free, writes wait. The gateway frees its reserve `raft/ballast` automatically.
	alarmDiskFull = "disk_full"
	// Reads, writes or snapshots fail.
	alarmDiskFail = "disk_failed"
	// The gateway moved its newest snapshot to `raft/damaged` and used the previous one.
	alarmSnapshot = "snapshot_damaged"
	// The leader keeps sending the same snapshot.
	alarmLoop = "snapshot_loop"
	// A leadership transfer hangs; the leader restarts Raft automatically.
	alarmTransfer = "leadership_stuck"
	// A gateway answers the leader but applies nothing.
	alarmStill = "replication_stuck"
	// The clock of this gateway differs from that of another.
	//
	// Gateways compare their clocks every 30 s. Raft, routes and tables do not depend on the clock, but certificates
	// do. A gateway with a wrong clock keeps its connections and its role; if they break, it is cut off and serves
	// devices from its tables until its clock is right.
	alarmClock = "clock_skew"
	// The peer certificate of this gateway or its CA expires soon, and needs [renewal](docs/tasks/security.md#renewal).
	//
	// It is also on before a certificate becomes valid. Connections between gateways survive the expiry, but new ones
	// are refused, so a restarted gateway is isolated. It still serves devices from its tables.
	alarmExpiry = "certificate_expiry"
	// The files of `peer.tls` cannot be read. The previous certificate stays in use.
	alarmReload = "certificate_reload"
	// Two gateways claim the same identity in gossip.
	//
	// The gateway that was there first stays a member as long as it answers. Stop the other one and move its data
	// directory aside; it then joins as a new gateway.
	alarmConflict = "gossip_conflict"
	// The gateway is a clone, or may have founded a second installation: [detached gateways](docs/tasks/gateways.md#detached-gateways).
	//
	// There are three signs: members of another installation dial this gateway within ten minutes of its founding;
	// `backup.dir` holds backups, or `data_dir` holds files of an earlier installation; or the leader says that another
	// gateway runs with its id. The file `separate-cluster` in `data_dir` overrules the first two within seconds.
	// Anybody who reaches the peer port can dial it, so an installation older than ten minutes only raises the alarm,
	// and a gateway with device records serves again ten minutes after the last dial.
	alarmDetached = "detached"
	// Gossip arrives that none of this gateway's [keys](docs/tasks/security.md) decrypts.
	//
	// A gateway with an old key file is still a member and serves devices, but is missing in gossip.
	alarmKey = "gossip_key"
	// A gateway's tables differ from the leader's.
	alarmDiffer = "tables_differ"
	// The gateway has known no leader for longer than an election takes. It serves devices, but nothing can be written.
	alarmLeader = "no_leader"
	// A voter is gone and no gateway can replace it.
	alarmVoter = "voter_lost"
	// A [scheduled backup](docs/tasks/backup.md#scheduled-backups) failed.
	//
	// The leader retries after 5 minutes, or at the next regular time if only the deletion of old backups failed.
	alarmBackup = "backup_failed"
	// A [restore](docs/tasks/backup.md#restore) has begun, and it is not known whether the gateways took it.
	alarmRestore = "restore_unconfirmed"
)

// The alarms of the other parts, for [Peer.SetAlarm].
const (
	// A changed file cannot be read. Its previous content stays in use.
	//
	// The log names the file once, and the gateway retries until it is correct. A PEM file is broken if any of its
	// blocks is damaged or cut short.
	AlarmFiles = "file_reload"
	// A certificate or CA of a listener, the admin API or a cluster expires within 14 days.
	AlarmCertificates = "tls_certificate_expiry"
	// A revocation list for [device certificates](docs/tasks/device-tls.md#device-certificates) is overdue.
	AlarmRevocations = "revocation_list"
	// A configuration key that protects access or locates data is null, blank, `[]` or `{}`, or `--config` or
	// `TURNOUT_CONFIG` is empty. `turnout config check` warns of it, and the gateway logs it and starts. A saved output
	// of `turnout config show` that lists every key may keep its empty defaults, except for `client_ca_file`.
	AlarmMissingValue = "missing_value"
	// 80 % of the source ports towards a node are in use, or a connection found none in the last minute.
	AlarmPorts = "source_ports"
	// The memory budget has refused a client in the last one or two minutes.
	//
	// The pool `connects` holds unfinished TLS handshakes, WebSocket upgrades and CONNECTs, and bytes behind a CONNECT.
	// When it is full, the gateway closes larger connections, then those stalled for 2 s, then the newest; a plain
	// CONNECT of up to 2 KiB always passes.
	//
	// The pool `applications` holds 128 KiB per application, 48 KiB per broker connection, filters and remembered
	// topics. When it is full, the gateway refuses new applications and disconnects one that grows.
	//
	// The pool `messages` holds the waiting messages of applications. When it is full, applications with a backlog of
	// 32 KiB or more wait. The gateway disconnects the largest ones that stall for 2 s, and any that waits for 30 s.
	//
	// The pool `uploads` holds workbooks, device lists and large API requests. When it is full, the API answers 503
	// with `Retry-After`, or 413 if the request alone is too large.
	AlarmMemory = "memory_budget"
	// The receiver of the [webhook](docs/tasks/webhook.md) takes no events, or some were dropped.
	AlarmWebhook = "webhook"
	// A move of devices has stopped itself.
	AlarmMove = "move"
	// No node of a cluster answered, so its [standby](docs/tasks/failover.md) has the devices.
	AlarmStandby = "standby"
	// This gateway has switched a standby by itself.
	AlarmLocalStandby = "standby_without_quorum"
	// The [registry](docs/tasks/registry.md) does not say where unknown devices belong.
	AlarmRegistry = "registry"

	// An application on this gateway misses a broker.
	//
	// The application's gateway raises it after 5 s.
	AlarmApplicationLeg = "application_leg"
	// An application got a device's queued messages from two brokers.
	//
	// It names an application that got one device's messages from two brokers in its first minute of catching up.
	AlarmApplicationOrder = "application_order"
	// Devices of this gateway are connected to a node or cluster that the tables no longer have.
	AlarmRemovedNode = "removed_node"
	// Two devices fight over one client ID.
	AlarmClientIDConflict = "client_id_conflict"

	// This gateway refused a message or filter of an application in the last 10 minutes.
	AlarmApplicationRefused = "application_refused"
	// This gateway took a message to or from an application in the last 10 minutes, and could not deliver it.
	AlarmApplicationDropped = "application_dropped"

	// A broker of a shared topic that this gateway forwards is unreachable, refuses the login, the filter or copies, or may
	// lack retained values, for 3 seconds. Or it has queued messages, and its management API does not say whether it
	// dropped some.
	AlarmShareMember = "shared_topic_member"
	// A shared topic that this gateway forwards lost messages in the last 10 minutes, or may have.
	//
	// If it could not store the count, the alarm stays here when another gateway takes the topic, and through a restart.
	// It also comes if the gateway starts with a damaged file shared-losses.
	AlarmShareLoss = "shared_topic_loss"
	// A carried device may have got the messages of a shared topic out of order in the last 10 minutes.
	//
	// It had queues at two brokers. One of them has lost messages of the topic, or the newer queue could not wait for the older
	// one. The device's gateway raises the alarm and names the last ten devices. A loss counts for a day, or for as long as a
	// session waits with the outcome `unreachable`.
	AlarmShareOrder = "shared_topic_order"
	// A shared topic is stopped because of a loop, or because it comes from another installation's backup.
	AlarmShareStopped = "shared_topic_stopped"

	// A broker lacks the subscriptions of an absent application.
	//
	// The leader raises it after 5 s.
	AlarmApplicationAway = "application_away"
	// A move, a rule or a standby took devices to a cluster that an application does not list.
	//
	// The leader raises it when a move, a rule or a standby took connected devices from a cluster that the application
	// lists to one that it does not. A filter raises none if another member of its `$share` group lists the new
	// cluster, if another application with the same filter lists the new cluster but not the old one, or if it has no
	// wildcard or covers only one device. With over 1,024 such filters, the other application must have exactly the
	// same ones. The alarm goes by each device's last move, and sees a rule's devices only if their sessions were
	// carried. An assignment counts as your decision, so assign the devices to their new cluster to end the alarm.
	AlarmApplicationReach = "application_reach"
	// A cluster is at 80 % of its capacity, or would overfill its standby.
	AlarmCapacity = "cluster_capacity"
	// `--rebalance-auto` cannot even out the gateways.
	AlarmRebalance = "rebalance"
	// No gateway can use any node of a cluster.
	//
	// The leader raises `cluster_down`, `cluster_refusing` and `sessions_lost` within 30 s, from what all gateways
	// report. A cluster gets only the first that applies. A new leader keeps its predecessor's alarms for up to 15 s.
	// Without a leader, `no_leader` is on instead. Gateways of older releases contribute nothing.
	AlarmClusterDown = "cluster_down"
	// More known devices are refused than connected, and most recent attempts fail. It takes 20 devices; in a smaller
	// cluster more than half, and at least 2.
	//
	// Each device counts once, with its last outcome in three minutes. A device is known if it has a record or was
	// connected in that time. Refusals by blocks, rules and Turnout's own limits do not count. Above 1,024 devices per
	// cluster and gateway, the numbers come from a sample.
	AlarmClusterRefusing = "cluster_refusing"
	// A cluster carries sessions, and the tables have no room for new topic filters.
	AlarmSubscriptionSets = "subscription_sets"
	// More than half of a cluster's connections, and at least 3, ended without a DISCONNECT or an order to close them,
	// and are not back.
	AlarmSessionsLost = "sessions_lost"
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

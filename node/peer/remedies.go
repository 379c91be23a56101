package peer

// remedies has every alarm that a gateway can raise, with one sentence that tells the operator what to do next. "This gateway" is the one that raised it.
// docs/alerts.md has more about each.
var remedies = map[string]string{
	alarmDiskSlow: "Find out what else writes to the disk of data_dir.",
	alarmDiskHung: "Drain this gateway before anything else, then repair the disk of data_dir.",
	alarmDiskFull: "Free space on the file system of data_dir, but delete nothing below data_dir/raft.",
	alarmDiskFail: "Save a backup, drain this gateway, and repair the disk or move data_dir with all its files to a new one.",
	alarmSnapshot: "Nothing was lost; if it happens again, replace the disk and test the memory of the host.",
	alarmLoop:     "If the other gateways have a leader, move this one's data_dir aside, keep it, and join as a new gateway.",
	alarmTransfer: "Wait a minute; if the alarm stays, restart this gateway.",
	alarmStill:    "Look at the disk and the log of the gateway that is behind; if they are fine, restart this gateway, which leads.",
	alarmClock:    "Check the time synchronisation on the host whose clock differs from most others.",
	alarmExpiry: "Install a new peer certificate (turnout gateway init-tls --renew), " +
		"or with peer.auto_tls start or replace the authority.",
	alarmReload:   "Install files for peer.tls that belong together and name this gateway; they are read within 30 s.",
	alarmConflict: "Stop the gateway that runs on the copied data directory, and move the copy aside before you start it again.",
	alarmDetached: "Join the existing installation as a new gateway, or confirm a separate one as the alarm says.",
	alarmKey:      "If you are changing the gossip keys or replacing the CA, finish that; otherwise make gossip_keys_file the same on all gateways.",
	alarmDiffer:   "Save a backup of a gateway that agrees with the others, then move the data_dir of the one that differs aside, keep it, and join as a new gateway.",
	alarmLeader:   "Start more than half of the voters, and check that they reach each other on their peer ports.",
	alarmVoter:    "Start the lost gateway again, or add another one.",
	alarmBackup:   "Check that backup.dir exists and has free space, and that the gateway may write there.",
	alarmRestore:  "Compare the checksums of all gateways; if only this one differs, stop it, move its data_dir aside, keep it, and join as a new gateway.",

	AlarmFiles:        "Install the right file; it is read within 5 s.",
	AlarmCertificates: "Install a new certificate, or add the new authority to the file; it is read within 5 s.",
	AlarmRevocations:  "Install the newest revocation list, and check the job that fetches it.",
	AlarmMissingValue: "Give the key a value or remove it, then restart or upgrade this gateway.",
	AlarmPorts:        "Widen net.ipv4.ip_local_port_range, add source_addresses, or add a gateway.",
	AlarmMemory:       "Find the clients with turnout refusal list or turnout application list, or give the gateway more memory.",
	AlarmWebhook:      "Repair the receiver of the webhook; events that still wait are sent within 15 s.",
	AlarmMove:         "Repair what keeps the devices from arriving, then resume the move or revert it.",
	AlarmCapacity:     "Add nodes and raise the capacity, or add a cluster and run turnout move plan.",
	AlarmRebalance:    "Remove the cause, then run turnout gateway rebalance.",
	AlarmLocalStandby: "Bring back most voters, or the network to them; until then, other gateways may use the other cluster.",
	AlarmStandby:      "Repair the brokers of the cluster, or the network to them; the devices return by themselves.",

	AlarmApplicationLeg:   "Repair the broker or the application's rights there; turnout application show has the cause.",
	AlarmApplicationOrder: "Check whether the application took an old message for the latest one; a move or failover can reorder them.",
	AlarmApplicationAway:  "Start the application, or remove it with turnout application remove.",
	AlarmApplicationReach: "Add the cluster to the clusters of the application's listener, or bring the devices back.",
	AlarmRemovedNode:      "Stop the removed broker, or close the devices' connections with turnout session close; they then reconnect.",
	AlarmClientIDConflict: "Give one of the two devices another client ID; turnout device offenders lists all such pairs.",

	AlarmApplicationRefused: "Apply the remedy that the alarm names, or change the application; turnout application list has all refusals.",
	AlarmApplicationDropped: "Apply the remedy that the alarm names, then send the messages again; turnout application list has all drops.",

	AlarmShareMember:  "Repair the broker or its access rules; turnout topic show has the cause for each member.",
	AlarmShareLoss:    "Remove the cause that turnout topic show names, and send the lost messages again.",
	AlarmShareOrder:   "If the order of these messages matters, publish the present state on the topic again.",
	AlarmShareStopped: "Remove the cause that turnout topic show names, such as your own bridge, then share the topic again.",

	AlarmRegistry: "Check that the registry runs, and that this gateway has registry.secret_file and may reach its address.",

	AlarmClusterDown:      "Start the brokers or repair the network to them; turnout cluster show has the causes.",
	AlarmClusterRefusing:  "Check the brokers' authentication and limits; turnout refusal list has their answers.",
	AlarmSubscriptionSets: "Remove the records of devices that are gone or that subscribe to ever new filters.",
	AlarmSessionsLost:     "Check whether the brokers restarted, then the load balancer and the devices' network.",
}

// Remedy says in one sentence what to do about an alarm. It is empty for an alarm of a later release.
func (a Alarm) Remedy() string { return remedies[a.Name] }

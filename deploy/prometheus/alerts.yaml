# Alert rules for Prometheus. Use one scrape job per cluster of gateways, named "turnout" or "turnout/NAME": the rules
# aggregate by the label job, and values of one gateway keep the label instance. docs/alerts.md says what each
# alert means and what to do. Severity: critical is worth waking somebody, warning can wait for the next working day.
groups:
  - name: turnout-gateways
    rules:
      - alert: TurnoutGatewayDown
        expr: up{job=~"turnout(/.+)?"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not answer"
          description: "Its /metrics has been unreachable for 2 minutes. Devices use the other gateways; with two of three gateways down there is no quorum."
          runbook: docs/alerts.md#turnoutgatewaydown
      - alert: TurnoutGatewayRestarts
        expr: changes(process_start_time_seconds{job=~"turnout(/.+)?"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} restarts again and again"
          description: "{{ $value }} starts within an hour."
          runbook: docs/alerts.md#turnoutgatewayrestarts
      - alert: TurnoutNotReady
        expr: turnout_peer_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is not ready"
          description: "For 5 minutes. /readyz names the reason."
          runbook: docs/alerts.md#turnoutnotready
      - alert: TurnoutGatewayRemoved
        expr: turnout_raft_state{state="removed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} was removed from its cluster and still runs"
          description: "It no longer receives updates and routes by its old tables."
          runbook: docs/alerts.md#turnoutgatewayremoved
      - alert: TurnoutGatewayDetached
        expr: turnout_alarm{alarm="detached"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} is a clone, or may have founded a second cluster"
          description: "It may refuse all devices. GET /v1/status names the way out."
          runbook: docs/alerts.md#turnoutgatewaydetached
      - alert: TurnoutGossipSplit
        expr: sum without (state) (turnout_gossip_members{state="alive"}) < turnout_roster_gateways
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not see all gateways in gossip"
          description: "It sees {{ $value }} gateways. One is down, its gossip port is blocked, or gossip keys differ."
          runbook: docs/alerts.md#turnoutgossipsplit
      - alert: TurnoutGossipUnwell
        expr: turnout_library_memberlist_health_score > 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is slow in gossip"
          description: "Its probes have failed or been late for 15 minutes: the process gets too little CPU, or its network loses packets."
          runbook: docs/alerts.md#turnoutgossipunwell
      - alert: TurnoutHandshakesRefused
        expr: increase(turnout_peer_handshakes_refused_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "The peer port of {{ $labels.instance }} refuses connections ({{ $labels.reason }})"
          description: "{{ $value }} in 10 minutes. A stranger connects, or a gateway has a certificate or data of another cluster."
          runbook: docs/alerts.md#turnouthandshakesrefused
      - alert: TurnoutFileDescriptors
        expr: process_open_fds{job=~"turnout(/.+)?"} / process_max_fds{job=~"turnout(/.+)?"} > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is running out of file descriptors"
          description: "{{ $value | humanizePercentage }} are in use; each session takes two."
          runbook: docs/alerts.md#turnoutfiledescriptors
      - alert: TurnoutPanics
        expr: increase(turnout_api_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request to the admin API of {{ $labels.instance }} panicked"
          description: "The request was answered 500; the log has the stack under \"request panicked\"."
          runbook: docs/alerts.md#turnoutpanics
      - alert: TurnoutAPIErrors
        expr: >-
          sum by (job, instance) (rate(turnout_api_requests_total{code=~"5.."}[10m]))
          / sum by (job, instance) (rate(turnout_api_requests_total[10m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The admin API of {{ $labels.instance }} answers with errors"
          description: "{{ $value | humanizePercentage }} of the answers have been 5xx for 10 minutes."
          runbook: docs/alerts.md#turnoutapierrors
      - alert: TurnoutIdentityDiffers
        expr: turnout_identity_differs == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The configuration of {{ $labels.instance }} has another identity template than the cluster"
          description: "The cluster's template is used. A new cluster founded with this file would use different device keys."
          runbook: docs/alerts.md#turnoutidentitydiffers

  - name: turnout-consensus
    rules:
      - alert: TurnoutNoLeader
        expr: max by (job) (turnout_raft_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The gateways have no leader"
          description: "Devices are served. Writes and new bindings wait until a majority of the voters can reach each other."
          runbook: docs/alerts.md#turnoutnoleader
      - alert: TurnoutGatewayWithoutLeader
        expr: turnout_raft_leaderless_seconds > 60 and on (job, instance) turnout_alarm{alarm="no_leader"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} knows no leader"
          description: "For {{ $value | humanizeDuration }}. It routes by its own tables; writes through it fail."
          runbook: docs/alerts.md#turnoutgatewaywithoutleader
      - alert: TurnoutTwoLeaders
        expr: sum by (job) (turnout_raft_state{state="leader"}) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} gateways claim to be the leader"
          description: "For more than a minute: the gateways have split into two clusters, or one scrape job covers two clusters."
          runbook: docs/alerts.md#turnouttwoleaders
      - alert: TurnoutLeaderFlaps
        expr: increase(turnout_raft_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader changes again and again, as seen by {{ $labels.instance }}"
          description: "{{ $value }} changes in 15 minutes: slow disks, a network that loses packets, or too little CPU."
          runbook: docs/alerts.md#turnoutleaderflaps
      - alert: TurnoutLeaseLost
        expr: increase(turnout_library_raft_transition_leader_lease_timeout[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Leader {{ $labels.instance }} loses its majority again and again"
          description: "{{ $value }} times in 30 minutes it stepped down because too few voters answered in time."
          runbook: docs/alerts.md#turnoutleaselost
      - alert: TurnoutFewVoters
        expr: max by (job) (turnout_raft_peers{suffrage="voter"}) < 3 and max by (job) (turnout_roster_gateways) >= 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} voters"
          description: "There are enough gateways for three, but no other has been promoted for 15 minutes. One loss may stop writes."
          runbook: docs/alerts.md#turnoutfewvoters
      - alert: TurnoutVoterLost
        expr: turnout_alarm{alarm="voter_lost"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A voter is gone and no gateway can replace it"
          description: "One more loss may stop writes. GET /v1/status of the leader names the voter."
          runbook: docs/alerts.md#turnoutvoterlost
      - alert: TurnoutLeadershipStuck
        expr: turnout_alarm{alarm="leadership_stuck"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Leader {{ $labels.instance }} accepts no writes"
          description: "A handover of leadership was interrupted. The gateway restarts Raft by itself."
          runbook: docs/alerts.md#turnoutleadershipstuck
      - alert: TurnoutGatewayBehind
        expr: >-
          (max by (job) (turnout_raft_applied_index) - on (job) group_right () turnout_raft_applied_index) > 10000
          and turnout_raft_last_contact_seconds < 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is behind the leader"
          description: "{{ $value }} entries, although it is connected. It routes by older tables than the others."
          runbook: docs/alerts.md#turnoutgatewaybehind
      - alert: TurnoutGatewayStuck
        expr: >-
          delta(turnout_raft_applied_index[5m]) == 0 and turnout_raft_last_contact_seconds < 5
          and on (job) max by (job) (delta(turnout_raft_applied_index[5m])) > 100
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} is connected to the leader but gets no entries"
          description: "It has made no progress for 5 minutes, unlike the others: replication to it hangs, or its disk does."
          runbook: docs/alerts.md#turnoutgatewaystuck
      - alert: TurnoutTablesHalted
        expr: turnout_tables_halted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The tables of {{ $labels.instance }} no longer change"
          description: "The log holds an entry that its release does not know."
          runbook: docs/alerts.md#turnouttableshalted
      - alert: TurnoutTablesDiffer
        expr: turnout_alarm{alarm="tables_differ"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The tables of a gateway differ from the leader's"
          description: "The checksums at the same index differ. GET /v1/status of {{ $labels.instance }} names the gateway."
          runbook: docs/alerts.md#turnouttablesdiffer
      - alert: TurnoutTablesNotCompared
        expr: >-
          sum by (job) (increase(turnout_tables_compared_total{result="same"}[2h])) == 0
          and max by (job) (turnout_roster_gateways) > 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The gateways' tables have not been compared"
          description: "For hours. Differences would not be noticed."
          runbook: docs/alerts.md#turnouttablesnotcompared
      - alert: TurnoutProvisional
        expr: turnout_tables_provisional == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} routes by the tables on its disk, which may be old"
          description: "It has started without a majority and waits for a leader."
          runbook: docs/alerts.md#turnoutprovisional
      - alert: TurnoutRaftSaturated
        expr: >-
          turnout_library_raft_thread_main_saturation{quantile="0.5"} > 0.8
          or turnout_library_raft_thread_fsm_saturation{quantile="0.5"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Raft on {{ $labels.instance }} is saturated"
          description: "One of its threads has been busy {{ $value | humanizePercentage }} of the time for 5 minutes. More writes will wait longer."
          runbook: docs/alerts.md#turnoutraftsaturated
      - alert: TurnoutWritesWithoutLeader
        expr: increase(turnout_raft_proposals_total{result="no_leader"}[5m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes through {{ $labels.instance }} find no leader"
          description: "{{ $value }} in 5 minutes were not written."
          runbook: docs/alerts.md#turnoutwriteswithoutleader
      - alert: TurnoutWritesUnknown
        expr: increase(turnout_raft_proposals_total{result="unknown"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "The outcome of writes through {{ $labels.instance }} is unknown"
          description: "{{ $value }} in 15 minutes may or may not have taken effect, because the leader was lost meanwhile."
          runbook: docs/alerts.md#turnoutwritesunknown

  - name: turnout-disk
    rules:
      - alert: TurnoutDiskLow
        expr: turnout_disk_free_bytes / turnout_disk_size_bytes < 0.2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The file system of {{ $labels.instance }}'s data_dir fills up"
          description: "{{ $value | humanizePercentage }} is free. Below 5 % a leader accepts no writes."
          runbook: docs/alerts.md#turnoutdisklow
      - alert: TurnoutDiskFull
        expr: turnout_alarm{alarm="disk_full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The file system of {{ $labels.instance }}'s data_dir is full or nearly full"
          description: "Its writes wait, or soon will. Devices are served from memory. Writes continue by themselves when there is space."
          runbook: docs/alerts.md#turnoutdiskfull
      - alert: TurnoutDiskHung
        expr: turnout_alarm{alarm="disk_hung"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A disk write on {{ $labels.instance }} does not return"
          description: "The gateway has left Raft so that the others can elect a leader. Devices are served from memory."
          runbook: docs/alerts.md#turnoutdiskhung
      - alert: TurnoutDiskSlow
        expr: turnout_alarm{alarm="disk_slow"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} take seconds"
          description: "The gateway is not ready while this lasts."
          runbook: docs/alerts.md#turnoutdiskslow
      - alert: TurnoutDiskFailed
        expr: turnout_alarm{alarm="disk_failed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} refuses writes"
          description: "Writes are repeated until they succeed, or no snapshot can be written. Devices are served from memory. GET /v1/status has the error."
          runbook: docs/alerts.md#turnoutdiskfailed
      - alert: TurnoutLogWritesSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(turnout_raft_store_duration_seconds_bucket{op="log"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred writes to the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every write of the cluster waits for a majority of such writes."
          runbook: docs/alerts.md#turnoutlogwritesslow
      - alert: TurnoutSnapshotsMissing
        expr: turnout_raft_applied_index - turnout_raft_last_snapshot_index > 1000000 + turnout_tables_devices / 4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} has not taken a snapshot for a long time"
          description: "{{ $value }} log entries since the last one. The log grows, and a restart takes long."
          runbook: docs/alerts.md#turnoutsnapshotsmissing
      - alert: TurnoutSnapshotDamaged
        expr: turnout_alarm{alarm="snapshot_damaged"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A snapshot of {{ $labels.instance }} is damaged"
          description: "The gateway used the log or an older snapshot instead. Its disk or memory corrupts data."
          runbook: docs/alerts.md#turnoutsnapshotdamaged
      - alert: TurnoutSnapshotLoop
        expr: turnout_alarm{alarm="snapshot_loop"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A gateway gets the same snapshot again and again and does not catch up"
          description: "GET /v1/status of {{ $labels.instance }} names it. It will not recover by itself."
          runbook: docs/alerts.md#turnoutsnapshotloop
      - alert: TurnoutReplicationStuck
        expr: turnout_alarm{alarm="replication_stuck"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A follower of {{ $labels.instance }} answers but applies nothing"
          description: "GET /v1/status of the leader names it. Its tables become outdated, and it may be a voter that the quorum needs."
          runbook: docs/alerts.md#turnoutreplicationstuck
      - alert: TurnoutRestoreOutlastsLog
        expr: >-
          (turnout_library_raft_leader_oldestLogAge > 0)
          < on (job) group_left () (2 * max by (job) (turnout_library_raft_fsm_lastRestoreDuration))
          and on (job, instance) turnout_raft_state{state="leader"} == 1
          and on (job, instance) turnout_raft_last_snapshot_index > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The leader's log is too short for a gateway that restores a snapshot"
          description: "It covers {{ $value }} ms, less than twice the slowest restore. A gateway that needs a snapshot may need the next one as soon as it has it."
          runbook: docs/alerts.md#turnoutrestoreoutlastslog
      - alert: TurnoutBackupOld
        expr: time() - max by (job) (turnout_backup_last_success_timestamp_seconds > 0) > 93600
        labels: {severity: warning}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old"
          description: "The limit of 26 hours fits daily backups. Set it a little above your backup.every."
          runbook: docs/alerts.md#turnoutbackupold
      - alert: TurnoutBackupFails
        expr: turnout_alarm{alarm="backup_failed"} == 1 or increase(turnout_backup_failures_total[6h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A backup by {{ $labels.instance }} failed"
          description: "Within the last 6 hours. GET /v1/status or the log has the error."
          runbook: docs/alerts.md#turnoutbackupfails

      - alert: TurnoutRestoreUnconfirmed
        expr: turnout_alarm{alarm="restore_unconfirmed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A restore begun on {{ $labels.instance }} was not confirmed by its cluster"
          description: "It is unknown whether the gateways have the restored tables or the previous ones."
          runbook: docs/alerts.md#turnoutrestoreunconfirmed

  - name: turnout-security
    rules:
      - alert: TurnoutCertificateEnds
        expr: turnout_alarm{alarm="certificate_expiry"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The peer certificate of {{ $labels.instance }} expires soon, has expired, or is not valid yet"
          description: "Without a valid certificate the gateway is alone after a restart. GET /v1/status has the date."
          runbook: docs/alerts.md#turnoutcertificateends
      - alert: TurnoutCertificateNotRead
        expr: turnout_alarm{alarm="certificate_reload"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The files of peer.tls on {{ $labels.instance }} cannot be read"
          description: "The previous certificate stays in use until it expires. GET /v1/status names the file."
          runbook: docs/alerts.md#turnoutcertificatenotread
      - alert: TurnoutListenerCertificateEnds
        expr: turnout_listener_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days"
          description: "In {{ $value | humanizeDuration }}. After that, devices refuse to connect."
          runbook: docs/alerts.md#turnoutlistenercertificateends
      - alert: TurnoutAPICertificateEnds
        expr: turnout_api_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the admin API of {{ $labels.instance }} expires within 14 days"
          description: "In {{ $value | humanizeDuration }}."
          runbook: docs/alerts.md#turnoutapicertificateends
      - alert: TurnoutAuthorityEnds
        expr: >
          turnout_alarm{alarm="tls_certificate_expiry"} == 1
          unless on (job, instance) (turnout_listener_certificate_expiry_timestamp_seconds - time() < 14 * 86400)
          unless on (job, instance) (turnout_api_certificate_expiry_timestamp_seconds - time() < 14 * 86400)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An authority or intermediate certificate on {{ $labels.instance }} expires within 14 days, or has expired"
          description: "GET /v1/status has the file, what it is for, and the date."
          runbook: docs/alerts.md#turnoutauthorityends
      - alert: TurnoutFileNotRead
        expr: turnout_alarm{alarm="file_reload"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read a changed file"
          description: "What it read before stays in use. GET /v1/status names the file."
          runbook: docs/alerts.md#turnoutfilenotread
      - alert: TurnoutRevocationListOverdue
        expr: turnout_alarm{alarm="revocation_list"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A revocation list on {{ $labels.instance }} is overdue"
          description: "It stays in use, but certificates that were revoked since are accepted. GET /v1/status names the file."
          runbook: docs/alerts.md#turnoutrevocationlistoverdue
      - alert: TurnoutMissingValue
        expr: turnout_alarm{alarm="missing_value"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A configuration key of {{ $labels.instance }} has no value"
          description: "A protection may be off. GET /v1/status names the key and its line."
          runbook: docs/alerts.md#turnoutmissingvalue
      - alert: TurnoutWebhook
        expr: turnout_alarm{alarm="webhook"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The webhook's receiver misses events of {{ $labels.instance }}"
          description: "Events were dropped, or the receiver takes none. GET /v1/status has the cause."
          runbook: docs/alerts.md#turnoutwebhook
      - alert: TurnoutMoveStopped
        expr: turnout_alarm{alarm="move"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A move of devices has stopped itself"
          description: "Devices that have moved stay where they are. GET /v1/moves has the cause."
          runbook: docs/alerts.md#turnoutmovestopped
      - alert: TurnoutClusterDown
        expr: turnout_alarm{alarm="cluster_down"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A broker cluster has no usable node"
          description: "Its devices cannot connect. turnout status names the cluster."
          runbook: docs/alerts.md#turnoutclusterdown
      - alert: TurnoutClusterRefusing
        expr: turnout_alarm{alarm="cluster_refusing"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A broker cluster refuses most of its known devices"
          description: "Its nodes answer, but devices get no sessions. turnout status names the cluster."
          runbook: docs/alerts.md#turnoutclusterrefusing
      - alert: TurnoutSessionsLost
        expr: turnout_alarm{alarm="sessions_lost"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A broker cluster lost most of its sessions"
          description: "Nobody ordered that, and the devices are not back. turnout status names the cluster."
          runbook: docs/alerts.md#turnoutsessionslost
      - alert: TurnoutStandby
        expr: turnout_alarm{alarm="standby"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A broker cluster does not answer, and its standby has the devices"
          description: "They have new sessions there. GET /v1/status of {{ $labels.instance }} names the cluster."
          runbook: docs/alerts.md#turnoutstandby
      - alert: TurnoutStandbyWithoutQuorum
        expr: turnout_alarm{alarm="standby_without_quorum"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} has switched a standby without a quorum"
          description: "A site is lost or cut off. Gateways that this one does not reach may use the other cluster."
          runbook: docs/alerts.md#turnoutstandbywithoutquorum
      - alert: TurnoutSubscriptionSets
        expr: turnout_alarm{alarm="subscription_sets"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The table of subscription sets is full"
          description: "Devices with new topic filters would lose them in a move."
          runbook: docs/alerts.md#turnoutsubscriptionsets
      - alert: TurnoutClusterCapacity
        expr: turnout_alarm{alarm="cluster_capacity"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A broker cluster is nearly full, or would overfill its standby"
          description: "turnout health --fleet names the cluster."
          runbook: docs/alerts.md#turnoutclustercapacity
      - alert: TurnoutRebalance
        expr: turnout_alarm{alarm="rebalance"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The gateways are uneven, and their rebalance has stopped itself"
          description: "turnout gateway rebalance --status has the cause."
          runbook: docs/alerts.md#turnoutrebalance
      - alert: TurnoutApplicationLeg
        expr: turnout_alarm{alarm="application_leg"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "An application on {{ $labels.instance }} misses a broker"
          description: "It does not hear the devices there. turnout application list has the cause."
          runbook: docs/alerts.md#turnoutapplicationleg
      - alert: TurnoutApplicationOrder
        expr: turnout_alarm{alarm="application_order"} == 1
        labels: {severity: warning}
        annotations:
          summary: "An application on {{ $labels.instance }} may have got messages in another order"
          description: "A device changed brokers while its messages waited. turnout status names the application."
          runbook: docs/alerts.md#turnoutapplicationorder
      - alert: TurnoutApplicationRefused
        expr: turnout_alarm{alarm="application_refused"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses messages or filters of an application"
          description: "The application may not know. turnout application list names the setting that would accept them."
          runbook: docs/alerts.md#turnoutapplicationrefused
      - alert: TurnoutApplicationDropped
        expr: turnout_alarm{alarm="application_dropped"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has dropped messages to or from an application"
          description: "They will never arrive, and their senders do not know. turnout application list has the cause."
          runbook: docs/alerts.md#turnoutapplicationdropped
      - alert: TurnoutSharedTopicMember
        expr: turnout_alarm{alarm="shared_topic_member"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Messages of a shared topic do not cross at a broker"
          description: "turnout topic show has the cause."
          runbook: docs/alerts.md#turnoutsharedtopicmember
      - alert: TurnoutSharedTopicLoss
        expr: turnout_alarm{alarm="shared_topic_loss"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shared topic has lost messages"
          description: "Their senders do not know. turnout topic show counts them."
          runbook: docs/alerts.md#turnoutsharedtopicloss
      - alert: TurnoutSharedTopicStopped
        expr: turnout_alarm{alarm="shared_topic_stopped"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shared topic is stopped"
          description: "A bridge between its brokers repeats messages. Remove it, then share the topic again."
          runbook: docs/alerts.md#turnoutsharedtopicstopped
      - alert: TurnoutApplicationAway
        expr: turnout_alarm{alarm="application_away"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A broker keeps no messages for an absent application"
          description: "It lacks the subscriptions. turnout application list names the application and the broker."
          runbook: docs/alerts.md#turnoutapplicationaway
      - alert: TurnoutApplicationReach
        expr: turnout_alarm{alarm="application_reach"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Devices went to a cluster that an application does not list"
          description: "The application no longer hears them. turnout status names it and the cluster."
          runbook: docs/alerts.md#turnoutapplicationreach
      - alert: TurnoutRemovedNode
        expr: turnout_alarm{alarm="removed_node"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Devices of {{ $labels.instance }} are connected to a broker that the tables no longer have"
          description: "Messages to them go elsewhere, and applications may not hear them. turnout status counts them."
          runbook: docs/alerts.md#turnoutremovednode
      - alert: TurnoutClientIDConflict
        expr: turnout_alarm{alarm="client_id_conflict"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Two devices fight over one client ID at {{ $labels.instance }}"
          description: "They disconnect each other in turn. turnout device offenders names both addresses."
          runbook: docs/alerts.md#turnoutclientidconflict
      - alert: TurnoutRegistry
        expr: turnout_alarm{alarm="registry"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The registry does not tell {{ $labels.instance }} where unknown devices belong"
          description: "They get the fallback of the policy ask. GET /v1/status has the cause."
          runbook: docs/alerts.md#turnoutregistry
      - alert: TurnoutClockSkew
        expr: turnout_alarm{alarm="clock_skew"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the others"
          description: "Certificates depend on the clock; routes and elections do not. GET /v1/status has the difference."
          runbook: docs/alerts.md#turnoutclockskew
      - alert: TurnoutGossipKey
        expr: turnout_alarm{alarm="gossip_key"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} receives gossip encrypted with an unknown key"
          description: "A gateway has other keys, during a rotation or by mistake, or a stranger sends to the port."
          runbook: docs/alerts.md#turnoutgossipkey
      - alert: TurnoutGossipConflict
        expr: turnout_alarm{alarm="gossip_conflict"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Two gateways have the same id, as seen by {{ $labels.instance }}"
          description: "A data directory was copied and both run. Stop one of them."
          runbook: docs/alerts.md#turnoutgossipconflict

  - name: turnout-devices
    rules:
      - alert: TurnoutConnectsFail
        expr: >-
          sum by (job, instance) (rate(turnout_connects_total{result=~"unavailable|no_node|no_cluster|pin_gone|not_ready|overload|too_many_sessions"}[5m]))
          / sum by (job, instance) (rate(turnout_connects_total{result!="probe"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Devices cannot connect through {{ $labels.instance }}"
          description: "{{ $value | humanizePercentage }} of the connections in 5 minutes, and not because of the devices. turnout_connects_total shows the reasons by result."
          runbook: docs/alerts.md#turnoutconnectsfail
      - alert: TurnoutConnectsHeldBack
        expr: sum by (job, instance, result) (rate(turnout_connects_total{result=~"gateway_rate|cluster_rate|node_rate|source_rate"}[5m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} refuses devices because of a rate limit ({{ $labels.result }})"
          description: "{{ $value }} per second for 15 minutes. After an outage this should end sooner."
          runbook: docs/alerts.md#turnoutconnectsheldback
      - alert: TurnoutTLSHandshakesFail
        expr: >-
          sum by (job, instance) (rate(turnout_connects_total{result=~"tls_handshake|tls_ousted"}[10m]))
          / sum by (job, instance) (rate(turnout_connects_total{result!="probe"}[10m])) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "TLS handshakes of devices with {{ $labels.instance }} fail"
          description: "{{ $value | humanizePercentage }} of the connections for 10 minutes: devices do not trust the certificate, somebody scans the port, or peers fall silent during the handshake (result tls_ousted)."
          runbook: docs/alerts.md#turnouttlshandshakesfail
      - alert: TurnoutSlowConnects
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(turnout_connect_duration_seconds_bucket[5m]))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred devices waits {{ $value | humanizeDuration }} for its CONNACK on {{ $labels.instance }}"
          description: "Broker nodes answer slowly, or the first ones do not answer."
          runbook: docs/alerts.md#turnoutslowconnects
      - alert: TurnoutSessionsNearLimit
        expr: sum by (job, instance) (turnout_sessions) / on (job, instance) turnout_sessions_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanizePercentage }} of max_sessions. Add a gateway, or raise the limit of open files."
          runbook: docs/alerts.md#turnoutsessionsnearlimit
      - alert: TurnoutMemoryBudget
        expr: turnout_alarm{alarm="memory_budget"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients that exceed its memory budget"
          description: "Connected devices are not affected. GET /v1/status names the pool."
          runbook: docs/alerts.md#turnoutmemorybudget
      - alert: TurnoutSourcePorts
        expr: turnout_alarm{alarm="source_ports"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is short of source ports for connections to its brokers"
          description: "With none left, devices get another node or \"server unavailable\". GET /v1/status names the node."
          runbook: docs/alerts.md#turnoutsourceports
      - alert: TurnoutAcceptErrors
        expr: rate(turnout_accept_errors_total[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Listener {{ $labels.listener }} of {{ $labels.instance }} cannot accept connections"
          description: "The gateway is out of file descriptors or memory. The log has the error."
          runbook: docs/alerts.md#turnoutaccepterrors
      - alert: TurnoutBindingsLost
        expr: sum by (job, instance) (increase(turnout_bindings_total{result=~"full|failed|unknown"}[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not record where devices are"
          description: "{{ $value }} bindings were lost in 15 minutes. The devices are connected, and the hash leads them to the same nodes while those exist."
          runbook: docs/alerts.md#turnoutbindingslost
      - alert: TurnoutBindingsWait
        expr: turnout_binding_age_seconds > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bindings wait to be written on {{ $labels.instance }}"
          description: "The oldest has waited for {{ $value | humanizeDuration }}: there is no leader, or it cannot keep up."
          runbook: docs/alerts.md#turnoutbindingswait
      - alert: TurnoutNewDevicesHeldBack
        expr: sum by (job, result) (increase(turnout_bindings_total{result=~"cluster_full|over_budget"}[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "New devices are not recorded: {{ $labels.result }}"
          description: "{{ $value }} in 15 minutes. They are connected all the same. A cluster has reached a limit for new devices, or somebody invents devices."
          runbook: docs/alerts.md#turnoutnewdevicesheldback
      - alert: TurnoutRingsOutdated
        expr: turnout_rings_outdated > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} cannot build the hash ring of {{ $value }} clusters"
          description: "It uses the previous ring, if there is one. New devices may get another node than on other gateways."
          runbook: docs/alerts.md#turnoutringsoutdated

  - name: turnout-brokers
    rules:
      - alert: TurnoutNoNodeUp
        expr: >-
          turnout_upstream_nodes{state="up"} == 0
          and on (job, instance, cluster) sum by (job, instance, cluster) (turnout_upstream_nodes) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of broker cluster {{ $labels.cluster }} is up"
          description: "According to its management API."
          runbook: docs/alerts.md#turnoutnonodeup
      - alert: TurnoutNodesFail
        expr: >-
          sum by (job, cluster) (rate(turnout_upstream_attempts_total{result=~"dial|timeout|cannot_serve|bad_answer|tls"}[5m]))
          / sum by (job, cluster) (rate(turnout_upstream_attempts_total[5m])) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Nodes of broker cluster {{ $labels.cluster }} do not accept devices"
          description: "{{ $value | humanizePercentage }} of the attempts for 5 minutes."
          runbook: docs/alerts.md#turnoutnodesfail
      - alert: TurnoutDiscoveryAlarm
        expr: turnout_upstream_alarms > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Discovery of broker cluster {{ $labels.cluster }} has an alarm: {{ $labels.kind }}"
          description: "`turnout cluster show {{ $labels.cluster }}` has the details."
          runbook: docs/alerts.md#turnoutdiscoveryalarm
      - alert: TurnoutDiscoveryFails
        expr: time() - turnout_upstream_last_success_timestamp_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker cluster {{ $labels.cluster }} could not be polled for {{ $value | humanizeDuration }}"
          description: "The known nodes stay in use; new ones are not found."
          runbook: docs/alerts.md#turnoutdiscoveryfails
      - alert: TurnoutRemovalsHeld
        expr: turnout_upstream_removals_held > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of broker cluster {{ $labels.cluster }} have disappeared and wait for an operator to remove them"
          description: "That is more than discovery removes by itself."
          runbook: docs/alerts.md#turnoutremovalsheld

# Alert rules for Prometheus. Use one scrape job per installation, named "turnout" or "turnout/NAME": the rules aggregate
# by the label job, and values of one gateway keep the label instance. Severity: critical is worth waking somebody,
# warning can wait for the next working day. The annotation action says what to do; docs/alerts.md is made from it.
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
          action: |-
            The process is down or its admin port is unreachable. Its devices reconnect through the others. Read its
            log, and run `turnout gateway list` on another gateway. If it will not return, [replace
            it](docs/tasks/gateways.md#replace-a-gateway).
          runbook: docs/alerts.md#turnoutgatewaydown
      - alert: TurnoutGatewayRestarts
        expr: changes(process_start_time_seconds{job=~"turnout(/.+)?"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} restarts again and again"
          description: "{{ $value }} starts within an hour."
          action: |-
            Each restart disconnects the gateway's devices, so take it out of the load balancer. Look for a startup
            error, an out-of-memory kill, or a liveness probe that uses `/readyz` instead of `/healthz`.
          runbook: docs/alerts.md#turnoutgatewayrestarts
      - alert: TurnoutNotReady
        expr: turnout_peer_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is not ready"
          description: "For 5 minutes. /readyz names the reason."
          action: |-
            The gateway gets no devices; `turnout health --ready` there says why. This is normal while it loads its
            snapshot. Otherwise check the [leader](docs/alerts.md#turnoutnoleader), the
            [disk](docs/alerts.md#turnoutdiskslow), and `problem` in its log.
          runbook: docs/alerts.md#turnoutnotready
      - alert: TurnoutGatewayRemoved
        expr: turnout_raft_state{state="removed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} was removed from its installation and still runs"
          description: "It no longer receives updates and routes by its old tables."
          action: |-
            A removed or replaced gateway still runs, with stale tables. Drain it. It can [join as a new
            gateway](docs/tasks/gateways.md#replace-a-gateway).
          runbook: docs/alerts.md#turnoutgatewayremoved
      - alert: TurnoutGatewayDetached
        expr: turnout_alarm{alarm="detached"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} is a clone, or may have founded a second installation"
          description: "It may refuse all devices. GET /v1/status names the way out."
          action: |-
            The gateway is a clone, or may have founded a second installation. `turnout status` on it names the [way
            out](docs/tasks/gateways.md#detached-gateways).
          runbook: docs/alerts.md#turnoutgatewaydetached
      - alert: TurnoutGossipSplit
        expr: sum without (state) (turnout_gossip_members{state="alive"}) < turnout_roster_gateways
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not see all gateways in gossip"
          description: "It sees {{ $value }} gateways. One is down, its gossip port is blocked, or gossip keys differ."
          action: |-
            Gateways miss each other in gossip. Raft and devices continue, but address changes go unnoticed. Compare
            `turnout gateway list` on two gateways, and remove any that is gone for good. If all run, check port 7401
            (UDP **and** TCP) and the [gossip keys](docs/alerts.md#turnoutgossipkey).
          runbook: docs/alerts.md#turnoutgossipsplit
      - alert: TurnoutGossipUnwell
        expr: turnout_library_memberlist_health_score > 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is slow in gossip"
          description: "Its probes have failed or been late for 15 minutes: the process gets too little CPU, or its network loses packets."
          action: |-
            Gossip probes are late, and Raft may time out next. Check the host's CPU limits, steal time and packet loss.
          runbook: docs/alerts.md#turnoutgossipunwell
      - alert: TurnoutHandshakesRefused
        expr: increase(turnout_peer_handshakes_refused_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: "The peer port of {{ $labels.instance }} refuses connections ({{ $labels.reason }})"
          description: "{{ $value }} in 10 minutes. A stranger connects, or a gateway has a certificate or data of another cluster."
          action: |-
            The peer port refuses connections. The log has their source address: block it, or correct its configuration.

            | `reason` | cause |
            |---|---|
            | `tls` | the certificate is expired or from another CA |
            | `certificate` | the certificate belongs to another gateway |
            | `cluster` | a gateway of another installation |
            | `target` | a gateway that uses a stale address |
            | `malformed`, `timeout` | not a gateway |
          runbook: docs/alerts.md#turnouthandshakesrefused
      - alert: TurnoutFileDescriptors
        expr: process_open_fds{job=~"turnout(/.+)?"} / process_max_fds{job=~"turnout(/.+)?"} > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is running out of file descriptors"
          description: "{{ $value | humanizePercentage }} are in use; each connection takes two."
          action: |-
            The gateway will soon refuse new devices. Raise its [limit of open files](docs/reference/sizing.md#how-large), lower
            `max_sessions`, or add a gateway.
          runbook: docs/alerts.md#turnoutfiledescriptors
      - alert: TurnoutPanics
        expr: increase(turnout_api_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request to the admin API of {{ $labels.instance }} panicked"
          description: "The request was answered 500; the log has the stack under \"request panicked\"."
          action: |-
            A bug made an API request fail. Please report the log lines with `request panicked`; they contain no request
            data.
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
          action: |-
            API requests fail; devices are unaffected. Check `turnout_api_requests_total` by `route` and
            [`code`](docs/reference/api.md#errors). 503 usually means [no leader](docs/alerts.md#turnoutnoleader) or
            overload, and 500 a [panic](docs/alerts.md#turnoutpanics).
          runbook: docs/alerts.md#turnoutapierrors
      - alert: TurnoutIdentityDiffers
        expr: turnout_identity_differs == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The configuration of {{ $labels.instance }} has another identity template than the cluster"
          description: "The cluster's template is used. A new cluster founded with this file would use different device keys."
          action: |-
            Set `bootstrap.identity` in the gateway's file to the template in `turnout settings show`. It matters only
            if you found a new installation with that file.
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
          action: |-
            Writes fail; devices are still served. `turnout status` lists the voters. If most of them run, check their
            disks, certificates and port 7400 (`part=raft` in the log). If most are lost for good,
            [recover](docs/tasks/backup.md#when-most-voters-are-lost).
          runbook: docs/alerts.md#turnoutnoleader
      - alert: TurnoutGatewayWithoutLeader
        expr: turnout_raft_leaderless_seconds > 60 and on (job, instance) turnout_alarm{alarm="no_leader"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} knows no leader"
          description: "For {{ $value | humanizeDuration }}. It routes by its own tables; writes through it fail."
          action: |-
            If the others have a leader, this gateway is partitioned and uses stale tables. Check its peer port, its
            certificate, and its address in `turnout gateway list`.
          runbook: docs/alerts.md#turnoutgatewaywithoutleader
      - alert: TurnoutTwoLeaders
        expr: sum by (job) (turnout_raft_state{state="leader"}) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} gateways claim to be the leader"
          description: "For more than a minute: the gateways have split into two clusters, or one scrape job covers two clusters."
          action: |-
            Compare `turnout gateway list` on both. Different members mean two installations in one scrape job.
            Otherwise keep devices and operators away from the leader with the lower `turnout_raft_term`; it cannot
            commit.
          runbook: docs/alerts.md#turnouttwoleaders
      - alert: TurnoutLeaderFlaps
        expr: increase(turnout_raft_leader_changes_total[15m]) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader changes again and again, as seen by {{ $labels.instance }}"
          description: "{{ $value }} changes in 15 minutes: slow disks, a network that loses packets, or too little CPU."
          action: |-
            Repeated elections pause writes. Check the voters' [disks](docs/alerts.md#turnoutlogwritesslow), CPU
            throttling and links. The 0.99 quantile of `turnout_library_raft_leader_lastContact` should be well below
            500 ms.
          runbook: docs/alerts.md#turnoutleaderflaps
      - alert: TurnoutLeaseLost
        expr: increase(turnout_library_raft_transition_leader_lease_timeout[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Leader {{ $labels.instance }} loses its majority again and again"
          description: "{{ $value }} times in 30 minutes it stepped down because too few voters answered in time."
          action: |-
            The leader lost its quorum because voters answered late. Check their network, disks and CPUs.
          runbook: docs/alerts.md#turnoutleaselost
      - alert: TurnoutFewVoters
        expr: max by (job) (turnout_raft_peers{suffrage="voter"}) < 3 and max by (job) (turnout_roster_gateways) >= 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} voters"
          description: "There are enough gateways for three, but no other has been promoted for 15 minutes. One loss may stop writes."
          action: |-
            One failure may stop writes. The leader's log says why it does not promote a non-voter: usually that gateway
            is unreachable or [lags](docs/alerts.md#turnoutgatewaybehind).
          runbook: docs/alerts.md#turnoutfewvoters
      - alert: TurnoutVoterLost
        expr: turnout_alarm{alarm="voter_lost"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A voter is gone and no gateway can replace it"
          description: "One more loss may stop writes. GET /v1/status of the leader names the voter."
          action: |-
            A voter is gone without a replacement, so one more failure may stop writes. Start it, or add a gateway.
          runbook: docs/alerts.md#turnoutvoterlost
      - alert: TurnoutLeadershipStuck
        expr: turnout_alarm{alarm="leadership_stuck"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Leader {{ $labels.instance }} accepts no writes"
          description: "A handover of leadership was interrupted. The gateway restarts Raft by itself."
          action: |-
            The leader accepts no writes. Restart it if this lasts over a minute.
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
          action: |-
            A gateway routes by stale tables, because it is slow or is restoring a snapshot. Wait while the lag falls,
            or drain it if an important route has changed.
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
          action: |-
            A gateway lags and makes no progress. Check its [disk](docs/alerts.md#turnoutdiskhung) and restart it. If
            that does not help, restart the leader.
          runbook: docs/alerts.md#turnoutgatewaystuck
      - alert: TurnoutTablesHalted
        expr: turnout_tables_halted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The tables of {{ $labels.instance }} no longer change"
          description: "The log holds an entry that its release does not know."
          action: |-
            The log has an entry from a newer release. Upgrade the gateway; it continues from that entry.
          runbook: docs/alerts.md#turnouttableshalted
      - alert: TurnoutTablesDiffer
        expr: turnout_alarm{alarm="tables_differ"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The tables of a gateway differ from the leader's"
          description: "The checksums at the same index differ. GET /v1/status of {{ $labels.instance }} names the gateway."
          action: |-
            Gateways disagree on routes. Suspect memory, a disk or a modified build.

            1. Run `turnout snapshot save` on a gateway that agrees with the others.
            2. Drain the gateway that the alarm names, or the leader if it names several.
            3. Copy its `data_dir` for a bug report, and test its memory.
            4. Let it [join as a new gateway](docs/tasks/gateways.md#replace-a-gateway).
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
          action: |-
            Differing tables would go unnoticed. In `turnout_tables_compared_total`, `unreachable` points to the peer
            ports and `skipped` to [replication lag](docs/alerts.md#turnoutgatewaybehind).
          runbook: docs/alerts.md#turnouttablesnotcompared
      - alert: TurnoutProvisional
        expr: turnout_tables_provisional == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} routes by the tables on its disk, which may be old"
          description: "It has started without a majority and waits for a leader."
          action: |-
            The gateway started [without a leader](docs/alerts.md#turnoutnoleader), and routes by the [tables on its
            disk](docs/tasks/monitoring.md). They lack the changes made while it was down.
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
          action: |-
            Writes queue at the leader. `turnout_raft_proposals_total` by instance shows their source, usually an import
            or new devices. [Limit new devices](docs/tasks/limits.md#limit-new-devices), or give the voters faster disks and CPUs.
          runbook: docs/alerts.md#turnoutraftsaturated
      - alert: TurnoutWritesWithoutLeader
        expr: increase(turnout_raft_proposals_total{result="no_leader"}[5m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Writes through {{ $labels.instance }} find no leader"
          description: "{{ $value }} in 5 minutes were not written."
          action: |-
            Writes were refused for [lack of a leader](docs/alerts.md#turnoutnoleader). It is safe to retry them.
          runbook: docs/alerts.md#turnoutwriteswithoutleader
      - alert: TurnoutWritesUnknown
        expr: increase(turnout_raft_proposals_total{result="unknown"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "The outcome of writes through {{ $labels.instance }} is unknown"
          description: "{{ $value }} in 15 minutes may or may not have taken effect, because the leader was lost meanwhile."
          action: |-
            Writes may or may not have taken effect, so read before you retry. Bindings retry automatically. A few are
            normal when the leader changes; otherwise check the [disks](docs/alerts.md#turnoutlogwritesslow).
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
          action: |-
            Enlarge the file system of `data_dir`, or remove other files. It must hold four snapshots and the log file,
            which never shrinks.
          runbook: docs/alerts.md#turnoutdisklow
      - alert: TurnoutDiskFull
        expr: turnout_alarm{alarm="disk_full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The file system of {{ $labels.instance }}'s data_dir is full or nearly full"
          description: "Its writes wait, or soon will. Devices are served from memory. Writes continue by themselves when there is space."
          action: |-
            Writes [will soon wait or fail](docs/reference/health.md#disk_full); devices are still served. Free some
            space, and the gateway recovers. Never delete anything below `data_dir/raft`.
          runbook: docs/alerts.md#turnoutdiskfull
      - alert: TurnoutDiskHung
        expr: turnout_alarm{alarm="disk_hung"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A disk write on {{ $labels.instance }} does not return"
          description: "The gateway has left Raft so that the others can elect a leader. Devices are served from memory."
          action: |-
            The gateway serves devices but takes no part in elections until the write returns. **Drain it before you
            kill it**: the process may not die, and its connections would hang. Check the volume, the controller and
            `dmesg`.
          runbook: docs/alerts.md#turnoutdiskhung
      - alert: TurnoutDiskSlow
        expr: turnout_alarm{alarm="disk_slow"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} take seconds"
          description: "The gateway is not ready while this lasts."
          action: |-
            The gateway is not ready until writes are fast again. Check the load on its storage; a large snapshot can
            cause this.
          runbook: docs/alerts.md#turnoutdiskslow
      - alert: TurnoutDiskFailed
        expr: turnout_alarm{alarm="disk_failed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} refuses writes"
          description: "Writes are repeated until they succeed, or no snapshot can be written. Devices are served from memory. GET /v1/status has the error."
          action: |-
            Devices are still served. If `turnout status` shows an I/O error, save a backup, drain the gateway, and move
            `data_dir` with all its files to a new disk. With `no snapshot: …`, the log grows until a snapshot succeeds.
          runbook: docs/alerts.md#turnoutdiskfailed
      - alert: TurnoutLogWritesSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(turnout_raft_store_duration_seconds_bucket{op="log"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred writes to the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Every write of the cluster waits for a majority of such writes."
          action: |-
            Slow fsyncs on voters delay every write. Look for shared storage, a throttled cloud volume or a spinning
            disk.
          runbook: docs/alerts.md#turnoutlogwritesslow
      - alert: TurnoutSnapshotsMissing
        expr: turnout_raft_applied_index - turnout_raft_last_snapshot_index > 1000000 + turnout_tables_devices / 4
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} has not taken a snapshot for a long time"
          description: "{{ $value }} log entries since the last one. The log grows, and a restart takes long."
          action: |-
            The log grows, and restarts take longer. Check free space and [disk
            errors](docs/alerts.md#turnoutdiskfailed). At very high write rates, raise the rule's threshold.
          runbook: docs/alerts.md#turnoutsnapshotsmissing
      - alert: TurnoutSnapshotDamaged
        expr: turnout_alarm{alarm="snapshot_damaged"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A snapshot of {{ $labels.instance }} is damaged"
          description: "The gateway used the log or an older snapshot instead. Its disk or memory corrupts data."
          action: |-
            Nothing was lost, and the next good snapshot ends the alert. If it returns, replace the disk and test the
            memory.
          runbook: docs/alerts.md#turnoutsnapshotdamaged
      - alert: TurnoutSnapshotLoop
        expr: turnout_alarm{alarm="snapshot_loop"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A gateway gets the same snapshot again and again and does not catch up"
          description: "GET /v1/status of {{ $labels.instance }} names it. It will not recover by itself."
          action: |-
            A gateway never catches up. Let it [join as a new gateway](docs/tasks/gateways.md#replace-a-gateway).
          runbook: docs/alerts.md#turnoutsnapshotloop
      - alert: TurnoutReplicationStuck
        expr: turnout_alarm{alarm="replication_stuck"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A follower of {{ $labels.instance }} answers but applies nothing"
          description: "GET /v1/status of the leader names it. Its tables become outdated, and it may be a voter that the quorum needs."
          action: |-
            A follower has applied no pending entry for twenty election timeouts. Check its disk and alarms, then
            restart the leader. As a last resort, let the follower [join as a new gateway](docs/tasks/gateways.md#replace-a-gateway).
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
          action: |-
            At this write rate, a gateway that needs a snapshot may never catch up. Pause imports or limit new devices,
            and give the slowest gateway more CPU.
          runbook: docs/alerts.md#turnoutrestoreoutlastslog
      - alert: TurnoutBackupOld
        expr: time() - max by (job) (turnout_backup_last_success_timestamp_seconds > 0) > 93600
        labels: {severity: warning}
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old"
          description: "The limit of 26 hours fits daily backups. Set it a little above your backup.every."
          action: |-
            The last [scheduled backup](docs/tasks/backup.md#scheduled-backups) is old. Run `turnout snapshot save FILE`, then look for
            `backup` in the leader's log. Without a schedule, this alert never fires.
          runbook: docs/alerts.md#turnoutbackupold
      - alert: TurnoutBackupFails
        expr: turnout_alarm{alarm="backup_failed"} == 1 or increase(turnout_backup_failures_total[6h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A backup by {{ $labels.instance }} failed"
          description: "Within the last 6 hours. GET /v1/status or the log has the error."
          action: |-
            The gateway logs the error and retries. Check the space and permissions of `backup.dir` on every gateway.
          runbook: docs/alerts.md#turnoutbackupfails
      - alert: TurnoutRestoreUnconfirmed
        expr: turnout_alarm{alarm="restore_unconfirmed"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A restore begun on {{ $labels.instance }} was not confirmed by its cluster"
          description: "It is unknown whether the gateways have the restored tables or the previous ones."
          action: |-
            A restore may not have taken effect. Compare index, checksum and device count in `turnout status` on all
            gateways. If they have the old tables, [restore again](docs/tasks/backup.md#restore).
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
          action: |-
            Once its peer certificate expires, a restarted gateway is isolated. [Renew it](docs/tasks/security.md#renewal), or
            check the [automatic renewal](docs/tasks/security.md#renewal). If only one gateway complains, check its clock.
          runbook: docs/alerts.md#turnoutcertificateends
      - alert: TurnoutCertificateNotRead
        expr: turnout_alarm{alarm="certificate_reload"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The files of peer.tls on {{ $labels.instance }} cannot be read"
          description: "The previous certificate stays in use until it expires. GET /v1/status names the file."
          action: |-
            The new peer certificate is broken, does not match its key, or names another gateway. The old one stays in
            use until you correct the files.
          runbook: docs/alerts.md#turnoutcertificatenotread
      - alert: TurnoutListenerCertificateEnds
        expr: turnout_listener_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days"
          description: "In {{ $value | humanizeDuration }}. After that, devices refuse to connect."
          action: |-
            Install a new certificate, or devices will fail to connect with TLS.
          runbook: docs/alerts.md#turnoutlistenercertificateends
      - alert: TurnoutAPICertificateEnds
        expr: turnout_api_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the admin API of {{ $labels.instance }} expires within 14 days"
          description: "In {{ $value | humanizeDuration }}."
          action: |-
            Install a new certificate, or API clients, Prometheus and load balancer checks will fail.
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
          action: |-
            A CA for devices (`client_ca_file`), for brokers (`--tls-ca`) or in a listener's chain expires. Add the new
            CA to that file, and remove the old one once it is unused.
          runbook: docs/alerts.md#turnoutauthorityends
      - alert: TurnoutFileNotRead
        expr: turnout_alarm{alarm="file_reload"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read a changed file"
          description: "What it read before stays in use. GET /v1/status names the file."
          action: |-
            A changed certificate, key, CA, revocation list or tokens file is unusable. The old content stays in use
            until you correct it. Gateways reload changed files without dropping connections, and log why they reject
            one.
          runbook: docs/alerts.md#turnoutfilenotread
      - alert: TurnoutRevocationListOverdue
        expr: turnout_alarm{alarm="revocation_list"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A revocation list on {{ $labels.instance }} is overdue"
          description: "It stays in use, but certificates that were revoked since are accepted. GET /v1/status names the file."
          action: |-
            Recently revoked certificates are still accepted. Check the job that fetches the list.
          runbook: docs/alerts.md#turnoutrevocationlistoverdue
      - alert: TurnoutMissingValue
        expr: turnout_alarm{alarm="missing_value"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A configuration key of {{ $labels.instance }} has no value"
          description: "A protection may be off. GET /v1/status names the key and its line."
          action: |-
            A key that protects access or locates data has no value, so a protection may be off. Give it a value or
            remove it, then restart or upgrade the gateway. SIGHUP does not read the configuration again.
          runbook: docs/alerts.md#turnoutmissingvalue
      - alert: TurnoutClockSkew
        expr: turnout_alarm{alarm="clock_skew"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the others"
          description: "Certificates depend on the clock; routes and elections do not. GET /v1/status has the difference."
          action: |-
            A wrong clock can make certificates fail and isolate a gateway. Check time synchronisation on the host that
            differs from most.
          runbook: docs/alerts.md#turnoutclockskew
      - alert: TurnoutGossipKey
        expr: turnout_alarm{alarm="gossip_key"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} receives gossip encrypted with an unknown key"
          description: "A gateway has other keys, during a rotation or by mistake, or a stranger sends to the port."
          action: |-
            This is normal during a [key rotation](docs/tasks/security.md#gossip-keys). Otherwise compare `gossip_keys_file` on all
            gateways, and look for other senders to the gossip port.
          runbook: docs/alerts.md#turnoutgossipkey
      - alert: TurnoutGossipConflict
        expr: turnout_alarm{alarm="gossip_conflict"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Two gateways have the same id, as seen by {{ $labels.instance }}"
          description: "A data directory was copied and both run. Stop one of them."
          action: |-
            Two gateways run from copies of one `data_dir`, and vote as one. Stop the copy at once, and move its
            directory aside.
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
          action: |-
            Gateways cannot serve devices. Run `turnout refusal list --by reason`, and look up the
            [reasons](docs/reference/refusals.md#reasons).
          runbook: docs/alerts.md#turnoutconnectsfail
      - alert: TurnoutConnectsHeldBack
        expr: sum by (job, instance, result) (rate(turnout_connects_total{result=~"gateway_rate|cluster_rate|node_rate|source_rate"}[5m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} refuses devices because of a rate limit ({{ $labels.result }})"
          description: "{{ $value }} per second for 15 minutes. After an outage this should end sooner."
          action: |-
            A [rate limit](docs/tasks/limits.md) refuses devices, which is normal after an outage. If it persists, the
            limit is too low, or a few sources reconnect constantly (`source_rate`).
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
          action: |-
            If you just changed the certificate, roll back: devices distrust its CA, or the chain is incomplete.
            Otherwise look for port scans and expired device certificates.
          runbook: docs/alerts.md#turnouttlshandshakesfail
      - alert: TurnoutSlowConnects
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(turnout_connect_duration_seconds_bucket[5m]))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in a hundred devices waits {{ $value | humanizeDuration }} for its CONNACK on {{ $labels.instance }}"
          description: "Broker nodes answer slowly, or the first ones do not answer."
          action: |-
            Devices wait seconds for their CONNACK. Look for `timeout` and `dial` in `turnout_upstream_attempts_total`,
            and for slow authentication at the brokers.
          runbook: docs/alerts.md#turnoutslowconnects
      - alert: TurnoutSessionsNearLimit
        expr: sum by (job, instance) (turnout_sessions) / on (job, instance) turnout_sessions_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanizePercentage }} of max_sessions. Add a gateway, or raise the limit of open files."
          action: |-
            New devices will soon get "server busy". Add a gateway, or raise `max_sessions` and the limit of open files.
          runbook: docs/alerts.md#turnoutsessionsnearlimit
      - alert: TurnoutMemoryBudget
        expr: turnout_alarm{alarm="memory_budget"} == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients that exceed its memory budget"
          description: "Connected devices are not affected. GET /v1/status names the pool."
          action: |-
            The pool of the [memory budget](docs/reference/sizing.md#memory-budget) that the alarm names was full. Look for the reason
            `memory` among the [refusals](docs/reference/refusals.md). If those clients are legitimate, give the gateway
            more memory.
          runbook: docs/alerts.md#turnoutmemorybudget
      - alert: TurnoutSourcePorts
        expr: turnout_alarm{alarm="source_ports"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is short of source ports for connections to its brokers"
          description: "With none left, devices get another node or \"server unavailable\". GET /v1/status names the node."
          action: |-
            The gateway is running out of [source ports](docs/reference/sizing.md#source-ports) for the node that the alarm names;
            devices will fall back to others. `ss -tn state time-wait dst NODE` lists the ports that ended connections
            still hold.
          runbook: docs/alerts.md#turnoutsourceports
      - alert: TurnoutAcceptErrors
        expr: rate(turnout_accept_errors_total[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Listener {{ $labels.listener }} of {{ $labels.instance }} cannot accept connections"
          description: "The gateway is out of file descriptors or memory. The log has the error."
          action: |-
            Devices get no answer, because the gateway is out of memory or [file
            descriptors](docs/alerts.md#turnoutfiledescriptors).
          runbook: docs/alerts.md#turnoutaccepterrors
      - alert: TurnoutBindingsLost
        expr: sum by (job, instance) (increase(turnout_bindings_total{result=~"full|failed|unknown"}[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Gateway {{ $labels.instance }} does not record where devices are"
          description: "{{ $value }} bindings were lost in 15 minutes. The devices are connected, and the hash leads them to the same nodes while those exist."
          action: |-
            Devices are served, but not recorded until their next CONNECT. `full` means too many new devices; `failed`
            and `unknown` mean [no leader](docs/alerts.md#turnoutnoleader).
          runbook: docs/alerts.md#turnoutbindingslost
      - alert: TurnoutBindingsWait
        expr: turnout_binding_age_seconds > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Bindings wait to be written on {{ $labels.instance }}"
          description: "The oldest has waited for {{ $value | humanizeDuration }}: there is no leader, or it cannot keep up."
          action: |-
            Bindings queue up, and are lost when the queue is full. Check the [leader](docs/alerts.md#turnoutnoleader),
            its [load](docs/alerts.md#turnoutraftsaturated) and the [disks](docs/alerts.md#turnoutlogwritesslow).
          runbook: docs/alerts.md#turnoutbindingswait
      - alert: TurnoutNewDevicesHeldBack
        expr: sum by (job, result) (increase(turnout_bindings_total{result=~"cluster_full|over_budget"}[15m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "New devices are not recorded: {{ $labels.result }}"
          description: "{{ $value }} in 15 minutes. They are connected all the same. A cluster has reached a limit for new devices, or somebody invents devices."
          action: |-
            New devices are served but not recorded. If they are yours, raise the [limits](docs/tasks/limits.md#limit-new-devices).
            Otherwise a client with valid credentials invents names: find and block it at the broker.
          runbook: docs/alerts.md#turnoutnewdevicesheldback
      - alert: TurnoutRingsOutdated
        expr: turnout_rings_outdated > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} cannot build the hash ring of {{ $value }} clusters"
          description: "It uses the previous ring, if there is one. New devices may get another node than on other gateways."
          action: |-
            This gateway may choose other nodes than its peers. It logs why (`ring of a cluster could not be built`).
            Upgrade it if it lacks the algorithm; otherwise please report a bug.
          runbook: docs/alerts.md#turnoutringsoutdated
      - alert: TurnoutMoveStopped
        expr: turnout_alarm{alarm="move"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A move of devices has stopped itself"
          description: "Devices that have moved stay where they are. GET /v1/moves has the cause."
          action: |-
            A [move stopped itself](docs/tasks/moves.md), and `turnout move show` says why. Resume, cancel or revert it.
          runbook: docs/alerts.md#turnoutmovestopped

  - name: turnout-brokers
    rules:
      - alert: TurnoutClusterDown
        expr: turnout_alarm{alarm="cluster_down"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A cluster has no usable node"
          description: "Its devices cannot connect. turnout status names the cluster."
          action: |-
            No gateway can use any node of a cluster. `turnout cluster show NAME` has the causes. Check the brokers, the
            network, and the TLS and PROXY settings. Remove the cluster if it is unused.
          runbook: docs/alerts.md#turnoutclusterdown
      - alert: TurnoutClusterRefusing
        expr: turnout_alarm{alarm="cluster_refusing"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A cluster refuses most of its known devices"
          description: "Its nodes answer, but devices get no connections. turnout status names the cluster."
          action: |-
            Brokers refuse most known devices. `turnout refusal list --cluster NAME --since 1m` has their answers. Check
            their authentication backend, licence and connection limits.
          runbook: docs/alerts.md#turnoutclusterrefusing
      - alert: TurnoutSessionsLost
        expr: turnout_alarm{alarm="sessions_lost"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A cluster lost most of its connections"
          description: "Nobody ordered that, and the devices are not back. turnout status names the cluster."
          action: |-
            Most connections of a cluster ended unexpectedly. `turnout device log KEY` says which side closed. Check the
            brokers, the load balancer and the devices' network. The alarm ends when they return, or after three
            minutes.
          runbook: docs/alerts.md#turnoutsessionslost
      - alert: TurnoutStandby
        expr: turnout_alarm{alarm="standby"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A cluster does not answer, and its standby has the devices"
          description: "They have new connections there. GET /v1/status of {{ $labels.instance }} names the cluster."
          action: |-
            A cluster is unreachable, so its devices use the [standby](docs/tasks/failover.md). Fix the causes in
            `turnout cluster show`, and they return automatically.
          runbook: docs/alerts.md#turnoutstandby
      - alert: TurnoutStandbyWithoutQuorum
        expr: turnout_alarm{alarm="standby_without_quorum"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Gateway {{ $labels.instance }} has switched a standby without a quorum"
          description: "A site is lost or cut off. Gateways that this one does not reach may use the other cluster."
          action: |-
            A gateway without a leader has [switched a standby by itself](docs/tasks/failover.md#survive-the-loss-of-a-site). Bring back most
            voters, or the network to them.
          runbook: docs/alerts.md#turnoutstandbywithoutquorum
      - alert: TurnoutSubscriptionSets
        expr: turnout_alarm{alarm="subscription_sets"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The table of subscription sets is full"
          description: "Devices with new topic filters would lose them in a move."
          action: |-
            The [table of subscription sets](docs/reference/cli.md#turnout-help-carry-subscriptions) is full. A device with a filter that no other
            device has now counts as unknown, and must subscribe again after a move. Other devices are not affected. A
            set goes with its last device, so remove the records of devices that are gone, or that subscribe to ever new
            filters.
          runbook: docs/alerts.md#turnoutsubscriptionsets
      - alert: TurnoutClusterCapacity
        expr: turnout_alarm{alarm="cluster_capacity"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A cluster is nearly full, or would overfill its standby"
          description: "turnout health --fleet names the cluster."
          action: |-
            `turnout health --fleet` names the cluster. Add nodes and raise its `--capacity`, or [move devices to
            another cluster](docs/tasks/balancing.md).
          runbook: docs/alerts.md#turnoutclustercapacity
      - alert: TurnoutRebalance
        expr: turnout_alarm{alarm="rebalance"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The gateways are uneven, and their rebalance has stopped itself"
          description: "turnout gateway rebalance --status has the cause."
          action: |-
            `turnout gateway rebalance --status` says why the rebalance stopped. [Remove the
            cause](docs/tasks/balancing.md#if-it-fails), and start another.
          runbook: docs/alerts.md#turnoutrebalance
      - alert: TurnoutNoNodeUp
        expr: >-
          turnout_upstream_nodes{state="up"} == 0
          and on (job, instance, cluster) sum by (job, instance, cluster) (turnout_upstream_nodes) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} is up"
          description: "According to its management API."
          action: |-
            No node is reported as running. If devices still connect (`turnout_upstream_attempts_total`), the management
            API is wrong. Discovery removes no node for this.
          runbook: docs/alerts.md#turnoutnonodeup
      - alert: TurnoutNodesFail
        expr: >-
          sum by (job, cluster) (rate(turnout_upstream_attempts_total{result=~"dial|timeout|cannot_serve|bad_answer|tls"}[5m]))
          / sum by (job, cluster) (rate(turnout_upstream_attempts_total[5m])) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Nodes of cluster {{ $labels.cluster }} do not accept devices"
          description: "{{ $value | humanizePercentage }} of the attempts for 5 minutes."
          action: |-
            Some nodes fail, and others take their devices.

            | `result` | the node |
            |---|---|
            | `dial` | is unreachable |
            | `timeout` | sends no CONNACK |
            | `cannot_serve` | reports that it cannot serve |
            | `tls` | has an unacceptable certificate |
            | `bad_answer` | does not speak MQTT |
          runbook: docs/alerts.md#turnoutnodesfail
      - alert: TurnoutDiscoveryAlarm
        expr: turnout_upstream_alarms > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Discovery of cluster {{ $labels.cluster }} has an alarm: {{ $labels.kind }}"
          description: "`turnout cluster show {{ $labels.cluster }}` has the details."
          action: |-
            Gateways keep using the known nodes. See `turnout cluster show NAME` and the leader's log
            (`part=discovery`).

            | alarm | cause |
            |---|---|
            | `unauthorized`, `no_credential` | the management credential is wrong or missing |
            | `refused_address` | `upstream.allow` excludes the address |
            | `unlisted` | an unlisted node answers MQTT: it left its cluster or is partitioned |
            | `missing` | an unlisted node is down |
            | `probe_refused` | `upstream.allow` excludes an unlisted node |
            | `same_address` | two nodes share an address; [give each its own](docs/tasks/clusters.md) |
          runbook: docs/alerts.md#turnoutdiscoveryalarm
      - alert: TurnoutDiscoveryFails
        expr: time() - turnout_upstream_last_success_timestamp_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} could not be polled for {{ $value | humanizeDuration }}"
          description: "The known nodes stay in use; new ones are not found."
          action: |-
            New and evacuating nodes go unnoticed. Try the management URL from the leader's host.
          runbook: docs/alerts.md#turnoutdiscoveryfails
      - alert: TurnoutRemovalsHeld
        expr: turnout_upstream_removals_held > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes of cluster {{ $labels.cluster }} have disappeared and wait for an operator to remove them"
          description: "That is more than discovery removes by itself."
          action: |-
            Many nodes vanished at once, so discovery removed none. If they are gone for good, use
            `turnout cluster node remove`.
          runbook: docs/alerts.md#turnoutremovalsheld
      - alert: TurnoutClientIDConflict
        expr: turnout_alarm{alarm="client_id_conflict"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Two devices fight over one client ID at {{ $labels.instance }}"
          description: "They disconnect each other in turn. turnout device offenders names both addresses."
          action: |-
            Two devices with one client ID disconnect each other in turn. `turnout device offenders` names both
            addresses. Give one device another client ID. One address means that both are behind it, or that one program
            connects twice.
          runbook: docs/alerts.md#turnoutclientidconflict
      - alert: TurnoutRemovedNode
        expr: turnout_alarm{alarm="removed_node"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Devices of {{ $labels.instance }} are connected to a broker that the tables no longer have"
          description: "Messages to them go elsewhere, and applications may not hear them. turnout status counts them."
          action: |-
            A removal or a restore took a node or cluster out of the tables, and devices are still connected to it.
            Messages to them go elsewhere. An application hears them only until its [broker
            connection](docs/reference/cli.md#turnout-application) ends. Stop that broker, or close the connections with
            `turnout session close`. The devices then connect to a broker in the tables.
          runbook: docs/alerts.md#turnoutremovednode

  - name: turnout-integrations
    rules:
      - alert: TurnoutApplicationLeg
        expr: turnout_alarm{alarm="application_leg"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "An application on {{ $labels.instance }} misses a broker"
          description: "It does not hear the devices there. turnout application list has the cause."
          action: |-
            An application misses a broker's messages. `turnout application show` has the cause. The gateway retries,
            and the application need not reconnect.
          runbook: docs/alerts.md#turnoutapplicationleg
      - alert: TurnoutApplicationOrder
        expr: turnout_alarm{alarm="application_order"} == 1
        labels: {severity: warning}
        annotations:
          summary: "An application on {{ $labels.instance }} may have got messages in another order"
          description: "A device changed brokers while its messages waited. turnout status names the application."
          action: |-
            A device changed brokers while an application was away or missed a broker. The application got both queues,
            so it may have taken an old message for the latest one. Nothing is lost. The alarm ends after 10 minutes.
            The application's gateway and the leader both raise it, so it outlasts that gateway.
          runbook: docs/alerts.md#turnoutapplicationorder
      - alert: TurnoutApplicationRefused
        expr: turnout_alarm{alarm="application_refused"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses messages or filters of an application"
          description: "The application may not know. turnout application list names the setting that would accept them."
          action: |-
            A gateway refused a message or a filter of an application. With QoS 0 the application cannot know that.
            `turnout application list` names the topic and the [setting that would accept
            it](docs/reference/refusals.md#messages-and-filters-of-applications). The alarm ends 10 minutes after the
            last refusal, or when you remove the application.
          runbook: docs/alerts.md#turnoutapplicationrefused
      - alert: TurnoutApplicationDropped
        expr: turnout_alarm{alarm="application_dropped"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has dropped messages to or from an application"
          description: "They will never arrive, and their senders do not know. turnout application list has the cause."
          action: |-
            A gateway took a message to or from an application and could not deliver it. The sender will not repeat it.
            `turnout application list` names the last topic and the
            [remedy](docs/reference/refusals.md#messages-and-filters-of-applications). Apply it, then send the messages
            again. The alarm ends 10 minutes after the last drop, or when you remove the application.
          runbook: docs/alerts.md#turnoutapplicationdropped
      - alert: TurnoutSharedTopicMember
        expr: turnout_alarm{alarm="shared_topic_member"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Messages of a shared topic do not cross at a broker"
          description: "turnout topic show has the cause."
          action: |-
            A broker of a [shared topic](docs/tasks/shared-topics.md) is unreachable, refuses the login or the filter,
            or may lack retained values. `turnout topic show FILTER` has the cause. The other brokers go on.
          runbook: docs/alerts.md#turnoutsharedtopicmember
      - alert: TurnoutSharedTopicLoss
        expr: turnout_alarm{alarm="shared_topic_loss"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shared topic has lost messages"
          description: "Their senders do not know. turnout topic show counts them."
          action: |-
            A broker missed messages of a shared topic, or dropped its own before a gateway fetched them.
            `turnout topic show FILTER` counts them and names the [cause](docs/reference/guarantees.md#shared-topics). The alarm ends
            10 minutes after the last loss.
          runbook: docs/alerts.md#turnoutsharedtopicloss
      - alert: TurnoutSharedTopicOrder
        expr: turnout_alarm{alarm="shared_topic_order"} == 1
        labels: {severity: warning}
        annotations:
          summary: "Devices may have got shared messages out of order"
          description: "Their old broker had missed some. turnout health names the devices."
          action: |-
            Carried devices got [late messages](docs/reference/guarantees.md#shared-topics) from their new broker. If the order
            matters, publish the present state again. The alarm ends 10 minutes after the last such device.
          runbook: docs/alerts.md#turnoutsharedtopicorder
      - alert: TurnoutSharedTopicStopped
        expr: turnout_alarm{alarm="shared_topic_stopped"} == 1
        labels: {severity: critical}
        annotations:
          summary: "A shared topic is stopped"
          description: "A bridge between its brokers or a restore has stopped it. See turnout topic show."
          action: |-
            A [bridge between two brokers](docs/tasks/shared-topics.md) brought messages back, so the gateways no longer
            carry the topic. Remove the topic from the bridge, then run `turnout topic share FILTER` again.
            A [restore](docs/tasks/backup.md#restore) on other gateways without `--resume-shared-topics` stops it too.
          runbook: docs/alerts.md#turnoutsharedtopicstopped
      - alert: TurnoutApplicationAway
        expr: turnout_alarm{alarm="application_away"} == 1
        labels: {severity: warning}
        annotations:
          summary: "A broker keeps no messages for an absent application"
          description: "It lacks the subscriptions. turnout application list names the application and the broker."
          action: |-
            A broker keeps no messages for an absent application, because it was added later or a backup was restored.
            Start the application, or [remove it](docs/tasks/applications.md).
          runbook: docs/alerts.md#turnoutapplicationaway
      - alert: TurnoutApplicationReach
        expr: turnout_alarm{alarm="application_reach"} == 1
        labels: {severity: critical}
        annotations:
          summary: "Devices went to a cluster that an application does not list"
          description: "The application no longer hears them. turnout status names it and the cluster."
          action: |-
            A move, a rule or a standby took connected devices to a cluster that an application's listener does not
            list, so the application misses their messages. Add the cluster to the listener's `clusters`, or bring the
            devices back. If the application is not meant to hear moved devices, [confirm their new
            cluster](docs/reference/health.md#application_reach).
          runbook: docs/alerts.md#turnoutapplicationreach
      - alert: TurnoutRegistry
        expr: turnout_alarm{alarm="registry"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The registry does not tell {{ $labels.instance }} where unknown devices belong"
          description: "They get the fallback of the policy ask. GET /v1/status has the cause."
          action: |-
            Your [registry](docs/tasks/registry.md) fails, so unknown devices get the fallback. The alarm names the
            cause. It ends with the next answer, or 10 minutes after the last request.
          runbook: docs/alerts.md#turnoutregistry
      - alert: TurnoutWebhook
        expr: turnout_alarm{alarm="webhook"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The webhook's receiver misses events of {{ $labels.instance }}"
          description: "Events were dropped, or the receiver takes none. GET /v1/status has the cause."
          action: |-
            Your [receiver](docs/tasks/webhook.md) accepts no events. The alarm names the cause and counts dropped
            events. It ends 10 minutes after the last drop.
          runbook: docs/alerts.md#turnoutwebhook

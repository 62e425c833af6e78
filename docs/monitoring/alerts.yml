# Alert rules for Prometheus. "Monitoring" in ../operating.md says what to do about each.
groups:
  - name: quorate
    rules:
      - alert: QuorateClusterDown
        expr: absent(quorate_sessions)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No node serves metrics."}
      - alert: QuorateNodeDown
        expr: up == 0 and on (job, instance) last_over_time(quorate_sessions[1d]) >= 0
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "A node does not serve its metrics."}
      - alert: QuorateOverloaded
        expr: min_over_time(quorate_queued_statements[2m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Transactions wait for their start, because the node's threads are busy."}
      - alert: QuorateRangesUnavailable
        expr: quorate_shard_ranges_without_leader > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Ranges have no leader."}
      - alert: QuorateRangesUnderReplicated
        expr: quorate_shard_ranges_short > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Ranges have too few replicas with their data."}
      - alert: QuorateConstraintsUnmet
        expr: quorate_shard_ranges_misplaced > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Too few nodes meet the constraints of a table."}
      - alert: QuorateReplicasLagging
        expr: quorate_shard_replicas_lagging > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Replicas are silent or far behind their leader."}
      - alert: QuorateDiskAlmostFull
        expr: quorate_shard_disk_free_bytes < quorate_shard_disk_used_bytes / 4
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk has little free space."}
      - alert: QuorateDiskFull
        expr: quorate_shard_disk_below_reserve == 1
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "Free space is below the reserve."}
      - alert: QuorateDiskHangs
        expr: quorate_shard_disk_hung == 1
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "A write to the disk does not return."}
      - alert: QuorateSlowSyncs
        expr: rate(quorate_shard_log_sync_seconds_total[5m]) / rate(quorate_shard_log_syncs_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A sync of the Raft log takes more than 50 ms on average."}
      - alert: QuorateWritesStalled
        expr: quorate_shard_engine_stalled == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Compactions cannot keep up, and writes are slowed."}
      - alert: QuorateClockOff
        expr: quorate_shard_clock_off == 1
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The clock is too far from the other nodes' clocks."}
      - alert: QuorateWallClockWrong
        expr: abs(quorate_shard_clock_wall_ahead_seconds) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The wall clock differs from the time that the node uses."}
      - alert: QuorateInconsistency
        expr: increase(quorate_inconsistencies_total[1h]) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "A check has found wrong data."}
      - alert: QuorateClientsCannotReachData
        expr: sum by (instance) (rate(quorate_errors_total{sqlstate=~"57P03|40003"}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Statements fail because ranges do not answer."}
      - alert: QuorateBackupOld
        expr: time() - max(quorate_backup_timestamp_seconds) > 26 * 3600
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "No node knows of a backup from the last 26 hours."}
      - alert: QuorateBackupFailed
        expr: increase(quorate_backup_failures_total[1h]) > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "A backup has failed."}
      - alert: QuorateOldBackupsStay
        expr: increase(quorate_backup_retention_failures_total[1d]) > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "A schedule could not delete its old backups: see SHOW SCHEDULES."}
      - alert: QuoratePreparedTransactionForgotten
        expr: max(quorate_prepared_oldest_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A transaction has been prepared for five minutes, and keeps its locks. See pg_prepared_xacts."}
      - alert: QuorateSlotBehind
        expr: max by (slot) (quorate_slot_lag_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A replication slot is half an hour behind, and keeps old versions on all disks."}
      - alert: QuorateSlotLost
        expr: max(quorate_slots_lost) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "A replication slot is lost. Its consumer has to start again with a new copy."}
      - alert: QuorateSubscriptionFails
        expr: max(quorate_subscriptions_failing) > 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "A subscription applies no changes, and its publisher keeps them. See SHOW SUBSCRIPTIONS."}
      - alert: QuorateSubscriptionMissesRows
        expr: max(delta(quorate_subscriptions_missing_rows[6h])) > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "A subscription has found no row for a change, so it differs from its publisher. See SHOW SUBSCRIPTIONS."}
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within two weeks."}

# Alerts of Holdfast for Prometheus 2.x and 3.x; docs/operations/monitoring.md says how to use them.
# Written by `npm run generate` from src/server/monitoring/alerts/alert-rules.ts: change that, not this.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastHighErrorRate
        expr: sum without (type) (holdfast_errors_per_minute) > 10 or (sum without (type)
          (holdfast_errors_per_minute) > 5 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastHighErrorRate",alertstate="firing"})
        labels:
          severity: warning
        annotations:
          summary: More than 10 errors in a minute
          description: Client requests are failing, or the node has disk, network or peer errors.
          action: Find the codes in `holdfast_errors_total` and run `holdfast explain CODE`. Background errors
            are in the log.
      - alert: HoldfastNodeSaturated
        expr: holdfast_slow_calls_per_minute > 70 or (holdfast_slow_calls_per_minute > 35 and ignoring
          (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastNodeSaturated",alertstate="firing"})
        for: 120s
        labels:
          severity: warning
        annotations:
          summary: More than 70 row calls were slow or timed out in a minute
          description: The node receives more work than it can finish, so clients wait or time out. Its log
            and webhook name the costliest query.
          action: Run `holdfast top` to see the costliest queries and their clients. Add an index, reduce the
            load, or add CPU cores or nodes.
      - alert: HoldfastDataCorruption
        expr: holdfast_errors_per_hour{type="corruption"} > 0
        labels:
          severity: critical
        annotations:
          summary: Data corruption was detected within the last hour
          description: Stored data failed a checksum, or a replica diverged. Corrupt data is never returned
            and is repaired from peers if possible, but the disk may be failing.
          action: Find the file and offset in the log. Check the disk (SMART, kernel log) and the memory, and
            replace the host if either is suspect.
      - alert: HoldfastCommittedWritesLost
        expr: holdfast_stale_data_quarantined{cause="contradiction"} > 0
        labels:
          severity: critical
        annotations:
          summary: The cluster lost writes that this node had committed
          description: A quorum formed without those writes, usually because another node started from an old
            copy of its disk. This node quarantined its data, which still holds them, and rejoined.
          action: Find the data with `holdfast quarantine list` and recover the writes that you need from it.
            `holdfast quarantine delete` deletes it and clears the alert.
      - alert: HoldfastNodeRolledBack
        expr: holdfast_stale_data_quarantined{cause="rollback"} > 0
        labels:
          severity: warning
        annotations:
          summary: This node started from an old copy of its data directory
          description: The node quarantined the copy and rejoined as a new replica. The copy still takes disk
            space.
          action: Do not restore disk snapshots of single members. `holdfast quarantine delete` deletes the
            copy and clears the alert.
      - alert: HoldfastRecoveryFailed
        expr: (holdfast_storage_state{state="degraded"} > 0) unless ignoring (state)
          holdfast_storage_repair_progressing > 0
        for: 300s
        labels:
          severity: critical
        annotations:
          summary: Storage has not recovered within 5 minutes
          description: A storage component rejects writes or is waiting for peers; a repair that makes
            progress does not count. The node keeps retrying, and its groups stay available while
            the other replicas have a quorum.
          action: See `/healthz?format=json` for the cause, then free space, repair the disk or start the
            missing peers. No restart is needed; `RESUME` retries immediately.
      - alert: HoldfastStorageNeedsOperator
        expr: holdfast_storage_state{state="needs-operator"} > 0
        labels:
          severity: critical
        annotations:
          summary: Storage recovery needs an operator
          description: A replica has stopped, or its peers cannot repair it. Another failure may cause quorum
            loss.
          action: Fix the cause shown by `/healthz?format=json`, then send `RESUME`. If that fails, replace
            the node, using an empty data directory.
      - alert: HoldfastPasswordMissing
        expr: holdfast_password_missing > 0
        labels:
          severity: warning
        annotations:
          summary: The node has users but no password, so a client that does not log in is an administrator
          description: Any client that reaches this node can bypass the permissions of the users, and change
            them.
          action: Restart the node with `password-file`. Until then, `CONFIG SET requirepass` protects new
            connections.
      - alert: HoldfastClockSetBack
        expr: holdfast_clock_offset_seconds > 0
        labels:
          severity: warning
        annotations:
          summary: The host's clock was set back
          description: The clock is wrong now, or was ahead before. The value is the offset in seconds. TTLs,
            delays and leases keep their remaining time.
          action: Check the host's clock, and correct it if it is wrong. Once it is right, run `holdfast
            cluster accept-clock`.
      - alert: HoldfastBackupFailed
        expr: holdfast_backup_failed > 0
        labels:
          severity: warning
        annotations:
          summary: The last backup attempt on this node failed
          description: Existing backups are unchanged. A scheduled backup is retried after five minutes.
          action: Run `holdfast backup status` for the cause and remedy.
      - alert: HoldfastBackupDamaged
        expr: holdfast_backup_newest_damaged > 0
        labels:
          severity: critical
        annotations:
          summary: The newest backup cannot be restored
          description: An object of the newest backup, or of the archive after it, is missing or corrupt. The
            cluster is taking another backup, which clears the alert.
          action: Run `holdfast backup status` for the object, and to see that the new backup makes progress.
      - alert: HoldfastBackupsLost
        expr: holdfast_backup_lost > 0
        labels:
          severity: critical
        annotations:
          summary: Earlier backups are gone from the store
          description: Something other than retention or `holdfast backup delete` has removed backups, so
            their states cannot be restored. A new backup does not clear the alert.
          action: Run `holdfast backup status` for the name of a lost backup. Put the backups back, or accept
            the loss with `holdfast backup delete --force NAME`.
      - alert: HoldfastBackupStoreUnreadable
        expr: holdfast_backup_store_unreadable > 0
        labels:
          severity: critical
        annotations:
          summary: The stored backups cannot be read
          description: The store is missing, refuses the node or does not respond. A restore would probably
            fail too.
          action: Run `holdfast backup status` for the cause.
      - alert: HoldfastBackupStoreLostData
        expr: holdfast_backup_recent_damage > 0
        labels:
          severity: warning
        annotations:
          summary: Backup objects were found missing or corrupt within the last day
          description: The backups that need those objects cannot be restored. Later backups do not need them.
          action: Check the location for a lifecycle rule, another writer or a failing disk. `holdfast backup
            list` marks the damaged backups, and deleting them clears the alert.
      - alert: HoldfastBackupProofOverdue
        expr: holdfast_backup_proof_overdue_seconds > 0
        for: 120s
        labels:
          severity: warning
        annotations:
          summary: The newest backup has objects that were not read within `backup-keep`
          description: The node cannot read the store, or not fast enough. The value is the age of the proof
            in seconds.
          action: Run `holdfast backup status` for the cause. If it shows none, raise `backup-keep`.
      - alert: HoldfastBackupHistoryAmbiguous
        expr: holdfast_backup_rival_histories > 0
        labels:
          severity: warning
        annotations:
          summary: The backup location holds diverging histories of this cluster
          description: A copy, a rollback or a restore has other writes than this cluster. A restore needs
            `--cluster`, and so may a promotion.
          action: Run `holdfast backup history`. Give a test copy its own `backup-to`, and remove the unwanted
            history with `holdfast backup delete --force`.
      - alert: HoldfastArchiveLagging
        expr: holdfast_archive_lag_seconds > 60 or (holdfast_archive_lag_seconds > 30 and ignoring
          (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastArchiveLagging",alertstate="firing"})
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: Writes older than 1 minute cannot be restored from the archive
          description: The object store is failing, a group is unavailable, slots are moving, or the archive
            is waiting for a backup. The cluster serves normally.
          action: Run `holdfast backup status` on the control leader for the cause, and check that it has
            `archive-interval` too.
      - alert: HoldfastArchiveGap
        expr: holdfast_archive_recent_gap > 0
        labels:
          severity: warning
        annotations:
          summary: A gap was recorded in the log archive within the last hour
          description: No point in time within the gap can be restored. The node has started a backup, which
            makes later times restorable.
          action: Run `holdfast backup history` for the gap and its cause.
      - alert: HoldfastSnapshotStoreFailing
        expr: holdfast_snapshot_store_failures > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Exporting or deleting table snapshots keeps failing
          description: No snapshot is lost, but one that is not exported cannot be restored and delays the
            compaction of its table. The control leader keeps retrying.
          action: "`holdfast snapshot list` shows why an export fails, and `holdfast snapshot gc` why deletion
            does."
      - alert: HoldfastRestoreFailed
        expr: holdfast_restore_recent_failures > 0
        labels:
          severity: warning
        annotations:
          summary: A table restore has failed
          description: Its target was removed. The alert clears after 15 minutes, or when a restore to the
            same target completes.
          action: "`holdfast snapshot jobs` shows the reason. Fix it and start the restore again."
      - alert: HoldfastRestoreStuck
        expr: holdfast_restore_stalled_seconds > 120
        labels:
          severity: warning
        annotations:
          summary: A table restore has made no progress for 2 minutes
          description: The job will fail if it does not complete within `restore-timeout`.
          action: Check `holdfast snapshot jobs`, the object store, and that `holdfast status` shows a leader
            for every group.
      - alert: HoldfastNoLeader
        expr: holdfast_group_has_leader < 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: A group has no known leader
          description: Commands that need this replica time out. If all nodes report this, the group has no
            quorum; if only one does, the others may be serving.
          action: Run `holdfast doctor`. Start any node that is down, and check the network between the peer
            ports. Nothing acknowledged is lost meanwhile.
      - alert: HoldfastCommitStalled
        expr: holdfast_group_commit_stalled_seconds > 15
        labels:
          severity: critical
        annotations:
          summary: A group with pending entries has committed nothing for 15 seconds
          description: If all replicas report this, writes to the group time out. If only one does, the others
            may be serving.
          action: Run `holdfast doctor`. A majority of the replicas must be running, reach each other and
            complete WAL writes.
      - alert: HoldfastCrossGroupCalls
        expr: holdfast_recent_cross_group_calls > 0
        labels:
          severity: critical
        annotations:
          summary: Library calls fail because their data is in several groups
          description: The calls fail with `crossGroup` or `CROSSSLOT` and write nothing. Jobs that make them
            wait, and use no attempt.
          action: Move all key slots to one group with `holdfast cluster move 0-16383 GROUP`. `holdfast
            doctor` names the group.
      - alert: HoldfastSlotMoveStuck
        expr: holdfast_slot_move_stalled_seconds > 120
        labels:
          severity: warning
        annotations:
          summary: A slot migration has made no progress for 2 minutes
          description: No data is lost, and the node keeps retrying. Slots that were already frozen for the
            handover are unavailable until it completes.
          action: "`holdfast doctor` names the move. Check that its target group has a leader and free disk
            space, or cancel the move."
      - alert: HoldfastReplicaMoveStuck
        expr: holdfast_replica_move_stalled_seconds > 120
        labels:
          severity: warning
        annotations:
          summary: A replica move has made no progress for 2 minutes
          description: The new replica does not vote yet. Balancing, the rebuild of a dead node or a node
            removal waits for it.
          action: "`holdfast doctor` names the target node. Check its disk and its connection to the leader of
            the group."
      - alert: HoldfastRecoveryDiskFull
        expr: holdfast_recovery_blocked{obstacle="disk-full"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica cannot recover, because its disk is full
          description: A copy is stored beside the old state of the replica. The recovery continues once the
            data fits.
          action: Free space on the replica's node, enlarge its disk, or replace it with an empty node.
      - alert: HoldfastRecoveryHistoryLost
        expr: holdfast_recovery_blocked{obstacle="history-lost"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica cannot recover, because the log history could not hold the writes during its copy
          description: The copy was obsolete on arrival, so it is repeated. The alert clears when a copy
            succeeds.
          action: Free disk space on the group's leader and on the replica's node, raise the limit with
            `holdfast cluster set-copy-rate`, or reduce the writes.
      - alert: HoldfastRecoveryOutpaced
        expr: holdfast_recovery_blocked{obstacle="outpaced"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica cannot recover, because writes arrive faster than it catches up
          description: The replica makes progress, but its remainder has not shrunk for 3 minutes.
          action: Reduce the writes until it has caught up, or check the CPU, disk and network of the
            replica's node. The copy rate does not limit a catch-up.
      - alert: HoldfastRecoveryStalled
        expr: holdfast_recovery_blocked{obstacle="stalled"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica cannot recover, because it makes no progress
          description: It has received or applied nothing for 1 minute. The node keeps retrying.
          action: Check with `holdfast status` that the group has a healthy leader, then the disk of the
            replica's node and its connection to the leader.
      - alert: HoldfastReplicaUnhealthy
        expr: holdfast_group_healthy < 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: A replica on this node is unhealthy
          description: It rejects writes, and the group tolerates one failure fewer.
          action: Run `holdfast status` for the cause, and for the progress of a repair. After a disk error,
            the replica recovers when the disk does.
      - alert: HoldfastNodeUnreachable
        expr: holdfast_node_state{state="unreachable"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: This node has no connection to another member
          description: The other node may be down, paused or partitioned. Any group in which it votes
            tolerates one failure fewer.
          action: Start it if it is down. Otherwise check connectivity between the peer ports.
      - alert: HoldfastSlowDisk
        expr: holdfast_storage_slow_disk > 0
        labels:
          severity: warning
        annotations:
          summary: The disk of this node is hung or much slower than those of its peers
          description: The node gives up all leadership until its disk recovers. It still votes, so writes
            will wait for this disk if another node fails.
          action: Check for I/O contention, an IOPS limit or a failing disk. Replace the node if the disk does
            not recover.
      - alert: HoldfastLogStalled
        expr: holdfast_waiting_seconds{operation="log-append"} > 5 or
          (holdfast_waiting_seconds{operation="log-append"} > 1 and ignoring (alertname, alertstate,
          severity) ALERTS{alertname="HoldfastLogStalled",alertstate="firing"})
        labels:
          severity: critical
        annotations:
          summary: A WAL write has been pending for 5 seconds
          description: The disk is stalled. Leadership moves to another replica if there is one.
          action: Check for I/O contention, a failing disk or a storage network outage.
      - alert: HoldfastEngineStalled
        expr: holdfast_waiting_seconds{operation="engine-flush"} > 30 or
          (holdfast_waiting_seconds{operation="engine-flush"} > 1 and ignoring (alertname,
          alertstate, severity) ALERTS{alertname="HoldfastEngineStalled",alertstate="firing"})
        labels:
          severity: critical
        annotations:
          summary: An engine write has been pending for 30 seconds
          description: Committed entries accumulate in memory and in the WAL. Writes will block if the stall
            continues.
          action: Check for an overloaded or failing disk.
      - alert: HoldfastCollectionMemoryHigh
        expr: holdfast_collection_memory_bytes / holdfast_collection_memory_limit_bytes > 0.9 or
          (holdfast_collection_memory_bytes / holdfast_collection_memory_limit_bytes > 0.8 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastCollectionMemoryHigh",alertstate="firing"})
        labels:
          severity: warning
        annotations:
          summary: Loaded tables use more than 90 % of their memory budget
          description: At the budget, the node will reject new rows; keys, reads and deletes will continue.
          action: Delete rows, release a table, keep vectors on disk, or give the container or host more
            memory.
      - alert: HoldfastOpenFilesHigh
        expr: process_open_fds / holdfast_client_limit_fds > 0.9 or (process_open_fds /
          holdfast_client_limit_fds > 0.8 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastOpenFilesHigh",alertstate="firing"})
        labels:
          severity: warning
        annotations:
          summary: Open files exceed 90 % of the number at which new clients are refused
          description: The node keeps the last file descriptors for storage, peers and probes. Connected
            clients are still served.
          action: Close idle connections, or raise the limit on open files (ulimit -n, LimitNOFILE, or prlimit
            without a restart).
      - alert: HoldfastDiskLow
        expr: holdfast_storage_available_bytes / clamp_max(holdfast_storage_size_bytes, 107374182400) < 0.3
          or (holdfast_storage_available_bytes / clamp_max(holdfast_storage_size_bytes,
          107374182400) < 0.33 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastDiskLow",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Less than 30 % of the space of the data directory's file system is available, and less than
            30 GiB
          description: The node accepts writes as long as space is available. If it runs out, the node will
            reject writes that add data until space is freed; reads will continue.
          action: Delete data or other files, enlarge the file system, or move the node to a larger one.
      - alert: HoldfastDiskCritical
        expr: holdfast_storage_available_bytes / clamp_max(holdfast_storage_size_bytes, 107374182400) < 0.1
          or (holdfast_storage_available_bytes / clamp_max(holdfast_storage_size_bytes,
          107374182400) < 0.12 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastDiskCritical",alertstate="firing"})
        for: 60s
        labels:
          severity: critical
        annotations:
          summary: Less than 10 % of the space of the data directory's file system is available, and less than
            10 GiB
          description: The node accepts writes as long as space is available. If it runs out, the node will
            reject writes that add data until space is freed; reads will continue.
          action: Delete data or other files, enlarge the file system, or move the node to a larger one.
      - alert: HoldfastInodesLow
        expr: holdfast_storage_free_inodes / clamp_max(holdfast_storage_inodes, 1000000) < 0.3 or
          (holdfast_storage_free_inodes / clamp_max(holdfast_storage_inodes, 1000000) < 0.33 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastInodesLow",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Less than 30 % of the inodes of the data directory's file system is available, and less
            than 300,000
          description: The node accepts writes as long as inodes are free. If they run out, it will reject
            writes.
          action: Find the directory with many small files on this file system; it is unlikely to belong to
            Holdfast.
      - alert: HoldfastInodesCritical
        expr: holdfast_storage_free_inodes / clamp_max(holdfast_storage_inodes, 1000000) < 0.1 or
          (holdfast_storage_free_inodes / clamp_max(holdfast_storage_inodes, 1000000) < 0.12 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastInodesCritical",alertstate="firing"})
        for: 60s
        labels:
          severity: critical
        annotations:
          summary: Less than 10 % of the inodes of the data directory's file system is available, and less
            than 100,000
          description: The node accepts writes as long as inodes are free. If they run out, it will reject
            writes.
          action: Find the directory with many small files on this file system; it is unlikely to belong to
            Holdfast.
      - alert: HoldfastReplicaLag
        expr: holdfast_group_replica_lag_entries > 10000 or (holdfast_group_replica_lag_entries > 1000 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastReplicaLag",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica is more than 10,000 entries behind its leader
          description: It cannot become leader until it catches up, and will need a copy if it falls behind
            the log history.
          action: If `holdfast status` shows its recovery progressing, wait. Otherwise check that the node is
            running and that its disk and network keep up with the write rate.
      - alert: HoldfastApplyLag
        expr: holdfast_group_apply_lag_entries > 10000 or (holdfast_group_apply_lag_entries > 1000 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastApplyLag",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: More than 10,000 committed entries are not yet applied on this node
          description: Reads on this node are delayed, because the CPU or the engine cannot keep up with
            writes, or the replica is being repaired.
          action: Check CPU usage, `holdfast_event_loop_busy_ratio` and engine latency.
      - alert: HoldfastEventLoopDelay
        expr: holdfast_event_loop_delay_seconds{quantile="0.99"} > 0.1 or
          (holdfast_event_loop_delay_seconds{quantile="0.99"} > 0.05 and ignoring (alertname,
          alertstate, severity) ALERTS{alertname="HoldfastEventLoopDelay",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Event loop delay exceeds 100 ms
          description: Commands that arrive during a delay wait until it ends.
          action: Check for CPU contention, a low CPU quota, or commands on large values (`SLOWLOG GET`).
      - alert: HoldfastQueueBacklog
        expr: holdfast_queue_oldest_waiting_seconds > 900 or (holdfast_queue_oldest_waiting_seconds > 450
          and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastQueueBacklog",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A job has waited for a worker for more than 15 minutes
          description: The queue is paused or has no worker, or its workers or limits cannot keep up. No job
            is lost.
          action: Run `holdfast queues list`. If the queue completes no jobs, resume it or start a worker;
            otherwise add workers, or raise their `concurrency` or the limits.
      - alert: HoldfastOutboxStalled
        expr: holdfast_outbox_oldest_message_seconds > 60 or (holdfast_outbox_oldest_message_seconds > 30
          and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastOutboxStalled",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A job has been in the outbox of a sharded table for more than 1 minute
          description: Its transaction has committed, but the job cannot reach its queue. No job is lost, and
            the node keeps retrying.
          action: Find the cause in the log entry `outbox relay failed`. Restore the quorum or the disk space
            of the queue's group. After WRONGTYPE, delete or rename the key that has the queue's
            name.
      - alert: HoldfastScheduleFailing
        expr: holdfast_queue_failing_schedules > 0
        for: 300s
        labels:
          severity: warning
        annotations:
          summary: The latest run of a cron schedule has failed
          description: Runs never overlap, so later ticks wait while the job is being retried.
          action: Run `holdfast queues show QUEUE` for the error. Fix the handler, and then retry or remove
            the job.

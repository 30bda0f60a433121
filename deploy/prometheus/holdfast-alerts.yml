# Alerts of Holdfast for Prometheus 2.x and 3.x; docs/operations/monitoring.md says how to use them.
# Written by `npm run generate` from src/server/alerts/alert-rules.ts: change that, not this.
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
          description: Clients are refused, or the node fights with its disk, its network or its peers.
          action: "See which errors they are: `holdfast_errors_total` has their codes, `holdfast explain CODE`
            says what each wants. The log has a line for those that no client was told."
      - alert: HoldfastDataCorruption
        expr: holdfast_errors_per_hour{type="corruption"} > 0
        labels:
          severity: critical
        annotations:
          summary: Damaged data was found within the last hour
          description: Bytes on the disk are not those that were written, or a replica differs from the
            others. Damage is never returned as data, and is repaired from the peers where there are
            any; but a disk that did it once does it again.
          action: Read the log line for the file and the place. Check the disk (SMART, kernel log) and the
            memory, and replace the node on another machine if either is in doubt.
      - alert: HoldfastRecoveryFailed
        expr: holdfast_storage_state{state="degraded"} > 0
        for: 300s
        labels:
          severity: critical
        annotations:
          summary: Storage has not recovered within 5 minutes
          description: A part of the node takes no writes, or waits for its peers. It tries again by itself,
            and its groups go on with the other replicas as long as those are a majority.
          action: "`/healthz?format=json` has the cause for each part: make room, mend the disk, or bring the
            missing peers back. It recovers without a restart; the command `RESUME` tries at once."
      - alert: HoldfastStorageNeedsOperator
        expr: holdfast_storage_state{state="needs-operator"} > 0
        labels:
          severity: critical
        annotations:
          summary: Storage will not recover by itself
          description: A replica of this node has stopped, or waits for peers that can not help it. One more
            lost replica may cost the group its majority.
          action: "`/healthz?format=json` has the cause and what to do. Remove it, then send `RESUME`; if that
            does not help, replace the node by one on an empty data directory."
      - alert: HoldfastBackupFailed
        expr: holdfast_backup_failed > 0
        labels:
          severity: warning
        annotations:
          summary: The newest backup that this node tried to make has failed
          description: The backups there are were left as they are, and grow older. One that is scheduled is
            tried again after five minutes.
          action: "`holdfast backup status` has the cause and what to do about it."
      - alert: HoldfastSnapshotStoreFailing
        expr: holdfast_snapshot_store_failures > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Exporting or deleting collection snapshots keeps failing
          description: No snapshot is lost, but one that is not exported cannot be restored and delays the
            compaction of its collection. The control leader keeps retrying.
          action: "`holdfast snapshot list` shows why an export fails, and `holdfast snapshot gc` why deletion
            does."
      - alert: HoldfastRestoreFailed
        expr: holdfast_restore_recent_failures > 0
        labels:
          severity: warning
        annotations:
          summary: A collection restore has failed
          description: Its target was removed. The alert clears after 15 minutes, or when a restore to the
            same target completes.
          action: "`holdfast snapshot jobs` shows the reason. Fix it and start the restore again."
      - alert: HoldfastRestoreStuck
        expr: holdfast_restore_stalled_seconds > 120
        labels:
          severity: warning
        annotations:
          summary: A collection restore has made no progress for two minutes
          description: The job fails when `restore-timeout` has passed.
          action: Check `holdfast snapshot jobs`, the object store, and that `holdfast status` shows a leader
            for every group.
      - alert: HoldfastNoLeader
        expr: holdfast_group_has_leader < 1
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: This node knows no leader of a group
          description: Commands for the group wait and then fail. If all nodes say so, a majority of the
            replicas is gone or can not reach each other; if one does, it is cut off.
          action: Start the missing nodes and check the network between the peer ports. Nothing acknowledged
            is lost meanwhile.
      - alert: HoldfastReplicaUnhealthy
        expr: holdfast_group_healthy < 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: A replica on this node can not use its state
          description: It takes no writes, and the group has one failure less to spare.
          action: "`holdfast status` says why. Most causes end by themselves or with the trouble of the disk."
      - alert: HoldfastNodeUnreachable
        expr: holdfast_node_state{state="unreachable"} > 0
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: This node has no connection to another member
          description: The other node is down, frozen or cut off. Its groups have one failure less to spare.
          action: Start it again, or look at the network between the two peer ports.
      - alert: HoldfastLogStalled
        expr: holdfast_waiting_seconds{operation="log-append"} > 5 or
          (holdfast_waiting_seconds{operation="log-append"} > 1 and ignoring (alertname, alertstate,
          severity) ALERTS{alertname="HoldfastLogStalled",alertstate="firing"})
        labels:
          severity: critical
        annotations:
          summary: A write of the log has not returned for 5 seconds
          description: The disk stands still without an error. Leadership moves away where there is another
            replica.
          action: Look for other heavy users of the disk, a failing disk, or a storage network that is gone.
      - alert: HoldfastEngineStalled
        expr: holdfast_waiting_seconds{operation="engine-flush"} > 30 or
          (holdfast_waiting_seconds{operation="engine-flush"} > 1 and ignoring (alertname,
          alertstate, severity) ALERTS{alertname="HoldfastEngineStalled",alertstate="firing"})
        labels:
          severity: critical
        annotations:
          summary: The engine has not taken a batch for 30 seconds
          description: What is committed stays in memory and in the log until both are full; then writes wait.
          action: "As for a stalled log: the disk is overloaded or failing."
      - alert: HoldfastDiskLow
        expr: holdfast_storage_available_bytes / holdfast_storage_size_bytes < 0.3 or
          (holdfast_storage_available_bytes / holdfast_storage_size_bytes < 0.33 and ignoring
          (alertname, alertstate, severity) ALERTS{alertname="HoldfastDiskLow",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Less than 30 % of the space of the data directory's file system is available
          description: On a full disk a node refuses writes and hands its leadership over; reads go on.
          action: Delete data or other files, enlarge the file system, or move the node to a larger one.
            Writes go on by themselves once there is room.
      - alert: HoldfastDiskCritical
        expr: holdfast_storage_available_bytes / holdfast_storage_size_bytes < 0.1 or
          (holdfast_storage_available_bytes / holdfast_storage_size_bytes < 0.12 and ignoring
          (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastDiskCritical",alertstate="firing"})
        for: 60s
        labels:
          severity: critical
        annotations:
          summary: Less than 10 % of the space of the data directory's file system is available
          description: On a full disk a node refuses writes and hands its leadership over; reads go on.
          action: Delete data or other files, enlarge the file system, or move the node to a larger one.
            Writes go on by themselves once there is room.
      - alert: HoldfastInodesLow
        expr: holdfast_storage_free_inodes / holdfast_storage_inodes < 0.3 or (holdfast_storage_free_inodes
          / holdfast_storage_inodes < 0.33 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastInodesLow",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: Less than 30 % of the inodes of the data directory's file system is available
          description: "Without inodes no file can be created, whatever the free space: the node refuses
            writes."
          action: Find the folder with the many small files on this file system; it is hardly one of Holdfast.
      - alert: HoldfastInodesCritical
        expr: holdfast_storage_free_inodes / holdfast_storage_inodes < 0.1 or (holdfast_storage_free_inodes
          / holdfast_storage_inodes < 0.12 and ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastInodesCritical",alertstate="firing"})
        for: 60s
        labels:
          severity: critical
        annotations:
          summary: Less than 10 % of the inodes of the data directory's file system is available
          description: "Without inodes no file can be created, whatever the free space: the node refuses
            writes."
          action: Find the folder with the many small files on this file system; it is hardly one of Holdfast.
      - alert: HoldfastReplicaLag
        expr: holdfast_group_replica_lag_entries > 10000 or (holdfast_group_replica_lag_entries > 1000 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastReplicaLag",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: A replica is more than 10,000 entries behind its leader
          description: It can not take over, and a snapshot will be sent when the log no longer reaches back
            so far.
          action: Check that the node runs; if it does, its disk or its network is slower than the writes that
            come in.
      - alert: HoldfastApplyLag
        expr: holdfast_group_apply_lag_entries > 10000 or (holdfast_group_apply_lag_entries > 1000 and
          ignoring (alertname, alertstate, severity)
          ALERTS{alertname="HoldfastApplyLag",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: More than 10,000 committed entries wait to be applied here
          description: Reads at this node wait. The processor or the engine does not keep up with the writes.
          action: Look at the processor, `holdfast_event_loop_busy_ratio` and the latencies of the engine.
      - alert: HoldfastEventLoopDelay
        expr: holdfast_event_loop_delay_seconds{quantile="0.99"} > 0.1 or
          (holdfast_event_loop_delay_seconds{quantile="0.99"} > 0.05 and ignoring (alertname,
          alertstate, severity) ALERTS{alertname="HoldfastEventLoopDelay",alertstate="firing"})
        for: 60s
        labels:
          severity: warning
        annotations:
          summary: The main loop turns more than 100 ms late
          description: Every command waits as long, and followers begin to doubt the leader.
          action: "Find what takes the processor: other processes, too small a CPU quota, or commands over
            huge values (`SLOWLOG GET`)."

# Alerts for Stator, as a rule file of Prometheus. The chart makes a PrometheusRule of it.
#
# The rules expect the jobs `stator-storage`, `stator-cache` and `stator-operator`. The labels `namespace` and `stator_cluster` tell
# clusters apart; with one cluster they may be missing.
#
# critical: requests fail, or data is at risk now. warning: look at it within the day.
groups:
  - name: stator-requests
    rules:
      - alert: StatorErrorRate
        expr: |
          sum by (namespace, stator_cluster) (rate(stator_requests_total{code=~"InternalServerError|ServiceUnavailable"}[5m]))
            / sum by (namespace, stator_cluster) (rate(stator_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests fail with a server error"
          description: >-
            InternalServerError means that a group has no majority, or that requests take longer than 5 s.
            ServiceUnavailable usually means a full disk. Look for alerts about nodes, groups and disks, and read /readyz of each node.
      - alert: StatorSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (namespace, stator_cluster, operation, le) (
            rate(stator_request_seconds_bucket{operation=~"GetItem|PutItem|UpdateItem|DeleteItem"}[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One {{ $labels.operation }} in a hundred takes {{ $value | humanizeDuration }} or longer"
          description: >-
            If stator_proposal_duration_seconds is high too, the disks or the network between the nodes are slow.
            Otherwise give the nodes more processor time, or look for an item that many clients write at once.
      - alert: StatorThrottledRequests
        expr: sum by (namespace, stator_cluster, table, index, reason) (rate(stator_throttle_events_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to table {{ $labels.table }}{{ with $labels.index }}, index {{ . }},{{ end }} are throttled: {{ $labels.reason }}"
          description: >-
            For ProvisionedThroughput and MaxOnDemandThroughput, raise the limit with UpdateTable or in the Table.
            For KeyRangeThroughput, spread the requests over more partition keys.
            For AccountLimit, raise the warm throughput, or let the load grow more slowly.
            For ClusterCapacity, send fewer or cheaper requests, or give the nodes more processor time or faster disks.
      - alert: StatorConnectionLimit
        expr: rate(stator_api_connection_limit_stalls_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.instance }} is at its limit of client connections"
          description: >-
            It closes idle connections for new clients, and new clients wait if none is idle.
            Raise --connections-max, make the connection pools of the clients smaller, or add nodes.
      - alert: StatorIndexLag
        expr: max by (namespace, stator_cluster, table) (stator_index_lag_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The global indexes of table {{ $labels.table }} are {{ $value | humanizeDuration }} behind"
          description: >-
            Reads of the indexes return old data, and writes to the table are throttled once 50,000 changes of a partition wait.
            Look for a group without a leader, and for an index key that most items share.

  - name: stator-nodes
    rules:
      - alert: StatorNodeDown
        expr: up{job="stator-storage"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot reach storage node {{ $labels.instance }}"
          description: >-
            Read the node's log, and start it again. If it runs, let Prometheus through to its ops port.
      - alert: StatorNodeMissing
        expr: max by (namespace, stator_cluster, peer) (stator_peer_silent) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.peer }} does not answer other nodes"
          description: >-
            Start the node again, or repair the network to its RPC port. If /readyz of the node says that its volume is empty,
            replace the node. If it will not come back, remove it from the cluster.
      # The second half keeps the alert quiet if Prometheus alone cannot reach a leader.
      - alert: StatorGroupWithoutLeader
        expr: |
          max by (namespace, stator_cluster) (stator_groups) - sum by (namespace, stator_cluster) (stator_led_groups) > 0
          and on (namespace, stator_cluster) (stator_leaderless_groups > 0 or stator_peer_silent == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Replica groups without a leader: {{ $value }}"
          description: >-
            Writes and strongly consistent reads of their items fail. A group needs a majority of its nodes,
            so bring the missing nodes back with their volumes. GET /v1/cluster on the admin port names the groups and their nodes.
      - alert: StatorVolumeRolledBack
        expr: stator_volume_rolled_back == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Storage node {{ $labels.instance }} neither votes nor serves, because a volume was rolled back"
          description: >-
            Keep all volumes, and start all nodes. `stator status` says whether the node is refilled by itself,
            or `stator choose-state` has to select the state to continue from.
      - alert: StatorGroupLacksCopy
        expr: sum by (namespace, stator_cluster) (stator_under_replicated_groups) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Replica groups that lack an up-to-date replica: {{ $value }}"
          description: >-
            One more fault can stop these groups, so restart or drain no other node.
            Bring the missing node back, or replace it. GET /v1/cluster on the admin port names it.
      - alert: StatorReplicaLag
        expr: |
          max by (namespace, stator_cluster, peer) (stator_replica_lag_seconds) > 30
          unless on (namespace, stator_cluster, peer) stator_peer_silent == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.peer }} is {{ $value | humanizeDuration }} behind its leaders"
          description: >-
            Eventually consistent reads through the node return data of that age. A node that was away catches up by itself.
            Otherwise its disk, its processor or its network is too slow for the writes.
      - alert: StatorNodeHearsNoLeader
        expr: stator_leaderless_seconds > 120
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.instance }} has heard no leader of a group for {{ $value | humanizeDuration }}"
          description: >-
            Eventually consistent reads through the node may return data of that age.
            If the other nodes have leaders, this one is cut off: take it out of the load balancer, and repair its network.
      - alert: StatorNodeUnfitToLead
        expr: stator_unfit_to_lead == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.instance }} leaves leadership to others: {{ $labels.cause }}"
          description: >-
            The other nodes carry its share of the writes. Its log says what it found. Remove the cause, and the node leads again.
      - alert: StatorClockWrong
        expr: stator_clock_suspect == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of storage node {{ $labels.instance }} disagrees with the others"
          description: >-
            The node hands its leaderships away, and deletes nothing because of its age.
            Set the clock right, and keep it so with NTP. stator_clock_ahead_seconds says by how much it is off.
      - alert: StatorClockJumped
        expr: stator_clock_jumped == 1
        for: 70m
        labels: {severity: warning}
        annotations:
          summary: "The clock of storage node {{ $labels.instance }} has jumped forward by more than a day"
          description: >-
            Expiry and retention wait. Correct the clock if it is wrong. If it is right, run `stator trust-clock`.
      - alert: StatorTimestampsInTheFuture
        expr: stator_timestamps_ahead_seconds > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.instance }} leads groups whose timestamps lie in the future"
          description: >-
            A clock was ahead, or is behind now. Until the real time has caught up, tables can be restored only to the latest time
            or to an earlier window. Check the clocks. `stator status` says how long it takes.
      # No node is left to report that groups have no leader.
      - alert: StatorAllNodesDown
        expr: max by (namespace, stator_cluster) (up{job="stator-storage"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus reaches no storage node of the cluster
          description: >-
            Read the logs of the nodes, and start them again with their volumes. If they run, let Prometheus through to their ops ports.

  - name: stator-disks
    rules:
      - alert: StatorDiskFull
        expr: stator_disk_short == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of storage node {{ $labels.instance }} is full"
          description: >-
            The groups with a replica on this disk go on without it, or else refuse writes that add data.
            Enlarge the volume, or free what `stator status --space` names.
      # Compactions and the log take and return room all the time. So the trend is that of six hours, and has to last.
      - alert: StatorDiskFillingUp
        expr: |
          (
            stator_disk_free_bytes < 2 * stator_disk_reserved_bytes
            or predict_linear(stator_disk_free_bytes[6h], 24 * 3600) < stator_disk_reserved_bytes
              and stator_disk_free_bytes offset 6h
          )
          unless stator_disk_short == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of storage node {{ $labels.instance }} is nearly full, or will be within a day"
          description: >-
            Enlarge the volume, or free what `stator status --space` names. The node stores no more data once only the reserve is free.
      - alert: StatorDamageFound
        expr: increase(stator_scrub_damage_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The scrub of storage node {{ $labels.instance }} has found damage: {{ $labels.kind }}"
          description: >-
            GET /v1/cluster on the admin port says under `scrub` what is damaged, and whether the node has repaired it.
            Check the health of the disk and of the memory, and replace them if it happens again.
      - alert: StatorDamageNotRepaired
        expr: stator_scrub_damaged == 1
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: "Storage node {{ $labels.instance }} has damaged data that is not repaired"
          description: >-
            GET /v1/cluster on the admin port says under `scrub` what the repair waits for.
            A repair needs whole copies on other nodes. Without them, restore the tables from a backup.
      - alert: StatorScrubOverdue
        expr: stator_scrub_age_seconds > 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.instance }} has not checked all its data for {{ $value | humanizeDuration }}"
          description: >-
            Damage can go unnoticed. Run `stator scrub`, and look at --scrub-seconds of the node.

  - name: stator-backups
    rules:
      - alert: StatorArchiveBehind
        expr: max by (namespace, stator_cluster) (stator_archive_age_seconds) > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The changes of the last {{ $value | humanizeDuration }} are not in the backup store"
          description: >-
            They would be lost with the cluster, and the nodes refuse writes once these changes have filled their disks.
            The logs of the nodes say why the store does not take them. Repair the store, or replace its key.
      - alert: StatorBackupsStopped
        expr: max by (namespace, stator_cluster) (stator_backup_warnings{kind="stopped"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The backup store lacks the files of the cluster, or has another writer"
          description: >-
            Nothing is written to it, and changes wait on the nodes. Run `stator status`, which names the cause and the remedy.
      - alert: StatorBackupsDegraded
        expr: max by (namespace, stator_cluster, kind) (stator_backup_warnings{kind!="stopped"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has a warning about its backups: {{ $labels.kind }}"
          description: >-
            A backup or a part of a recovery window may no longer be restorable, or backups go to a new location. Run `stator status`.
      # The series begins with the first failure, which `increase` does not see.
      - alert: StatorBackupFailed
        expr: |
          sum by (namespace, stator_cluster) (
            increase(stator_backups_total{result="failed"}[1h]) > 0
            or stator_backups_total{result="failed"} unless last_over_time(stator_backups_total[1d] offset 1h)
          )
        labels: {severity: warning}
        annotations:
          summary: "A backup has failed within the last hour"
          description: >-
            The log of the node that leads the catalog says why, and so does the Backup on Kubernetes. Remove the cause, and back up again.
      - alert: StatorBackupNotCopied
        expr: max by (namespace, stator_cluster) (stator_backup_uncopied_age_seconds) > 6 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A backup of {{ $value | humanizeDuration }} ago is not in the second store"
          description: >-
            The log of the node that leads the catalog says why the copy fails. Repair the second store, or replace its key.
      - alert: StatorBackupTooOld
        expr: time() - max by (namespace, schedule) (last_good_backup_timestamp_seconds{job="stator-operator"}) > 26 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "A table of schedule {{ $labels.namespace }}/{{ $labels.schedule }} has had no good backup for {{ $value | humanizeDuration }}"
          description: >-
            Run `kubectl describe scheduledbackup -n {{ $labels.namespace }} {{ $labels.schedule }}`, and look at its newest Backups.
            For a schedule that runs less often than daily, raise the threshold of this alert.

  - name: stator-global-tables
    rules:
      - alert: StatorGlobalTableStalled
        expr: max by (namespace, stator_cluster, table, source_region) (stator_global_table_stalled) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replication of table {{ $labels.table }} with {{ $labels.source_region }} has stalled"
          description: >-
            Changes do not pass in at least one direction, so writes may exist in only one Region. `stator replica status {{ $labels.table }}` names the cause.
      - alert: StatorGlobalTableLag
        expr: |
          max by (namespace, stator_cluster, table, source_region) (stator_global_table_lag_seconds) > 60
            unless max by (namespace, stator_cluster, table, source_region) (stator_global_table_stalled) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Table {{ $labels.table }} is {{ $value | humanizeDuration }} behind {{ $labels.source_region }}"
          description: >-
            If that Region is lost now, so are the writes that have not arrived.
            Check the bandwidth between the Regions, and the load of both clusters.

  # Each worker reports the gauges of its whole trigger or migration.
  - name: stator-consumers
    rules:
      - alert: StatorTriggerRecordsExpired
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_expired) > 0
        labels: {severity: critical}
        annotations:
          summary: "Records expired before trigger {{ $labels.trigger }} read them"
          description: >-
            The target lacks these changes. Repair it from the table. The alert ends with the next replay of the trigger.
      - alert: StatorTriggerStreamGap
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_gap) == 1
        labels: {severity: critical}
        annotations:
          summary: "Trigger {{ $labels.trigger }} has missed the changes between two streams"
          description: >-
            The table's stream was disabled for a time. Repair the target from the table, and run `stator trigger acknowledge {{ $labels.trigger }}`.
      - alert: StatorTriggerRecordsDiscarded
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_discarded) > 0
        labels: {severity: critical}
        annotations:
          summary: "Records that trigger {{ $labels.trigger }} has discarded: {{ $value }}"
          description: >-
            The target lacks these changes. Replay them, or repair it from the table. Then run `stator trigger acknowledge {{ $labels.trigger }}`.
      - alert: StatorTriggerStandby
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_standby_workers) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A worker of trigger {{ $labels.trigger }} has other settings than the running ones"
          description: >-
            It takes over when they stop. `stator trigger status {{ $labels.trigger }}` names the settings. Stop the workers that are wrong.
      - alert: StatorTriggerOutage
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_outage) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An error holds up trigger {{ $labels.trigger }}"
          description: >-
            Records wait until they expire, after 24 hours. `stator trigger status {{ $labels.trigger }}` names the error.
      - alert: StatorTriggerBlocked
        expr: max by (namespace, stator_cluster, trigger) (stator_trigger_blocked_shards) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Blocked shards of trigger {{ $labels.trigger }}: {{ $value }}"
          description: >-
            A batch keeps failing, and later records of its shard wait until they expire.
            `stator trigger status {{ $labels.trigger }}` names the record and the error. Repair the target, or limit the retries.
      # A trigger that catches up needs nobody, and a blocked one has an alert of its own.
      # The lag is absent while it is unknown, for example when a shard rolls over. That must not restart the wait.
      - alert: StatorTriggerLag
        expr: |
          max by (namespace, stator_cluster, trigger) (last_over_time(stator_trigger_lag_seconds[5m])) > 300
            and max by (namespace, stator_cluster, trigger) (last_over_time(stator_trigger_lag_seconds[5m]))
              > max by (namespace, stator_cluster, trigger) (last_over_time(stator_trigger_lag_seconds[5m] offset 10m))
            unless on (namespace, stator_cluster, trigger) stator_trigger_paused == 1
            unless on (namespace, stator_cluster, trigger) min_over_time(stator_trigger_blocked_shards[10m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Trigger {{ $labels.trigger }} is {{ $value | humanizeDuration }} behind, and its lag grows"
          description: >-
            Records expire after 24 hours. Speed up the target, raise the batch size or the parallelization factor, or add workers.
      - alert: StatorMigrationFailed
        expr: max by (namespace, stator_cluster, migration) (stator_migration_failed) == 1
        labels: {severity: warning}
        annotations:
          summary: "Migration {{ $labels.migration }} has failed"
          description: >-
            Keep the writers on the source. `stator migrate status {{ $labels.migration }}` names the cause.
      - alert: StatorMigrationOutage
        expr: max by (namespace, stator_cluster, migration) (stator_migration_outage) == 1
        # A worker with an expired key exits after five minutes, which interrupts this series.
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "An error holds up migration {{ $labels.migration }}"
          description: >-
            The migration fails once stream records expire. `stator migrate status {{ $labels.migration }}` names the error.

  - name: stator-security
    rules:
      - alert: StatorMasterKeyMissing
        expr: stator_encryption_master_key_missing == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The key file of storage node {{ $labels.instance }} lacks the master key in use"
          description: >-
            Restart no node: only their memory may still have the key. Put it back into the file, or run `stator keys adopt`.
      - alert: StatorKeyServiceUnreachable
        expr: max by (namespace, stator_cluster) (stator_encryption_unreachable_keys) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Tables whose key service does not answer: {{ $value }}"
          description: >-
            They serve until the grace period ends, by default after a day, or until all nodes restart together.
            Check the key service, and whether the nodes' token has expired. The log of the node that leads the meta group (group 0) has the error.
      - alert: StatorTableKeyInaccessible
        expr: max by (namespace, stator_cluster) (stator_encryption_inaccessible_tables) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Tables that refuse requests because of their key: {{ $value }}"
          description: >-
            `stator status` names them. Restore the key or the nodes' access to it, and the tables return by themselves.
      - alert: StatorCertificateExpires
        # The last fifth of its life, but at most two weeks.
        expr: |
          stator_certificate_end_timestamp_seconds - time()
            < clamp_max((stator_certificate_end_timestamp_seconds - stator_certificate_start_timestamp_seconds) / 5, 14 * 86400)
          or
          stator_dax_certificate_end_timestamp_seconds - time()
            < clamp_max((stator_dax_certificate_end_timestamp_seconds - stator_dax_certificate_start_timestamp_seconds) / 5, 14 * 86400)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.port }} certificate of {{ $labels.instance }}, or its authority, expires soon"
          description: >-
            New connections fail from then on. Renew the files; the process reloads them.
            If they are renewed already, its log says why it cannot use them.
      - alert: StatorAuditEventsDropped
        expr: |
          sum by (namespace, stator_cluster, instance) (
            increase(stator_audit_events_dropped_total[15m]) or increase(stator_dax_audit_events_dropped_total[15m])
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has dropped events"
          description: >-
            Its destination is full, unreachable or too slow; the log of the process says which.
            If the calls are too many, limit data events with --audit-tables.

  - name: stator-cache
    rules:
      - alert: StatorCacheDown
        expr: up{job="stator-cache"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot reach cache node {{ $labels.instance }}"
          description: >-
            Read the node's log, and start it again. No data is lost, and clients can use the upstream directly meanwhile.
      - alert: StatorCacheFaults
        expr: |
          sum by (namespace, stator_cluster) (rate(stator_dax_faults_total[5m]))
            / sum by (namespace, stator_cluster) (rate(stator_dax_requests_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to the cache fail with a server error"
          description: >-
            If stator_dax_upstream_not_sent_total or stator_dax_upstream_lost_total grows, the cache cannot reach its upstream.
            Otherwise the upstream itself fails, or a cache node is cut off from its primary.
      - alert: StatorCacheThrottles
        expr: rate(stator_dax_throttled_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Cache node {{ $labels.instance }} refuses requests because too many are in flight"
          description: >-
            If stator_dax_upstream_request_seconds is high, the upstream is slow. Otherwise add cache nodes, or give them more processor time.
      - alert: StatorCacheServesNoHits
        expr: stator_dax_cluster_serves_hits == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cache node {{ $labels.instance }} sends all reads to the upstream"
          description: >-
            The node has no primary. Check the network between the cache nodes, and that they reach the Kubernetes API for their Lease.
      - alert: StatorCacheTablePaused
        expr: stator_dax_coherence_paused_tables > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Cache node {{ $labels.instance }} serves no hits of some tables, cause {{ $labels.cause }}"
          description: >-
            A coherent cache does not know their changes, so their reads go to the upstream. The node's log names each table and the reason.
            denied: the cache's key or role lacks an action. unreachable: the upstream does not answer. behind: a partition has no leader,
            or a stream changes faster than the cache may read it.

  - name: stator-operator
    rules:
      # Whether there should be an operator follows from whether there was one.
      - alert: StatorOperatorDown
        expr: |
          group by (namespace) (last_over_time(up{job="stator-operator"}[1d]))
          unless on (namespace) leading{job="stator-operator"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "No operator leads in namespace {{ $labels.namespace }}"
          description: >-
            Tables are served, but no manifest takes effect and no scheduled backup is made.
            Read the log of the operator's pod, and check that it reaches the Kubernetes API.
      # Pods that are Pending or missing are no scrape targets, so StatorAllNodesDown misses them.
      - alert: StatorClusterUnavailable
        expr: max by (namespace, stator_cluster) (storage_cluster_available{job="stator-operator"}) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The operator reports storage cluster {{ $labels.stator_cluster }} as unavailable"
          description: >-
            Read the cause with `kubectl describe storagecluster {{ $labels.stator_cluster }} --namespace={{ $labels.namespace }}`.
      - alert: StatorTableLost
        expr: max by (namespace, table) (table_data_lost{job="stator-operator"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The table of Table {{ $labels.table }} has vanished"
          description: >-
            Read the condition DataLost with `kubectl describe tables.stator.dev {{ $labels.table }} --namespace={{ $labels.namespace }}`.
            It names the newest backup, and says how to accept the loss.
      - alert: StatorPredecessorNotRestored
        expr: max by (namespace, stator_cluster) (storage_cluster_data_lost{job="stator-operator"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "StorageCluster {{ $labels.stator_cluster }} lacks the data of a lost cluster"
          description: >-
            Read the condition DataLost with `kubectl describe storagecluster {{ $labels.stator_cluster }} --namespace={{ $labels.namespace }}`.
            It names what can be restored, and says how to accept the loss.
      - alert: StatorObjectsDegraded
        expr: max by (namespace, kind) (degraded_objects{job="stator-operator"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Degraded objects of kind {{ $labels.kind }}: {{ $value }}"
          description: >-
            Find them with `kubectl get {{ $labels.kind | toLower }}s.stator.dev --all-namespaces`.
            The message of their condition Degraded says what to do.
      - alert: StatorReconcilesFail
        expr: |
          sum by (namespace, kind) (rate(reconciles_total{job="stator-operator", result!="ok"}[15m]))
            / sum by (namespace, kind) (rate(reconciles_total{job="stator-operator"}[15m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The operator fails in {{ $value | humanizePercentage }} of its work on kind {{ $labels.kind }}"
          description: >-
            The label `result` of reconciles_total names the error, and the operator's log has the details.

# Alerts for Prometheus, from the metrics of masters. They work with any name of the job.
groups:
  - name: trireme-raft
    rules:
      - alert: TriremeNoLeader
        expr: max by (instance) (etcd_server_has_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: This master is cut off, or most masters are down. Check the others and the network with `trireme status`.
      - alert: TriremeLeaderChangesOften
        expr: max by (instance) (increase(etcd_server_leader_changes_seen_total[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: Heartbeats are late. Check the disks, the processors and the network.
      - alert: TriremeMemberUnreachable
        expr: max by (To) (rate(etcd_network_peer_sent_failures_total[1m])) > 0.1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The leader gets no answer from this member. One more failure may stop all writes.
      - alert: TriremeMemberBehind
        expr: max by (instance) (etcd_server_proposals_committed_total - etcd_server_proposals_applied_total) > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: This master applies writes more slowly than they come. Check its disk and its processor.
      - alert: TriremeStoreCorrupt
        expr: max by (instance) (trireme_store_corrupt) == 1
        labels: { severity: critical }
        annotations:
          summary: The data of the masters differ. Run `trireme store hash` and `trireme store verify`.
      - alert: TriremeStoreDiverged
        expr: max by (instance) (trireme_store_diverged) == 1
        labels: { severity: critical }
        annotations:
          summary: This master has stopped serving. Replace it.
  - name: trireme-disks
    rules:
      - alert: TriremeDiskLow
        expr: max by (instance) (trireme_disk_space) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: This master has little disk space left. Free some.
      - alert: TriremeDiskFull
        expr: max by (instance) (trireme_disk_space) == 2
        labels: { severity: critical }
        annotations:
          summary: This master's disk is full. Free some space.
      - alert: TriremeStoreNearlyFull
        expr: max by (instance) (trireme_store_size_bytes / trireme_store_size_limit_bytes) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The store has reached 80% of its size limit. Delete objects, or give the masters more memory.
      - alert: TriremeStoreFull
        expr: max by (instance) (trireme_store_size_bytes / trireme_store_size_limit_bytes) >= 1
        labels: { severity: critical }
        annotations:
          summary: The store has reached its size limit and refuses new objects. Delete objects, or give the masters more memory.
      - alert: TriremeDiskSlow
        expr: histogram_quantile(0.99, max by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Syncs of the log are slow, and so is every write. Give this master a faster disk, or one of its own.
      - alert: TriremeSnapshotFailed
        expr: max by (instance) (increase(trireme_snapshot_failures_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: A scheduled snapshot has failed. The master's log has the reason.
  - name: trireme-zones
    rules:
      - alert: TriremeZoneLost
        expr: max by (zone) (trireme_zone_state{state="Lost"}) == 1
        labels: { severity: critical }
        annotations:
          summary: No node of this zone answers. `trireme zones` shows what has moved.
      - alert: TriremeZoneDegraded
        expr: max by (zone) (trireme_zone_nodes - trireme_zone_ready_nodes) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Nodes of this zone are not ready. `trireme status` names them.
  - name: trireme-api
    rules:
      - alert: TriremeConfigFileInvalid
        expr: max by (instance) (apiserver_config_file_invalid) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A policy or key file has an error, and its old content is in force. Correct the file that the log names.
      - alert: TriremeAuditEventsLost
        expr: max by (instance) (increase(apiserver_audit_error_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: Audit events were lost. Check the audit log's disk or its webhook.
      - alert: TriremeWebhookFails
        expr: max by (name) (rate(apiserver_admission_webhook_request_total{code="503"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Calls of this admission webhook fail. Repair it, or delete its configuration.

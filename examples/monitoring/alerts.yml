# Prometheus alerting rules. They expect one job for each ring, or on Kubernetes one job and namespace; see
# docs/operations.md. When an alert fires, "chord-plugin status" on the node says what to do.
# docs/problems.md explains each alert, and docs/recovery.md has the runbooks.
groups:
  - name: chord
    rules:
      - alert: ChordRingDown
        # Pods that have vanished leave no target, so the first part remembers the rings of the last day.
        expr: >
          (max by (namespace, job) (last_over_time(chord_serving[1d])) * 0 unless on (namespace, job) chord_serving)
          or max by (namespace, job) (up{job=~"(.*-)?chord(-.*)?"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No agent of {{ $labels.job }} responds
          description: Start the agents, or repair the scrape. If you have retired the ring or renamed its job, silence this for a day.
      - alert: ChordNoQuorum
        # The nodes in a zone that is cut off have no quorum, but the ring does. ChordZoneDown covers that.
        expr: >
          min by (namespace, job) (chord_quorum) == 0
          unless on (namespace, job) max by (namespace, job, ring_zone) (chord_zone_members_alive and on (job, instance) chord_quorum == 1) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Too few members answer, so some keys are unavailable
          description: Run "chord-plugin status" for their names and the remedy. No data is lost if they return.
      - alert: ChordNextFailureStopsKeys
        expr: min by (namespace, job) (chord_may_fail) == 0 and max by (namespace, job) (chord_members) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The ring cannot tolerate another member failure
      - alert: ChordZoneDown
        # Only nodes with a quorum count, because a zone that is cut off considers the other zones down.
        expr: max by (namespace, job, ring_zone) (chord_zone_members_alive and on (job, instance) chord_quorum == 1) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Zone {{ $labels.ring_zone }} is down or cut off; all keys are available in the other zones
          description: Postpone restarts and upgrades in the other zones until it is back.
      - alert: ChordZoneToleranceLost
        # This never fires for a ring that was built in two zones, and ends three days after a ring is reduced to two.
        expr: max by (namespace, job) (chord_zone_may_fail) == 0 and max by (namespace, job) (max_over_time(chord_zone_may_fail[3d])) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The ring can no longer tolerate the loss of any one zone
          description: Start the members that are down, or add members in a third zone. "chord-plugin status" says which.
      - alert: ChordRingHasShrunk
        expr: max by (namespace, job) (chord_ring_shrunk) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The ring has shrunk and cannot tolerate a member failure
          description: Add members until there are three. If the size is intended, set intended_members on each member.
      - alert: ChordStoreFailed
        expr: increase(chord_store_failures[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The disk on {{ $labels.instance }} failed
      - alert: ChordNodeDown
        expr: >
          up{job=~"(.*-)?chord(-.*)?"} == 0
          or (up == 0 and on (job, instance) last_over_time(chord_serving[1d]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
      - alert: ChordNotServing
        expr: chord_serving == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running but not serving requests"
      - alert: ChordNotReady
        # A member is not ready while it joins. ChordChangeStands covers that, and ChordProblem a replaced ring.
        expr: >
          chord_ready == 0 and chord_serving == 1 and chord_ring_changing == 0
          unless on (job, instance) chord_problems_by_kind{kind="ring_replaced"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks its copies or a quorum"
      - alert: ChordMemberUnhealthy
        # Only nodes with a quorum count, because one that is cut off blames all others.
        expr: max by (namespace, job, member, condition) (chord_member_unhealthy and on (job, instance) chord_quorum == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member }} is unhealthy ({{ $labels.condition }})
          description: Run "chord-plugin status" for the remedy.
      - alert: ChordProblem
        # Each kind is an alert of its own, so silence it by "kind".
        expr: chord_problems_by_kind{severity="problem"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.kind }}"
          description: Run "chord-plugin status" there for the details. docs/problems.md lists each kind with its remedy.
      - alert: ChordSlowDisk
        expr: rate(chord_store_commit_ms_sum[5m]) / rate(chord_store_commit_ms_count[5m]) > 500
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Disk syncs on {{ $labels.instance }} take {{ $value | humanize }} ms, delaying all writes
      - alert: ChordRequestsFail
        expr: >
          sum by (namespace, job) (rate(chord_http_seconds_count{code="5xx"}[5m]))
          / sum by (namespace, job) (rate(chord_http_seconds_count[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of requests are failing"
      - alert: ChordDiskFillsUp
        expr: >
          predict_linear(chord_disk_free_bytes[1h], 4 * 3600) < 0
          or chord_disk_free_bytes / chord_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The disk on {{ $labels.instance }} is nearly full, or will be within four hours
      - alert: ChordCopiesBehind
        expr: chord_copies_behind > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had repair pending with {{ $value }} members for an hour"
      - alert: ChordChangeStands
        expr: chord_ring_changing == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A ring change has been running for over an hour; "chord-plugin ring" shows what it is waiting for
      - alert: ChordFencedWriter
        expr: increase(chord_fence_refused[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A host that had lost its lock tried to write; the log of {{ $labels.instance }} names the lock
      - alert: ChordNoActiveServer
        # Only agents with postgres_socket have these series. If a job has several clusters, add a label that tells them apart.
        # A member beside sidecars has only the problem.
        expr: >
          (max by (namespace, job) (chord_host_active) == 0 or max by (namespace, job) (chord_problems_by_kind{kind="no_server"}) > 0)
          unless on (namespace, job) chord_standby_point_seconds
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No Vault or OpenBao server is active
          description: Start and unseal the servers. "chord-plugin status" shows the state of each agent's server.
      - alert: ChordNoStandbyServer
        expr: max by (namespace, job) (chord_host_standby) == 0 and count by (namespace, job) (chord_host_standby) > 1 unless on (namespace, job) chord_standby_point_seconds
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No Vault or OpenBao server could take over; start and unseal the standbys
      - alert: ChordClock
        expr: abs(chord_clock_ahead_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock on {{ $labels.instance }} is off by {{ $value | humanizeDuration }}; synchronize it
      - alert: ChordCertificateEnds
        expr: chord_certificate_ends_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
      - alert: ChordAuditEntriesLost
        expr: increase(chord_audit_lost[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} failed to write its audit log; its status gives the cause"
      - alert: ChordNoSnapshot
        expr: time() - max by (namespace, job) (max_over_time(chord_snapshot_seconds[3d])) > 26 * 3600 unless on (namespace, job) chord_standby_point_seconds
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: No snapshot has been saved for more than a day
      - alert: ChordSnapshotFailed
        expr: increase(chord_snapshot_failures[3h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to save a scheduled snapshot; its log gives the cause"
      - alert: ChordSnapshotOverdue
        expr: (max by (namespace, job) (chord_snapshot_overdue) > 0 or time() - max by (namespace, job) (chord_snapshot_seconds > 0) > 2 * max by (namespace, job) (chord_snapshot_interval_seconds > 0)) unless on (namespace, job) chord_standby_point_seconds
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: A schedule has saved no snapshot for two intervals; status gives the cause
      - alert: ChordWritesUnsaved
        expr: min by (namespace, job) (chord_unsaved_seconds) > 4 * max by (namespace, job) (chord_increment_interval_seconds) + 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Increments have stopped, so recent writes would be lost with the ring; status gives the cause
      - alert: ChordStandbyBehind
        expr: time() - max by (namespace, job) (chord_standby_point_seconds) > 1800
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A standby ring holds no recent point; check the log of its follower

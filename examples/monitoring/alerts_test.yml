# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: one member fails, then another
    interval: 1m
    input_series:
      - {series: 'chord_quorum{job="chord",instance="a"}', values: "1x20 0x20"}
      - {series: 'chord_may_fail{job="chord",instance="a"}', values: "1x5 0x14 -1x20"}
      - {series: 'chord_members{job="chord",instance="a"}', values: "3x40"}
      - {series: 'up{job="chord",instance="b"}', values: "1x5 0x34"}
    alert_rule_test:
      - {eval_time: 5m, alertname: ChordNextFailureStopsKeys}
      - eval_time: 15m
        alertname: ChordNextFailureStopsKeys
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations: {summary: The ring cannot tolerate another member failure}
      - {eval_time: 15m, alertname: ChordNoQuorum}
      - eval_time: 30m
        alertname: ChordNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations:
              summary: Too few members answer, so some keys are unavailable
              description: Run "chord-plugin status" for their names and the remedy. No data is lost if they return.
      - eval_time: 15m
        alertname: ChordNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: chord, instance: b}
            exp_annotations: {summary: b is not responding}
  - name: a ring of three removes a dead member, and later gets a new one
    interval: 1m
    input_series:
      - {series: 'chord_may_fail{job="chord",instance="a"}', values: "0x30 1x10"}
      - {series: 'chord_members{job="chord",instance="a"}', values: "3x10 2x19 3x10"}
      - {series: 'chord_ring_shrunk{job="chord",instance="a"}', values: "0x10 1x19 0x10"}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChordNextFailureStopsKeys}
      - eval_time: 20m
        alertname: ChordRingHasShrunk
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations:
              summary: The ring has shrunk and cannot tolerate a member failure
              description: Add members until there are three. If the size is intended, set intended_members on each member.
      - {eval_time: 35m, alertname: ChordRingHasShrunk}
  - name: a zone fails, and the ring later removes its members
    interval: 1m
    input_series:
      - {series: 'chord_quorum{job="chord",instance="a1"}', values: "1x4500"}
      - {series: 'chord_zone_may_fail{job="chord",instance="a1"}', values: "1x10 0x4490"}
      - {series: 'chord_zone_members_alive{job="chord",instance="a1",ring_zone="a"}', values: "3x4500"}
      - {series: 'chord_zone_members_alive{job="chord",instance="a1",ring_zone="b"}', values: "3x10 0x50 stale"}
    alert_rule_test:
      - {eval_time: 10m, alertname: ChordZoneDown}
      - {eval_time: 10m, alertname: ChordZoneToleranceLost}
      - {eval_time: 20m, alertname: ChordNoQuorum}
      - eval_time: 20m
        alertname: ChordZoneDown
        exp_alerts: &zone_b_down
          - exp_labels: {severity: critical, job: chord, ring_zone: b}
            exp_annotations:
              summary: Zone b is down or cut off; all keys are available in the other zones
              description: Postpone restarts and upgrades in the other zones until it is back.
      - {eval_time: 70m, alertname: ChordZoneDown}
      - eval_time: 70m
        alertname: ChordZoneToleranceLost
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations:
              summary: The ring can no longer tolerate the loss of any one zone
              description: Start the members that are down, or add members in a third zone. "chord-plugin status" says which.
      - {eval_time: 4400m, alertname: ChordZoneToleranceLost}
  - name: a zone is cut off but still scraped, and then the other zones lose their quorum
    interval: 1m
    input_series:
      - {series: 'chord_quorum{job="chord",instance="a1"}', values: "1x20 0x10"}
      - {series: 'chord_zone_members_alive{job="chord",instance="a1",ring_zone="a"}', values: "3x20 2x10"}
      - {series: 'chord_zone_members_alive{job="chord",instance="a1",ring_zone="b"}', values: "3x5 0x25"}
      - {series: 'chord_quorum{job="chord",instance="b1"}', values: "1x5 0x25"}
      - {series: 'chord_zone_members_alive{job="chord",instance="b1",ring_zone="a"}', values: "3x5 0x25"}
      - {series: 'chord_zone_members_alive{job="chord",instance="b1",ring_zone="b"}', values: "3x30"}
    alert_rule_test:
      - {eval_time: 15m, alertname: ChordNoQuorum}
      - {eval_time: 15m, alertname: ChordZoneDown, exp_alerts: *zone_b_down}
      - {eval_time: 25m, alertname: ChordZoneDown}
      - eval_time: 25m
        alertname: ChordNoQuorum
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations:
              summary: Too few members answer, so some keys are unavailable
              description: Run "chord-plugin status" for their names and the remedy. No data is lost if they return.
  - name: a ring is built in two zones
    interval: 1m
    input_series:
      - {series: 'chord_zone_may_fail{job="chord",instance="a1"}', values: "0x60"}
    alert_rule_test:
      - {eval_time: 60m, alertname: ChordZoneToleranceLost}
  - name: the first failure is counted because the series exists from startup
    interval: 1m
    input_series:
      - {series: 'chord_store_failures{instance="a"}', values: "0x10 1x10"}
      - {series: 'chord_fence_refused{instance="a"}', values: "0x20"}
    alert_rule_test:
      - {eval_time: 9m, alertname: ChordStoreFailed}
      - eval_time: 13m
        alertname: ChordStoreFailed
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: The disk on a failed}
      - {eval_time: 13m, alertname: ChordFencedWriter}
  - name: requests, disk, snapshots
    interval: 1m
    input_series:
      - {series: 'chord_http_seconds_count{job="chord",kind="read",code="2xx"}', values: "0+90x200"}
      - {series: 'chord_http_seconds_count{job="chord",kind="read",code="5xx"}', values: "0+10x200"}
      - {series: 'chord_disk_free_bytes{instance="a"}', values: "100000-500x200"}
      - {series: 'chord_disk_size_bytes{instance="a"}', values: "200000x200"}
      - {series: 'chord_snapshot_seconds{job="chord",instance="a"}', values: "0x2000"}
    alert_rule_test:
      - eval_time: 30m
        alertname: ChordRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations: {summary: 10% of requests are failing}
      - eval_time: 90m
        alertname: ChordDiskFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "The disk on a is nearly full, or will be within four hours"}
      - {eval_time: 1000m, alertname: ChordNoSnapshot}
      - eval_time: 1700m
        alertname: ChordNoSnapshot
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations: {summary: No snapshot has been saved for more than a day}
  - name: the audit log loses entries
    interval: 1m
    input_series:
      - {series: 'chord_audit_lost{instance="a"}', values: "0x10 57x10"}
    alert_rule_test:
      - {eval_time: 5m, alertname: ChordAuditEntriesLost}
      - eval_time: 15m
        alertname: ChordAuditEntriesLost
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: a failed to write its audit log; its status gives the cause}
  - name: the periodic command has stopped
    interval: 1m
    input_series:
      - {series: 'chord_snapshot_overdue{job="chord",instance="a"}', values: "0x20 1x20"}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChordSnapshotOverdue}
      - eval_time: 40m
        alertname: ChordSnapshotOverdue
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations: {summary: A schedule has saved no snapshot for two intervals; status gives the cause}
  - name: a new ring has no keys to save
    interval: 1m
    input_series:
      - {series: 'chord_snapshot_seconds{job="chord",instance="a"}', values: "0x200"}
      - {series: 'chord_snapshot_interval_seconds{job="chord",instance="a"}', values: "3600x200"}
      - {series: 'chord_snapshot_overdue{job="chord",instance="a"}', values: "0x200"}
    alert_rule_test:
      - {eval_time: 200m, alertname: ChordSnapshotOverdue}
  - name: hourly snapshots begin to fail
    interval: 1m
    input_series:
      - {series: 'chord_snapshot_seconds{job="chord",instance="a"}', values: "1x60 3600x200"}
      - {series: 'chord_snapshot_interval_seconds{job="chord",instance="a"}', values: "3600x260"}
      - {series: 'chord_snapshot_failures{job="chord",instance="a"}', values: "0x120 1x140"}
      - {series: 'chord_snapshot_seconds{job="unscheduled",instance="b"}', values: "0x260"}
      - {series: 'chord_snapshot_interval_seconds{job="unscheduled",instance="b"}', values: "0x260"}
    alert_rule_test:
      - {eval_time: 110m, alertname: ChordSnapshotFailed}
      - eval_time: 125m
        alertname: ChordSnapshotFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: chord, instance: a}
            exp_annotations: {summary: a failed to save a scheduled snapshot; its log gives the cause}
      - {eval_time: 180m, alertname: ChordSnapshotOverdue}
      - eval_time: 200m
        alertname: ChordSnapshotOverdue
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations: {summary: A schedule has saved no snapshot for two intervals; status gives the cause}
  - name: the standby is sealed, and then the active server
    interval: 1m
    input_series:
      - {series: 'chord_host_active{job="chord",instance="a"}', values: "1x30 0x10"}
      - {series: 'chord_host_active{job="chord",instance="b"}', values: "0x41"}
      - {series: 'chord_host_standby{job="chord",instance="a"}', values: "0x41"}
      - {series: 'chord_host_standby{job="chord",instance="b"}', values: "1x10 0x30"}
      - {series: 'chord_host_active{job="single",instance="c"}', values: "1x41"}
      - {series: 'chord_host_standby{job="single",instance="c"}', values: "0x41"}
    alert_rule_test:
      - {eval_time: 20m, alertname: ChordNoStandbyServer}
      - eval_time: 30m
        alertname: ChordNoStandbyServer
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations: {summary: No Vault or OpenBao server could take over; start and unseal the standbys}
      - {eval_time: 30m, alertname: ChordNoActiveServer}
      - eval_time: 35m
        alertname: ChordNoActiveServer
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations:
              summary: No Vault or OpenBao server is active
              description: Start and unseal the servers. "chord-plugin status" shows the state of each agent's server.
  - name: only the members are scraped, and not the sidecars
    interval: 1m
    input_series:
      - {series: 'chord_problems_by_kind{job="chord",instance="a",kind="no_server",severity="problem"}', values: "1x5"}
    alert_rule_test:
      - eval_time: 3m
        alertname: ChordNoActiveServer
        exp_alerts:
          - exp_labels: {severity: critical, job: chord}
            exp_annotations:
              summary: No Vault or OpenBao server is active
              description: Start and unseal the servers. "chord-plugin status" shows the state of each agent's server.
  - name: each kind of problem is an alert of its own, and a warning is none
    interval: 1m
    input_series:
      - {series: 'chord_problems{job="chord",instance="a"}', values: "1x19 2x19 1x20"}
      - {series: 'chord_problems_by_kind{job="chord",instance="a",kind="disk_low",severity="problem"}', values: "1x39 stale"}
      - {series: 'chord_problems_by_kind{job="chord",instance="a",kind="udp_blocked",severity="problem"}', values: "_x20 1x40"}
      - {series: 'chord_problems_by_kind{job="chord",instance="a",kind="snapshots_local",severity="warning"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 25m
        alertname: ChordProblem
        exp_alerts:
          - &disk
            exp_labels: {severity: warning, job: chord, instance: a, kind: disk_low}
            exp_annotations:
              summary: a has the problem disk_low
              description: &details Run "chord-plugin status" there for the details. docs/problems.md lists each kind with its remedy.
      - eval_time: 35m
        alertname: ChordProblem
        exp_alerts:
          - *disk
          - &udp
            exp_labels: {severity: warning, job: chord, instance: a, kind: udp_blocked}
            exp_annotations: {summary: a has the problem udp_blocked, description: *details}
      - {eval_time: 41m, alertname: ChordProblem, exp_alerts: [*udp]}
  - name: increments stop
    interval: 1m
    input_series:
      - {series: 'chord_unsaved_seconds{job="chord",instance="a"}', values: "5x10 65+60x10"}
      - {series: 'chord_increment_interval_seconds{job="chord",instance="a"}', values: "5x20"}
    alert_rule_test:
      - {eval_time: 11m, alertname: ChordWritesUnsaved, exp_alerts: []}
      - eval_time: 14m
        alertname: ChordWritesUnsaved
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations:
              summary: Increments have stopped, so recent writes would be lost with the ring; status gives the cause
  - name: a standby has neither servers nor snapshots, and then falls behind
    interval: 1m
    input_series:
      - {series: 'chord_standby_point_seconds{job="chord",instance="a"}', values: "0+60x60 3600x60"}
      - {series: 'chord_host_active{job="chord",instance="a"}', values: "0x120"}
      - {series: 'chord_snapshot_overdue{job="chord",instance="a"}', values: "1x120"}
    alert_rule_test:
      - {eval_time: 60m, alertname: ChordNoActiveServer, exp_alerts: []}
      - {eval_time: 60m, alertname: ChordSnapshotOverdue, exp_alerts: []}
      - {eval_time: 100m, alertname: ChordStandbyBehind, exp_alerts: []}
      - eval_time: 110m
        alertname: ChordStandbyBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: chord}
            exp_annotations: {summary: A standby ring holds no recent point; check the log of its follower}
  - name: rings are entirely down, beside healthy ones
    interval: 1m
    input_series:
      # Its agents have never answered.
      - {series: 'up{job="chord-prod",instance="a"}', values: "0x30"}
      # Its pods vanish, and those of the same release in another namespace stay.
      - {series: 'up{job="store",namespace="x",instance="b"}', values: "1x10 stale"}
      - {series: 'chord_serving{job="store",namespace="x",instance="b"}', values: "1x10 stale"}
      - {series: 'up{job="store",namespace="y",instance="c"}', values: "1x30"}
      - {series: 'chord_serving{job="store",namespace="y",instance="c"}', values: "1x30"}
      - {series: 'up{job="store",namespace="y",instance="d"}', values: "1x10 0x20"}
      - {series: 'chord_serving{job="store",namespace="y",instance="d"}', values: "1x10 stale"}
      - {series: 'up{job="harpsichord",instance="e"}', values: "0x30"}
    promql_expr_test:
      - expr: count by (alertname, namespace, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="ChordRingDown",job="chord-prod"}', value: 1}
          - {labels: '{alertname="ChordRingDown",job="store",namespace="x"}', value: 1}
          - {labels: '{alertname="ChordNodeDown",job="chord-prod"}', value: 1}
          - {labels: '{alertname="ChordNodeDown",job="store",namespace="y"}', value: 1}
  - name: a replaced ring is not ready, although it has its copies and a quorum
    interval: 1m
    input_series:
      - {series: 'chord_ready{job="old",instance="a"}', values: "0x20"}
      - {series: 'chord_serving{job="old",instance="a"}', values: "1x20"}
      - {series: 'chord_ring_changing{job="old",instance="a"}', values: "0x20"}
      - {series: 'chord_problems_by_kind{job="old",instance="a",kind="ring_replaced",severity="problem"}', values: "1x20"}
      - {series: 'chord_ready{job="new",instance="b"}', values: "0x20"}
      - {series: 'chord_serving{job="new",instance="b"}', values: "1x20"}
      - {series: 'chord_ring_changing{job="new",instance="b"}', values: "0x20"}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ChordProblem",job="old"}', value: 1}
          - {labels: '{alertname="ChordNotReady",job="new"}', value: 1}

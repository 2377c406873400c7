# Rules for Prometheus: what somebody should look after. They want all agents scraped as the
# job "chord"; docs/operations.md has how. What to do is in "chord-plugin status" at the node.
groups:
  - name: chord
    rules:
      - alert: ChordNoQuorum
        expr: min by (job) (chord_quorum) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Too many members are gone; some keys are not served
          description: Start the members that "chord-plugin status" names. Nothing is lost if they return.
      - alert: ChordNextFailureStopsKeys
        expr: min by (job) (chord_may_fail) == 0 and max by (job) (chord_members) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: As many members are gone as the ring can do without
      - alert: ChordRingHasShrunk
        expr: max by (job) (chord_ring_shrunk) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The ring has shrunk, and the next failure stops it
          description: Add members until there are three. If the size is intended, set intended_members at each member.
      - alert: ChordStoreFailed
        expr: increase(chord_store_failures[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} failed
      - alert: ChordNodeDown
        expr: up{job="chord"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: ChordNotServing
        expr: chord_serving == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs and does not serve"
      - alert: ChordProblem
        expr: chord_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '"chord-plugin status" at {{ $labels.instance }} names {{ $value }} problems, and what to do'
      - alert: ChordSlowDisk
        expr: rate(chord_store_commit_ms_sum[5m]) / rate(chord_store_commit_ms_count[5m]) > 500
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A sync at {{ $labels.instance }} takes {{ $value | humanize }} ms, and all writes wait for it
      - alert: ChordRequestsFail
        expr: >
          sum by (job) (rate(chord_http_seconds_count{code="5xx"}[5m]))
          / sum by (job) (rate(chord_http_seconds_count[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests fail"
      - alert: ChordDiskFillsUp
        expr: >
          predict_linear(chord_disk_free_bytes[1h], 4 * 3600) < 0
          or chord_disk_free_bytes / chord_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly full, or will be within four hours
      - alert: ChordCopiesBehind
        expr: chord_copies_behind > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not compared its keys with {{ $value }} members for an hour"
      - alert: ChordChangeStands
        expr: chord_ring_changing == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A change of the ring takes longer than an hour; "chord-plugin ring" says what it waits for
      - alert: ChordFencedWriter
        expr: increase(chord_fence_refused[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: A host that had lost its lock tried to write; the log of {{ $labels.instance }} names the lock
      - alert: ChordClock
        expr: abs(chord_clock_ahead_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}; at ten minutes it is refused
      - alert: ChordCertificateEnds
        expr: chord_certificate_ends_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
      - alert: ChordNoSnapshot
        expr: time() - max by (job) (max_over_time(chord_snapshot_seconds[3d])) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Nobody has saved a snapshot for more than a day

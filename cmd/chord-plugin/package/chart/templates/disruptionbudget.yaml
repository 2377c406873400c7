{{- $name := include "chord.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  # A budget counts pods, not zones, so this is 1 in a larger ring too. While a zone is down, it blocks
  # all evictions of the remaining members.
  maxUnavailable: 1
  # Pods without a quorum are not ready, and would otherwise block the drains of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: {{ $name }}}

apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  # A budget counts pods, not zones, so this is 1 in a larger ring too. While a zone is down, it blocks
  # all evictions of the remaining members.
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ .Release.Name }}}

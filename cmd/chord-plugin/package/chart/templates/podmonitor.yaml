{{- $name := include "chord.name" . -}}
{{- if .Values.metrics.podMonitor }}
{{- $tls := include "chord.tls" . | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- merge (dict) (.Values.metrics.podMonitorLabels | default dict) (dict "app" $name) | toYaml | nindent 4 }}
spec:
  # The job is named after the StatefulSet.
  jobLabel: app
  selector:
    matchLabels: {app: {{ $name }}}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ quote $tls.secret }}, key: {{ $tls.ca }}}
{{- end }}

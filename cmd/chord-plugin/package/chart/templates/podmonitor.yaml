{{- if .Values.metrics.podMonitor }}
{{- $tls := include "chord.tls" . | fromYaml }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- merge (dict) (.Values.metrics.podMonitorLabels | default dict) (dict "app" .Release.Name) | toYaml | nindent 4 }}
spec:
  # The job is named after the release. The supplied alerts expect "chord".
  jobLabel: app
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  podMetricsEndpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ quote $tls.secret }}, key: {{ $tls.ca }}}
{{- end }}

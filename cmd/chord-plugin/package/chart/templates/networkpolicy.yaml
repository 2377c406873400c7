{{- $name := include "chord.name" . -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7946}, {port: 7946, protocol: UDP}, {port: 7947}]
      from:
        - podSelector:
            matchLabels: {app: {{ $name }}}
        {{- with .Values.networkPolicy.meshFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    - ports: [{port: 8500}]
      {{- with .Values.networkPolicy.apiFrom }}
      from: {{- toYaml . | nindent 8 }}
        - podSelector:
            matchLabels: {app: {{ $name }}-import}
        {{- if ($.Values.standby).of }}
        - podSelector:
            matchLabels: {app: {{ $name }}-follower}
        {{- end }}
      {{- end }}
    - ports: [{port: 9500}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}

{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  podSelector:
    matchLabels: {app: {{ .Release.Name }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7946}, {port: 7946, protocol: UDP}, {port: 7947}]
      from:
        - podSelector:
            matchLabels: {app: {{ .Release.Name }}}
        {{- with .Values.networkPolicy.meshFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    - ports: [{port: 8500}]
      {{- with .Values.networkPolicy.apiFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: 9500}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}

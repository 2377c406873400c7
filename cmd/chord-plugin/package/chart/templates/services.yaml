{{- $name := include "chord.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  clusterIP: None
  # Members must find each other before they are ready, and while they leave.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: http, port: 8500}
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: mesh, port: 7947}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-client
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  # An interactive transaction lives at one agent.
  sessionAffinity: ClientIP
  selector: {app: {{ $name }}}
  ports:
    - {name: https, port: 8500}

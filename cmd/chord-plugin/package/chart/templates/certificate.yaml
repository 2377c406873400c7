{{- $name := include "chord.name" . -}}
{{- with .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  secretName: {{ $name }}-tls
  issuerRef: {{- toYaml . | nindent 4 }}
  commonName: {{ $name }}
  dnsNames: {{- include "chord.dnsNames" $ | splitList "," | toYaml | nindent 4 }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
{{- end }}

{{- with .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $.Release.Name }}
  labels: {app: {{ $.Release.Name }}}
spec:
  secretName: {{ $.Release.Name }}-tls
  issuerRef: {{- toYaml . | nindent 4 }}
  commonName: {{ $.Release.Name }}
  dnsNames: {{- include "chord.dnsNames" $ | splitList "," | toYaml | nindent 4 }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
{{- end }}

{{/* The Secret with the certificate, and the names of its entries. */}}
{{- define "chord.tls" -}}
secret: {{ .Values.tls.existingSecret | default (print .Release.Name "-tls") | quote }}
{{- if .Values.tls.issuerRef }}
ca: ca.crt
cert: tls.crt
key: tls.key
{{- else }}
ca: chord-ca.pem
cert: node.pem
key: node-key.pem
{{- end }}
{{- end }}

{{/* The certificate's DNS names. The wildcards cover any number of replicas. */}}
{{- define "chord.dnsNames" -}}
{{- $names := list "member.chord.internal" "localhost" }}
{{- $ns := .Release.Namespace }}
{{- range $host := list .Release.Name (print .Release.Name "-client") (print "*." .Release.Name) }}
{{- range list "" (print "." $ns) (print "." $ns ".svc") (print "." $ns ".svc." $.Values.clusterDomain) }}
{{- $names = append $names (print $host .) }}
{{- end }}
{{- end }}
{{- concat $names (.Values.tls.extraNames | default list) | join "," }}
{{- end }}

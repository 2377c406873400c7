{{/*
The name of the StatefulSet, from which all other names derive. The charts of Vault and OpenBao give their own objects
the release's name if that contains theirs. Under any other parent, a running ring may have it, and must keep it.
*/}}
{{- define "chord.name" -}}
{{- $parent := regexReplaceAll "^(.*/)?([^/]+)/charts/[^/]+/templates$" .Template.BasePath "${2}" }}
{{- $taken := and (has $parent (list "vault" "openbao")) (contains $parent .Release.Name) }}
{{- .Values.fullnameOverride | default (print .Release.Name (ternary "-chord" "" $taken)) }}
{{- end }}

{{/* The Secret with the certificate, and the names of its entries. */}}
{{- define "chord.tls" -}}
secret: {{ .Values.tls.existingSecret | default (print (include "chord.name" .) "-tls") | quote }}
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
{{- $name := include "chord.name" . }}
{{- $ns := .Release.Namespace }}
{{- range $host := list $name (print $name "-client") (print "*." $name) }}
{{- range list "" (print "." $ns) (print "." $ns ".svc") (print "." $ns ".svc." $.Values.clusterDomain) }}
{{- $names = append $names (print $host .) }}
{{- end }}
{{- end }}
{{- concat $names (.Values.tls.extraNames | default list) | join "," }}
{{- end }}

{{- /* Like the volumes, the generated Secrets outlast upgrades and an uninstall. */}}
{{- define "chord.secret" }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}-{{ .suffix }}
  namespace: {{ quote .namespace }}
  labels: {app: {{ .name }}}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- toYaml .data | nindent 2 }}
{{- end }}

{{- $name := include "chord.name" . }}
{{- $old := dict }}
{{- range list "gossip" "token" "ca" "tls" }}
{{- $_ := set $old . ((lookup "v1" "Secret" $.Release.Namespace (print $name "-" .)).data | default dict) }}
{{- end }}
{{- $new := dict }}

{{- if not .Values.gossip.existingSecret }}
{{- $_ := set $new "gossip" ($old.gossip | default (dict "key" (randBytes 32 | b64enc))) }}
{{- end }}

{{- if not .Values.token.existingSecret }}
{{- $_ := set $new "token" ($old.token | default (dict "token" (uuidv4 | b64enc))) }}
{{- end }}

{{- if not (or .Values.tls.existingSecret .Values.tls.issuerRef) }}
{{- $names := include "chord.dnsNames" . }}
{{- $ca := $old.ca }}
{{- $tls := $old.tls }}
{{- if not (or $ca $tls) }}
{{- $made := genCA "chord-plugin CA" 3650 }}
{{- $ca = dict "chord-ca.pem" (b64enc $made.Cert) "chord-ca-key.pem" (b64enc $made.Key) }}
{{- end }}
{{- if ne (get $tls "names") (b64enc $names) }}
{{- if not $ca }}
{{- fail (printf "tls: the certificate needs other names, but the Secret %s-ca is missing; restore it, or set tls.existingSecret" $name) }}
{{- end }}
{{- $cert := buildCustomCert (get $ca "chord-ca.pem") (get $ca "chord-ca-key.pem") | genSignedCert $name (list "127.0.0.1") (splitList "," $names | toJson | fromJsonArray) 3650 }}
{{- /* The old CA file may have gained revocation lists or a second CA. */}}
{{- $trusted := get $tls "chord-ca.pem" | default (get $ca "chord-ca.pem") }}
{{- $tls = dict "chord-ca.pem" $trusted "node.pem" (b64enc $cert.Cert) "node-key.pem" (b64enc $cert.Key) "names" (b64enc $names) }}
{{- end }}
{{- $_ := set (set $new "ca" $ca) "tls" $tls }}
{{- end }}

{{- /* Every cluster answers with a list, also for a namespace that does not exist yet. */}}
{{- if and $new (not (lookup "v1" "ServiceAccount" .Release.Namespace "default")) (not (lookup "v1" "Secret" .Release.Namespace "")) }}
{{- $values := keys (omit $new "ca") | sortAlpha | join ".existingSecret, " }}
{{- fail (printf "without access to the cluster, each rendering would replace the ring's secrets and lock out its clients; create Secrets and set %s.existingSecret (see docs/kubernetes.md), or preview an installation with --dry-run=server" $values) }}
{{- end }}

{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range $suffix, $kept := dict "gossip" $old.gossip "token" $old.token "tls" (or $old.tls $old.ca) }}
{{- if and (get $new $suffix) (not $kept) }}
{{- fail (printf "the Secret %s-%s is missing, and the running ring would not accept a new one; restore it, or set %s.existingSecret" $name $suffix $suffix) }}
{{- end }}
{{- end }}
{{- end }}

{{- range $suffix, $data := $new }}
{{- if $data }}
{{- include "chord.secret" (dict "name" $name "namespace" $.Release.Namespace "suffix" $suffix "data" $data) }}
{{- end }}
{{- end }}

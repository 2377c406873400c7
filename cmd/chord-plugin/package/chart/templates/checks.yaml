{{- $name := include "chord.name" . -}}
{{- /* These are the mistakes that the schema cannot see, or cannot explain. */}}
{{- $v := .Values }}
{{- if eq (toString $v.enabled) "false" }}
{{- fail "enabled: only a parent chart can leave this one out; name the value in the condition of its dependency" }}
{{- else if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) }}
{{- fail (printf "%q cannot be the name of a Service and a StatefulSet; use up to 52 lowercase letters, digits and hyphens, starting with a letter, in the release name or fullnameOverride" $name) }}
{{- else if and $v.tls.existingSecret (or $v.tls.issuerRef $v.tls.extraNames) }}
{{- fail "tls.existingSecret: conflicts with tls.issuerRef and tls.extraNames; remove it or them" }}
{{- else if and $v.tls.issuerRef (not $v.tls.issuerRef.name) }}
{{- fail "tls.issuerRef.name: not set; name a cert-manager issuer" }}
{{- else if and $v.token.optional (not $v.token.existingSecret) }}
{{- fail "token.optional: requires token.existingSecret" }}
{{- else if gt (list $v.backup.url $v.backup.volume $v.backup.size | compact | len) 1 }}
{{- fail "backup: set only one of backup.url, backup.volume and backup.size" }}
{{- else if and $v.backup.className (not $v.backup.size) }}
{{- fail "backup.className: requires backup.size" }}
{{- else if and $v.backup.recipients (not (or $v.backup.url $v.backup.volume $v.backup.size)) }}
{{- fail "backup.recipients: no snapshots are scheduled; set backup.url, backup.volume or backup.size" }}
{{- else if and $v.backup.increment (not (or $v.backup.url $v.backup.volume $v.backup.size)) }}
{{- fail "backup.increment: no snapshots are scheduled; set backup.url, backup.volume or backup.size" }}
{{- else if and (or ($v.standby).credentialsSecret ($v.standby).identitySecret ($v.standby).ring) (not ($v.standby).of) }}
{{- fail "standby: its other values require standby.of" }}
{{- else if and ($v.standby).of (eq (toString ($v.standby).of) (toString $v.backup.url)) }}
{{- fail "standby.of: this is also backup.url; give each ring a folder of its own" }}
{{- else if and $v.zones ($v.settings).zone }}
{{- fail "settings.zone: conflicts with zones; remove one of them" }}
{{- else if ($v.podLabels).app }}
{{- fail "podLabels.app: the chart selects its pods by this label; choose another" }}
{{- end }}
{{- range $v.extraEnv }}
{{- if eq (toString .name) "CHORD_HTTP_TLS_CA" }}
{{- fail "extraEnv: with CHORD_HTTP_TLS_CA no pod becomes ready, because a kubelet has no client certificate; use ACL tokens and networkPolicy.apiFrom instead" }}
{{- end }}
{{- end }}

{{- /* 0.4.0 used the release's name under every parent, such as a user's own chart with the name vault. */}}
{{- if and (ne $name .Release.Name) (not $v.fullnameOverride) }}
{{- $earlier := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" .Release.Name) }}
{{- if eq (dig "metadata" "labels" "app" "" $earlier) .Release.Name }}
{{- fail (printf "fullnameOverride: the volume data-%[1]s-0 belongs to a ring named %[1]s; set this value to %[1]s to keep that ring, or to %[2]s to start an empty one" .Release.Name $name) }}
{{- end }}
{{- end }}

{{- /* Pods that all get new volumes would bootstrap a second ring beside the one on the remaining volumes. */}}
{{- $claim := printf "data-%s-%%d" $name }}
{{- $next := printf $claim (int $v.replicas) }}
{{- if and $v.replicas (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $next) }}
{{- $kept := false }}
{{- range until (int $v.replicas) }}
{{- $kept = or $kept (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf $claim .)) }}
{{- end }}
{{- if not $kept }}
{{- fail (printf "replicas: these pods would bootstrap a new ring, but the volume %s remains of an earlier one; set its number of replicas, or delete its volumes" $next) }}
{{- end }}
{{- end }}

{{- /* A missing Secret would stop a rollout with one member down. Lookups find nothing without a cluster. */}}
{{- if lookup "v1" "ServiceAccount" .Release.Namespace "default" }}
{{- range $value, $needs := dict
  "tls.existingSecret" (list $v.tls.existingSecret "chord-ca.pem" "node.pem" "node-key.pem")
  "gossip.existingSecret" (list $v.gossip.existingSecret "key")
  "token.existingSecret" (list (and (not $v.token.optional) $v.token.existingSecret) "token")
  "standby.credentialsSecret" (list ($v.standby).credentialsSecret)
  "standby.identitySecret" (list ($v.standby).identitySecret "backup.key")
  "backup.credentialsSecret" (list $v.backup.credentialsSecret) }}
{{- with $name := first $needs }}
{{- $data := (lookup "v1" "Secret" $.Release.Namespace $name).data }}
{{- if not $data }}
{{- fail (printf "%s: the namespace %s has no Secret %q; create it first" $value $.Release.Namespace $name) }}
{{- end }}
{{- range rest $needs }}
{{- if not (get $data .) }}
{{- fail (printf "%s: the Secret %q has no entry %q; add it" $value $name .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "chord.podSecurity" }}
{{- $v := .Values }}
{{- /* OpenShift assigns the IDs, and rejects a pod that asks for others. */}}
{{- $security := deepCopy ($v.podSecurityContext | default dict) }}
{{- $detected := or (.Capabilities.APIVersions.Has "security.openshift.io/v1") (eq (toString ($v.global).openshift) "true") }}
{{- if kindIs "bool" $v.openshift | ternary $v.openshift $detected }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if eq (int (get $security .)) 65532 }}
{{- $_ := unset $security . }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $security }}
{{- end }}

{{- define "chord.image" }}
{{- print .Values.image.repository ":" (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- end }}

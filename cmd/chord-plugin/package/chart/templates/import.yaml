{{- $name := include "chord.name" . }}
{{- $v := .Values }}
{{- $tls := include "chord.tls" . | fromYaml }}
{{- range $claim := ($v.import).claims }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: import-{{ $claim }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}-import}
spec:
  backoffLimit: 2
  template:
    metadata:
      labels: {{- merge (dict "app" (print $name "-import")) ($v.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with $v.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # A directory without a node ID goes by its machine's name, so a second attempt must not count as another server.
      hostname: {{ quote $claim }}
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- /* An fsGroup would change the files of the volume. */}}
      {{- $security := omit (include "chord.podSecurity" $ | fromYaml) "fsGroup" "fsGroupChangePolicy" }}
      {{- if $security.runAsUser }}
      {{- $_ := set $security "runAsUser" (int ($v.import.runAsUser | default 100)) }}
      {{- $_ := set $security "runAsGroup" (int ($v.import.runAsGroup | default 1000)) }}
      {{- end }}
      securityContext: {{- toYaml $security | nindent 8 }}
      {{- with $v.import.tolerations | default $v.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $v.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: import
          image: {{ include "chord.image" $ }}
          imagePullPolicy: {{ $v.image.pullPolicy }}
          args: {{ concat (list "import" "vault-raft" "/raft") ($v.import.extraArgs | default list) | toJson }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {{- toYaml $v.resources | nindent 12 }}
          env:
            - {name: CHORD_ADDR, value: "https://{{ $name }}-client.{{ $.Release.Namespace }}.svc:8500"}
            - {name: CHORD_CACERT, value: /tls/ca.pem}
            - name: CHORD_TOKEN
              valueFrom: {secretKeyRef: {name: {{ $v.token.existingSecret | default (print $name "-token") | quote }}, key: token, optional: {{ $v.token.optional }}}}
          volumeMounts:
            - {name: raft, mountPath: /raft, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: raft
          persistentVolumeClaim: {claimName: {{ quote $claim }}}
        - name: tls
          secret:
            secretName: {{ quote $tls.secret }}
            items: [{key: {{ quote $tls.ca }}, path: ca.pem}]
{{- end }}

{{- $name := include "chord.name" . }}
{{- $v := .Values }}
{{- $tls := include "chord.tls" . | fromYaml }}
{{- if ($v.standby).of -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-follower
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}-follower}
spec:
  replicas: 1
  # Two followers would take a long load away from each other.
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: {{ $name }}-follower}
  template:
    metadata:
      labels: {{- merge (dict "app" (print $name "-follower")) ($v.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with $v.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # The account may have a role for the bucket. The follower does not use the Kubernetes API.
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- include "chord.podSecurity" . | nindent 8 }}
      {{- range $key, $value := pick $v "priorityClassName" "nodeSelector" "tolerations" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with $v.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: follower
          image: {{ include "chord.image" . }}
          imagePullPolicy: {{ $v.image.pullPolicy }}
          args:
            - snapshot
            - restore
            - -at=latest
            - -standby
            - -every={{ $v.standby.every | default "5m" }}
            {{- if $v.standby.identitySecret }}
            - -identity=/identity/backup.key
            {{- end }}
            {{- with $v.standby.ring }}
            - {{ print "-ring=" . | quote }}
            {{- end }}
            - {{ quote $v.standby.of }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {{- toYaml ($v.standby.resources | default dict) | nindent 12 }}
          {{- with $v.standby.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            # This Service also has the members that are not ready, as they are during a promotion.
            - {name: CHORD_ADDR, value: "https://{{ $name }}.{{ .Release.Namespace }}.svc:8500"}
            - {name: CHORD_CACERT, value: /tls/ca.pem}
            - name: CHORD_TOKEN
              valueFrom: {secretKeyRef: {name: {{ $v.token.existingSecret | default (print $name "-token") | quote }}, key: token, optional: {{ $v.token.optional }}}}
            {{- with $v.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if $v.standby.identitySecret }}
            - {name: identity, mountPath: /identity, readOnly: true}
            {{- end }}
            {{- with $v.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: tls
          secret:
            secretName: {{ quote $tls.secret }}
            items: [{key: {{ quote $tls.ca }}, path: ca.pem}]
        {{- with $v.standby.identitySecret }}
        - name: identity
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}

{{- $name := include "chord.name" . }}
{{- $v := .Values }}
{{- $tls := include "chord.tls" . | fromYaml }}
{{- $backupVolume := or $v.backup.volume $v.backup.size }}
{{- $settings := dict
  "statefulset" $name
  "ring_name" (print $name "." .Release.Namespace | trunc 64)
  "data_dir" "/var/lib/chord-plugin"
  "gossip_addr" "[$(POD_IP)]:7946"
  "mesh_addr" "[$(POD_IP)]:7947"
  "mesh_advertise" (printf "$(CHORD_NAME).%s.$(POD_NAMESPACE).svc.%s:7947" $name $v.clusterDomain)
  "http_addr" "0.0.0.0:8500"
  "metrics_addr" "0.0.0.0:9500"
  "tls_ca" (print "/tls/" $tls.ca)
  "tls_cert" (print "/tls/" $tls.cert)
  "tls_key" (print "/tls/" $tls.key)
  "http_tls_cert" (print "/tls/" $tls.cert)
  "http_tls_key" (print "/tls/" $tls.key) }}
{{- if or $v.backup.url $backupVolume }}
{{- $settings = merge $settings (dict
  "snapshot_dir" ($v.backup.url | default "/var/backups/chord-plugin")
  "snapshot_interval" $v.backup.interval
  "snapshot_increment" ($v.backup.increment | default "")
  "snapshot_keep" ($v.backup.keep | default "")
  "snapshot_recipients" $v.backup.recipients) }}
{{- if not (kindIs "invalid" $v.backup.keepDays) }}
{{- $_ := set $settings "snapshot_keep_days" $v.backup.keepDays }}
{{- end }}
{{- end }}
{{- range $key, $value := $v.settings }}
{{- /* YAML reads an unquoted off as false. */}}
{{- $off := and (has $key (list "dead_member_reap_after" "log_level")) (eq (toString $value) "false") }}
{{- $_ := set $settings $key (ternary "off" $value $off) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  serviceName: {{ $name }}
  # Nothing in the pods' template depends on this number, so scaling restarts no member.
  # After kubectl scale, set it to the current number before you apply this again.
  replicas: {{ $v.replicas }}
  # The members bootstrap the ring together, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {{- merge (dict "app" $name) ($v.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with $v.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      # Only a pod that is scaled away needs this time, to hand over its keys.
      terminationGracePeriodSeconds: {{ $v.terminationGracePeriodSeconds }}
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
      {{- if $v.zones }}
      # A volume stays in the zone where its pod first ran, so the spread must be right from the start.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Ignore unreachable nodes. Otherwise a lost zone counts as empty, and a second pod in another zone
          # cannot be rescheduled during the outage. Setting minDomains would have the same effect.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: {{ $name }}}
      {{- end }}
      affinity:
        {{- with $v.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if not (hasKey ($v.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ $name }}}
        {{- end }}
      containers:
        - name: agent
          image: {{ include "chord.image" . }}
          imagePullPolicy: {{ $v.image.pullPolicy }}
          {{- if $v.zones }}
          # If the pod has no zone label, the agent exits with: -zone: invalid value "". An empty CHORD_ZONE
          # would count as unset, and the member would run without a zone.
          args: [agent, "-zone=$(POD_ZONE)"]
          {{- else }}
          args: [agent]
          {{- end }}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {{- toYaml $v.resources | nindent 12 }}
          {{- with $v.backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- if $v.zones }}
            # Kubernetes copies this label from the node when it schedules the pod.
            - name: POD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            - name: CHORD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # After chord-plugin leave, a new pod joins again, but a restarted container does not.
            - name: CHORD_REJOIN
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - name: CHORD_GOSSIP_KEY
              valueFrom: {secretKeyRef: {name: {{ $v.gossip.existingSecret | default (print $name "-gossip") | quote }}, key: key}}
            - name: CHORD_INITIAL_MANAGEMENT_TOKEN
              valueFrom: {secretKeyRef: {name: {{ $v.token.existingSecret | default (print $name "-token") | quote }}, key: token, optional: {{ $v.token.optional }}}}
            {{- range $key, $value := $settings }}
            {{- /* toJson keeps large numbers out of scientific notation. */}}
            {{- with kindIs "float64" $value | ternary (toJson $value) (join "," $value) }}
            - {name: CHORD_{{ upper $key }}, value: {{ quote . }}}
            {{- end }}
            {{- end }}
            # Commands inside the container use the socket, which needs no token.
            - {name: CHORD_ADDR, value: "unix:///var/lib/chord-plugin/api.sock"}
            {{- with $v.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8500}
            - {name: gossip, containerPort: 7946}
            - {name: mesh, containerPort: 7947}
            - {name: metrics, containerPort: 9500}
          # Readiness means that the member holds its copies and reaches a quorum, so a rollout waits for a
          # replaced volume to be filled. Liveness means only that the process answers, which it also does while
          # it opens its store. Restarting a member that has lost its quorum would not help.
          readinessProbe:
            httpGet: {path: /v1/health, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet: {path: "/metrics?alive", port: metrics, scheme: HTTPS}
            initialDelaySeconds: 10
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 6
            terminationGracePeriodSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/chord-plugin}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if $backupVolume }}
            - {name: backup, mountPath: /var/backups/chord-plugin}
            {{- end }}
            {{- with $v.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tls
          secret: {secretName: {{ quote $tls.secret }}, defaultMode: 0440}
        {{- with $v.backup.volume }}
        - name: backup
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $claim, $storage := dict "data" $v.storage "backup" $v.backup }}
    {{- if $storage.size }}
    - metadata:
        name: {{ $claim }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $storage.size }}}
    {{- end }}
    {{- end }}

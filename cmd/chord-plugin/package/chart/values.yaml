# The number of members. 0 stops the ring and keeps its data.
replicas: 3

# The name of the StatefulSet, from which all other names derive. The default is the release's name, or RELEASE-chord
# if a parent chart of Vault or OpenBao uses that itself. Changing it starts a new, empty ring.
fullnameOverride: ""

image:
  repository: chord-plugin
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Each member's volume. To change the size later, see docs/kubernetes.md.
storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 250m, memory: 512Mi}

# Spread the pods, and the copies of each key, over zones. This needs Kubernetes 1.35.
zones: false

# The chart generates each of the next three secrets, unless you name your own. With helm template or Argo CD, you must.
tls:
  # A Secret with chord-ca.pem, node.pem and node-key.pem.
  existingSecret: ""
  # A cert-manager issuer that provides ca.crt, such as {name: chord-ca, kind: Issuer}.
  issuerRef: {}
  # Further DNS names for the certificate.
  extraNames: []
gossip:
  # A Secret whose entry "key" is the output of chord-plugin keygen.
  existingSecret: ""
token:
  # A Secret whose entry "token" is a UUID.
  existingSecret: ""
  # Start even if existingSecret is missing. Until the ring has tokens, each member then serves only its own pod.
  optional: false

# Scheduled snapshots. Set one of url, volume and size.
backup:
  # s3://BUCKET/PREFIX
  url: ""
  # A Secret whose entries become environment variables, such as AWS_ACCESS_KEY_ID and AWS_REGION.
  # Without url, only the commands that you run in a pod use it, as for a drill.
  credentialsSecret: ""
  # A volume that all pods can mount, such as {persistentVolumeClaim: {claimName: backups}}.
  volume: {}
  # The size and storage class of a second volume for each pod. These can only be set at the installation.
  size: ""
  className: ""
  interval: 1h
  # The settings snapshot_keep and snapshot_keep_days. By default, the ring keeps 24 snapshots, and with url also the
  # first of each day for 31 days.
  keep: null
  keepDays: null
  # The time between increments, such as 5s. With them, you can restore any moment.
  increment: ""
  # age public keys to encrypt the snapshots with.
  recipients: []

# Makes this ring a standby of another, which must save increments; see docs/standby.md.
standby:
  # The other ring's s3://BUCKET/PREFIX, and its ID or name if several have saved there.
  of: ""
  ring: ""
  # Like backup.credentialsSecret. The follower only lists and reads, but a failover in its pod writes a mark.
  credentialsSecret: ""
  # A Secret whose entry backup.key decrypts the other ring's files.
  identitySecret: ""
  # From 1m to 15m.
  every: 5m
  resources:
    requests: {cpu: 50m, memory: 256Mi}

# Jobs that move Vault or OpenBao from Raft storage; see docs/kubernetes.md. Give these values
# only to helm template, so that no later upgrade repeats the import.
import:
  # The volume claims of all servers, such as data-vault-0.
  claims: []
  # Further flags of chord-plugin import, such as -missing=1.
  extraArgs: []
  # The servers' user and group, who alone may read their files.
  runAsUser: 100
  runAsGroup: 1000
  # Default: those of the members.
  tolerations: []

# Further settings of the agent, such as log_level. An empty string unsets one.
# ring_name defaults to NAME.NAMESPACE.
settings:
  # A member must not be removed just because its volume is slow to reattach.
  dead_member_reap_after: 1h

# The Service NAME-client, which leads to the ready pods.
service:
  type: ClusterIP
  annotations: {}

metrics:
  # Create a PodMonitor for the Prometheus Operator.
  podMonitor: false
  podMonitorLabels: {}

# Each list holds NetworkPolicy peers, such as {podSelector: {matchLabels: {app: vault}}}.
networkPolicy:
  enabled: true
  # Who can reach the HTTP API, and the metrics port. An empty list admits everyone.
  apiFrom: []
  metricsFrom: []
  # Who can reach gossip and the mesh, besides the members.
  meshFrom: []

# How long a pod that is scaled away may take to hand over its keys. Other pods stop within seconds.
terminationGracePeriodSeconds: 3600

# On OpenShift, the chart leaves out the IDs 65532 below. "auto" looks for its API, and at global.openshift.
openshift: auto
# Helm merges your entries into these. Set one to null to remove it.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

clusterDomain: cluster.local
serviceAccountAnnotations: {}
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# Unless you set podAntiAffinity, each pod prefers a different node.
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

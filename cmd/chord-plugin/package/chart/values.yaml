# The number of members. 0 stops the ring and keeps its data.
replicas: 3

image:
  repository: chord-plugin
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Each member's volume. Kubernetes does not allow changing these values after the installation.
storage:
  size: 10Gi
  className: ""

resources:
  requests: {cpu: 250m, memory: 512Mi}

# Spread the pods, and the copies of each key, over zones. This needs Kubernetes 1.35.
zones: false

# The chart generates each of the next three secrets, unless you name your own.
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
  credentialsSecret: ""
  # A volume that all pods can mount, such as {persistentVolumeClaim: {claimName: backups}}.
  volume: {}
  # The size and storage class of a second volume for each pod. These can only be set at the installation.
  size: ""
  className: ""
  interval: 1h
  keep: 24
  # age public keys to encrypt the snapshots with.
  recipients: []

# Further settings of the agent, such as log_level. An empty string unsets one.
# ring_name defaults to RELEASE.NAMESPACE.
settings:
  # A member must not be removed just because its volume is slow to reattach.
  dead_member_reap_after: 1h

# The Service RELEASE-client, which leads to the ready pods.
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
# The default prefers a different node for each pod.
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

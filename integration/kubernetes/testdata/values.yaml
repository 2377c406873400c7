clusterDomain: example.org
image:
  pullSecrets: [registry]
nodeSelector: {disk: ssd}
tls:
  issuerRef: {name: ca, kind: ClusterIssuer}
gossip:
  existingSecret: gossip
token:
  existingSecret: token
metrics:
  podMonitor: true
networkPolicy:
  meshFrom:
    - podSelector: {matchLabels: {app: bao}}
backup:
  url: s3://backups/kv
  credentialsSecret: s3
  recipients: [age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq]
settings:
  max_ring_level: 3
  max_value_size: 8388608
  ui: false
  dead_member_reap_after: off
  http_hosts: [a, b]

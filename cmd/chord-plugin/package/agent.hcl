# Configuration of this machine's member. "chord-plugin setup" replaces this file unless you have changed a
# setting; see /usr/share/doc/chord-plugin/docs/first-day.md. To write it yourself instead, read
# "chord-plugin agent -h", and check the result with "chord-plugin validate".

data_dir = "/var/lib/chord-plugin"

# The setting above is enough for a single local member. For a ring of three, uncomment the
# lines below. Each member uses its own addresses, and the same seeds and expect.

# gossip_addr = "10.0.0.1:7946"
# mesh_addr   = "10.0.0.1:7947"
# http_addr   = "10.0.0.1:8500"
# seeds       = ["10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"]
# expect      = 3

# This machine's availability zone. Set it on every member: a ring in three or more zones survives the loss of one.
# zone = "eu-west-1a"

# Generate one gossip key for all nodes with "chord-plugin keygen", and the certificates with "chord-plugin tls".
# To do without certificates for the mesh, set secret in place of the first four.
# gossip_key    = ""
# tls_ca        = "/etc/chord-plugin/chord-ca.pem"
# tls_cert      = "/etc/chord-plugin/node.pem"
# tls_key       = "/etc/chord-plugin/node-key.pem"
# http_tls_cert = "/etc/chord-plugin/node.pem"
# http_tls_key  = "/etc/chord-plugin/node-key.pem"

# Hourly snapshots, and metrics for Prometheus.
# snapshot_dir = "/var/backups/chord-plugin"
# metrics_addr = "10.0.0.1:9500"

# The storage of Vault or OpenBao. The unit also needs SupplementaryGroups= with the same group.
# postgres_socket       = "/run/chord-plugin/.s.PGSQL.5432"
# postgres_socket_group = "vault"

# audit_log = "/var/log/chord-plugin/audit.log"

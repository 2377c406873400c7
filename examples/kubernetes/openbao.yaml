# Values for the chart openbao/openbao: three servers, each with an agent as a sidecar. They expect a ring with the
# release name "chord" in the same namespace, installed with ring.yaml. See docs/kubernetes.md.
server:
  # A sealed server is not ready, and would keep the next one from starting.
  podManagementPolicy: Parallel
  ha:
    enabled: true
    replicas: 3
    # With Raft still enabled by earlier values, the chart would ignore config.
    raft: {enabled: false}
    # The listener is the chart's default, without TLS. Add your certificate and your seal here.
    config: |
      ui = true

      listener "tcp" {
        tls_disable     = 1
        address         = "[::]:8200"
        cluster_address = "[::]:8201"
      }

      storage "postgresql" {
        connection_url       = "host=/run/chord-plugin"
        ha_enabled           = "true"
        max_idle_connections = 128 # only with OpenBao 2.3 or later
      }

      service_registration "kubernetes" {}

  # A crash of the agent can seal the active server, whose pod then keeps its label. With auto-unseal, also set
  # livenessProbe.enabled once the cluster is initialized, so that such a server is restarted.
  service: {publishNotReadyAddresses: false}
  extraLabels: {chord-plugin/client-of: chord}
  # The chart waits 5 s, the server then releases its lock, and the agent stops last.
  terminationGracePeriodSeconds: 30

  extraInitContainers:
    - name: chord
      image: REGISTRY/chord-plugin:VERSION
      # This makes it a sidecar, which needs Kubernetes 1.29.
      restartPolicy: Always
      args: [agent]
      # It runs as the pod's user, so the server can use its socket.
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      resources:
        requests: {cpu: 250m, memory: 512Mi}
      env:
        - name: POD_IP
          valueFrom: {fieldRef: {fieldPath: status.podIP}}
        - name: POD_NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: CHORD_GOSSIP_KEY
          valueFrom: {secretKeyRef: {name: chord-gossip, key: key}}
        - {name: CHORD_ROLE, value: client}
        # This unsets the image's directory, since a client stores nothing.
        - {name: CHORD_DATA_DIR, value: ""}
        - {name: CHORD_RING_NAME, value: "chord.$(POD_NAMESPACE)"}
        - {name: CHORD_SEEDS, value: "chord.$(POD_NAMESPACE).svc:7946"}
        - {name: CHORD_GOSSIP_ADDR, value: "[$(POD_IP)]:7946"}
        - {name: CHORD_MESH_ADDR, value: "[$(POD_IP)]:7947"}
        - {name: CHORD_METRICS_ADDR, value: "0.0.0.0:9500"}
        - {name: CHORD_TLS_CA, value: /tls/chord-ca.pem}
        - {name: CHORD_TLS_CERT, value: /tls/node.pem}
        - {name: CHORD_TLS_KEY, value: /tls/node-key.pem}
        - {name: CHORD_POSTGRES_SOCKET, value: /run/chord-plugin/.s.PGSQL.5432}
        # The first copy of the keys can take three times this much memory.
        - {name: CHORD_POSTGRES_MIRROR_MEMORY, value: 128MiB}
        - {name: CHORD_POSTGRES_MIRROR_DIR, value: /var/lib/chord-plugin}
      ports:
        - {name: chord-metrics, containerPort: 9500}
      # The server exits if it finds no socket, so it starts only once this probe has passed.
      startupProbe:
        httpGet: {path: "/metrics?alive", port: 9500}
        periodSeconds: 1
        failureThreshold: 60
      livenessProbe:
        httpGet: {path: "/metrics?alive", port: 9500}
        periodSeconds: 5
        timeoutSeconds: 4
        failureThreshold: 6
        terminationGracePeriodSeconds: 5
      volumeMounts:
        - {name: chord-socket, mountPath: /run/chord-plugin}
        - {name: chord-mirror, mountPath: /var/lib/chord-plugin}
        - {name: chord-tls, mountPath: /tls, readOnly: true}

  volumes:
    - {name: chord-socket, emptyDir: {}}
    - {name: chord-mirror, emptyDir: {}}
    - {name: chord-tls, secret: {secretName: chord-tls, defaultMode: 0440}}
  # The server gets the socket, but not the ring's secrets.
  volumeMounts:
    - {name: chord-socket, mountPath: /run/chord-plugin}

  # This applies only if you also set enabled.
  networkPolicy:
    ingress:
      - ports: [{port: 8200}, {port: 8201}, {port: 9500}]
        from:
          - namespaceSelector: {}
      - ports: [{port: 7946}, {port: 7946, protocol: UDP}, {port: 7947}]
        from:
          - podSelector:
              matchLabels: {app: chord}
          - podSelector:
              matchLabels: {chord-plugin/client-of: chord}

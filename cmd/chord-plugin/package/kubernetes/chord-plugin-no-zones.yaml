# A ring of three members without zones, for a cluster that is older than Kubernetes 1.35 or has no zone labels.
# The comments in chord-plugin.yaml explain the two secrets that it needs, and how to enable ACLs and scale down.
apiVersion: v1
kind: Service
metadata:
  name: chord
  labels: {app: chord}
spec:
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: chord}
  ports:
    - {name: http, port: 8500}
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: mesh, port: 7947}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chord
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: chord}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chord
spec:
  serviceName: chord
  replicas: 3
  # The members bootstrap the ring together, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: chord}
  template:
    metadata:
      labels: {app: chord}
    spec:
      # A stopped member keeps its place and its data, so there is no preStop hook to leave the ring.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: chord}
      containers:
        - name: agent
          image: chord-plugin
          args: [agent]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: CHORD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: CHORD_DATA_DIR, value: /var/lib/chord-plugin}
            - {name: CHORD_GOSSIP_ADDR, value: "$(POD_IP):7946"}
            - {name: CHORD_MESH_ADDR, value: "$(POD_IP):7947"}
            - {name: CHORD_MESH_ADVERTISE, value: "$(CHORD_NAME).chord.default.svc.cluster.local:7947"}
            - {name: CHORD_HTTP_ADDR, value: "0.0.0.0:8500"}
            - {name: CHORD_SEEDS, value: "chord-0.chord:7946,chord-1.chord:7946,chord-2.chord:7946"}
            - {name: CHORD_EXPECT, value: "3"}
            # Do not remove a member just because its volume is slow to reattach.
            - {name: CHORD_DEAD_MEMBER_REAP_AFTER, value: 1h}
            - name: CHORD_GOSSIP_KEY
              valueFrom: {secretKeyRef: {name: chord-gossip, key: key}}
            - {name: CHORD_TLS_CA, value: /tls/chord-ca.pem}
            - {name: CHORD_TLS_CERT, value: /tls/node.pem}
            - {name: CHORD_TLS_KEY, value: /tls/node-key.pem}
            - {name: CHORD_HTTP_TLS_CERT, value: /tls/node.pem}
            - {name: CHORD_HTTP_TLS_KEY, value: /tls/node-key.pem}
            # For CLI commands run inside the container.
            - {name: CHORD_ADDR, value: "https://localhost:8500"}
            - {name: CHORD_CACERT, value: /tls/chord-ca.pem}
          ports:
            - {name: http, containerPort: 8500}
            - {name: gossip, containerPort: 7946}
            - {name: mesh, containerPort: 7947}
          # Readiness means that the member holds its copies and reaches a quorum, so a rollout waits for a
          # replaced volume to be filled. Liveness only checks the port, because
          # restarting a member that has lost its quorum would not help.
          readinessProbe:
            httpGet: {path: /v1/health, port: http, scheme: HTTPS}
            periodSeconds: 5
          livenessProbe:
            tcpSocket: {port: http}
            periodSeconds: 10
            failureThreshold: 6
          volumeMounts:
            - {name: data, mountPath: /var/lib/chord-plugin}
            - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: chord-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

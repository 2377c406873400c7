# A ring of three members, spread over the cluster's zones. It needs Kubernetes 1.35 or later, nodes with the
# label topology.kubernetes.io/zone, and a default storage class with volumeBindingMode: WaitForFirstConsumer.
# Read "Kubernetes" in docs/operations.md if your cluster differs, or before you update a running ring.
#
# It also needs two secrets. Create them on a machine that has the binary:
#
#   chord-plugin tls ca
#   chord-plugin tls cert node '*.chord.default.svc' '*.chord.default.svc.cluster.local' chord.default.svc localhost 127.0.0.1
#   kubectl create secret generic chord-tls --from-file=chord-ca.pem --from-file=node.pem --from-file=node-key.pem
#   kubectl create secret generic chord-gossip --from-literal=key="$(chord-plugin keygen)"
#
# Once the pods are ready, enable ACLs:
#   kubectl exec chord-0 -- chord-plugin token bootstrap
#
# To scale down, make the highest-numbered member leave first, and then reduce the replicas:
#   kubectl exec chord-3 -- chord-plugin leave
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
  # A budget counts pods, not zones, so keep this at 1 in a larger ring too. While a zone is down, it blocks
  # all evictions of the remaining members.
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
      # A volume stays in the zone where its pod first ran, so the spread must be right from the start.
      # On a cluster without zones, use chord-plugin-no-zones.yaml.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Ignore unreachable nodes. Otherwise a lost zone counts as empty, and a second pod in another zone
          # cannot be rescheduled during the outage. Setting minDomains would have the same effect.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: chord}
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
          # If the pod has no zone label, the agent exits with: -zone: invalid value "". An empty CHORD_ZONE
          # would count as unset, and the member would run without a zone.
          args: [agent, "-zone=$(POD_ZONE)"]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes copies this label from the node when it schedules the pod.
            - name: POD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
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

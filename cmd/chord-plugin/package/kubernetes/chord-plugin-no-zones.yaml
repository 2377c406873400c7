# A ring of three members. "Without Helm" in docs/kubernetes.md creates the Secrets that it needs.
# Generated from ../chart by: make kubernetes-test ARGS='-run TestManifests -rewrite'
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chord
  labels: {app: chord}
spec:
  # A budget counts pods, not zones, so this is 1 in a larger ring too. While a zone is down, it blocks
  # all evictions of the remaining members.
  maxUnavailable: 1
  # Pods without a quorum are not ready, and would otherwise block the drains of their nodes.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: chord}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: chord
  labels: {app: chord}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: chord
  labels: {app: chord}
rules:
  # A pod reads the number of replicas to tell a scale-down from a restart.
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [chord], verbs: [get]}
  # A pod bootstraps no ring while the volumes of an earlier one remain.
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: chord
  labels: {app: chord}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: chord}
subjects:
  - {kind: ServiceAccount, name: chord}
---
apiVersion: v1
kind: Service
metadata:
  name: chord
  labels: {app: chord}
spec:
  clusterIP: None
  # Members must find each other before they are ready, and while they leave.
  publishNotReadyAddresses: true
  selector: {app: chord}
  ports:
    - {name: http, port: 8500}
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: mesh, port: 7947}
---
apiVersion: v1
kind: Service
metadata:
  name: chord-client
  labels: {app: chord}
spec:
  type: ClusterIP
  # An interactive transaction lives at one agent.
  sessionAffinity: ClientIP
  selector: {app: chord}
  ports:
    - {name: https, port: 8500}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chord
  labels: {app: chord}
spec:
  serviceName: chord
  # Nothing in the pods' template depends on this number, so scaling restarts no member.
  # After kubectl scale, set it to the current number before you apply this again.
  replicas: 3
  # The members bootstrap the ring together, so none may wait for another to be ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: chord}
  template:
    metadata:
      labels:
        app: chord
    spec:
      serviceAccountName: chord
      enableServiceLinks: false
      # Only a pod that is scaled away needs this time, to hand over its keys.
      terminationGracePeriodSeconds: 3600
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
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
          image: "chord-plugin:0.8.0-dev"
          imagePullPolicy: IfNotPresent
          args: [agent]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: CHORD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # After chord-plugin leave, a new pod joins again, but a restarted container does not.
            - name: CHORD_REJOIN
              valueFrom: {fieldRef: {fieldPath: metadata.uid}}
            - name: CHORD_GOSSIP_KEY
              valueFrom: {secretKeyRef: {name: "chord-gossip", key: key}}
            - name: CHORD_INITIAL_MANAGEMENT_TOKEN
              valueFrom: {secretKeyRef: {name: "chord-token", key: token, optional: true}}
            - {name: CHORD_DATA_DIR, value: "/var/lib/chord-plugin"}
            - {name: CHORD_DEAD_MEMBER_REAP_AFTER, value: "1h"}
            - {name: CHORD_GOSSIP_ADDR, value: "[$(POD_IP)]:7946"}
            - {name: CHORD_HTTP_ADDR, value: "0.0.0.0:8500"}
            - {name: CHORD_HTTP_TLS_CERT, value: "/tls/node.pem"}
            - {name: CHORD_HTTP_TLS_KEY, value: "/tls/node-key.pem"}
            - {name: CHORD_MESH_ADDR, value: "[$(POD_IP)]:7947"}
            - {name: CHORD_MESH_ADVERTISE, value: "$(CHORD_NAME).chord.$(POD_NAMESPACE).svc.cluster.local:7947"}
            - {name: CHORD_METRICS_ADDR, value: "0.0.0.0:9500"}
            - {name: CHORD_STATEFULSET, value: "chord"}
            - {name: CHORD_TLS_CA, value: "/tls/chord-ca.pem"}
            - {name: CHORD_TLS_CERT, value: "/tls/node.pem"}
            - {name: CHORD_TLS_KEY, value: "/tls/node-key.pem"}
            # Commands inside the container use the socket, which needs no token.
            - {name: CHORD_ADDR, value: "unix:///var/lib/chord-plugin/api.sock"}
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
      volumes:
        - name: tls
          secret: {secretName: "chord-tls", defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}

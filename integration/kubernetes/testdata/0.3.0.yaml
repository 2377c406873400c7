apiVersion: v1
kind: Service
metadata:
  name: chord
  labels: {app: chord}
spec:
  clusterIP: None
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
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: chord}
  template:
    metadata:
      labels: {app: chord}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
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
          args: [agent, "-zone=$(POD_ZONE)"]
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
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
            - {name: CHORD_DEAD_MEMBER_REAP_AFTER, value: 1h}
            - name: CHORD_GOSSIP_KEY
              valueFrom: {secretKeyRef: {name: chord-gossip, key: key}}
            - {name: CHORD_TLS_CA, value: /tls/chord-ca.pem}
            - {name: CHORD_TLS_CERT, value: /tls/node.pem}
            - {name: CHORD_TLS_KEY, value: /tls/node-key.pem}
            - {name: CHORD_HTTP_TLS_CERT, value: /tls/node.pem}
            - {name: CHORD_HTTP_TLS_KEY, value: /tls/node-key.pem}
            - {name: CHORD_ADDR, value: "https://localhost:8500"}
            - {name: CHORD_CACERT, value: /tls/chord-ca.pem}
          ports:
            - {name: http, containerPort: 8500}
            - {name: gossip, containerPort: 7946}
            - {name: mesh, containerPort: 7947}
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

# Runs the image of the Containerfile as a Deployment, on Kubernetes 1.30 or later. Push the image, put its name below,
# and run:
#   kubectl create secret generic counter --from-literal=secret="$(openssl rand -base64 32)"
#   kubectl apply -f deployment.yaml
# Roll it out and scale it as you would any other, but keep at least three copies. To see the state of the ring, run:
#   kubectl exec deploy/counter -- /service chord-plugin status -data-dir /data
#
# The data lives only as long as the pods, which hand it on to their replacements. Deleting the Deployment or scaling it
# to zero deletes the data, and deleting two of three pods by force costs the quorum. To survive those, use a StatefulSet
# with a volume claim in place of the emptyDir.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: counter
spec:
  replicas: 3
  # An old copy stops only once a new one has been ready for a while. A version that soon crashes then gets no further than
  # one pod. Old pods that hang until they are killed die far enough apart for the ring to remove each before the next.
  minReadySeconds: 30
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: counter}
  template:
    metadata:
      labels: {app: counter}
    spec:
      # This covers preStop, and the handover of the copy's keys. Allow more time for more data.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      # The ring survives the loss of a node only if that runs fewer than half of the copies. Each revision is spread by
      # itself, so that a rollout does not end with two copies on one node.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: counter}
      containers:
        - name: counter
          image: REGISTRY/service:VERSION
          env:
            - {name: DATA_DIR, value: /data}
            - {name: RING_SEEDS, value: counter-ring}
            - name: RING_SECRET
              valueFrom: {secretKeyRef: {name: counter, key: secret}}
          ports:
            - {name: http, containerPort: 8080}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            - {name: mesh, containerPort: 7947}
          # This route is no liveness probe: it fails on all copies while the ring lacks a quorum.
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # A deleted pod stays a member while its replacement starts, so the data survives the deletion of all pods at once.
          # Allow more time if your pods take longer to start.
          lifecycle:
            preStop:
              sleep: {seconds: 30}
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - {name: data, emptyDir: {}}
---
# The seed. It must list the copies that are not ready, because the first ones become ready only together.
apiVersion: v1
kind: Service
metadata:
  name: counter-ring
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: counter}
  ports:
    - {name: gossip, port: 7946}
---
apiVersion: v1
kind: Service
metadata:
  name: counter
spec:
  selector: {app: counter}
  ports:
    - {name: http, port: 80, targetPort: http}
---
# Draining nodes evicts one copy at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: counter
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: counter}

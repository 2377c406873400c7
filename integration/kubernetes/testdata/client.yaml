# A mesh client with the settings that docs/hosts/adapter.md gives to OpenBao.
apiVersion: v1
kind: Pod
metadata:
  name: bao
spec:
  nodeName: node-0
  securityContext: {runAsNonRoot: true, runAsUser: 100, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: agent
      image: chord-plugin
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      args:
        - agent
        - -role=client
        - -ring-name=chord.restarts
        - -seeds=chord.restarts.svc:7946
        - -gossip-addr={{ GetInterfaceIP "eth0" }}:7946
        - -mesh-addr={{ GetInterfaceIP "eth0" }}:7947
        - -tls-ca=/chord/chord-ca.pem
        - -tls-cert=/chord/bao.pem
        - -tls-key=/chord/bao-key.pem
      env:
        - name: CHORD_GOSSIP_KEY
          valueFrom: {secretKeyRef: {name: chord-gossip, key: key}}
      volumeMounts:
        - {name: secrets, mountPath: /chord}
  volumes:
    - name: secrets
      secret: {secretName: bao}

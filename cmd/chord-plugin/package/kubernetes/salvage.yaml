# A pod for chord-plugin salvage, with the volumes of a ring that is scaled to 0. See "Recovery" in docs/kubernetes.md.
# Set the image, and list the volumes that are left. On OpenShift, remove the three IDs.
apiVersion: v1
kind: Pod
metadata:
  name: chord-salvage
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: salvage
      image: REGISTRY/chord-plugin:VERSION
      # The image has no sleep command, so an empty agent on loopback keeps the pod running.
      args: [agent]
      env:
        - {name: CHORD_DATA_DIR, value: ""}
      securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      volumeMounts:
        - {name: data-0, mountPath: /mnt/0, readOnly: true}
        - {name: data-1, mountPath: /mnt/1, readOnly: true}
        - {name: data-2, mountPath: /mnt/2, readOnly: true}
  volumes:
    - {name: data-0, persistentVolumeClaim: {claimName: data-chord-0}}
    - {name: data-1, persistentVolumeClaim: {claimName: data-chord-1}}
    - {name: data-2, persistentVolumeClaim: {claimName: data-chord-2}}

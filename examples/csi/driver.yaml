apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: zonal.csi.trireme.io
spec:
  attachRequired: true
  podInfoOnMount: true
  fsGroupPolicy: File
  volumeLifecycleModes: [Persistent, Ephemeral]
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: zonal
provisioner: zonal.csi.trireme.io
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true

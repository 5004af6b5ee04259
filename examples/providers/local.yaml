# For a cluster of `trireme up`: nodes on demand, and node fencing.
apiVersion: trireme.io/v1alpha1
kind: Provider
metadata:
  name: local
spec:
  executable: local
  fencing: {}
---
apiVersion: trireme.io/v1alpha1
kind: MachineGroup
metadata:
  name: extra
spec:
  provider: local
  zones: [zone-a, zone-b, zone-c]
  max: 9
  capacity: {cpu: 1, memory: 1Gi}
  idleSeconds: 60

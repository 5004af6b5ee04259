# A claim of the default StorageClass, and a pod that mounts it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: notes
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 8Mi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: notes
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: notes}
  template:
    metadata:
      labels: {app: notes}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: notes
          image: example.test/busybox:1
          command: [sleep, infinity]
          volumeMounts:
            - {name: notes, mountPath: /notes}
      volumes:
        - name: notes
          persistentVolumeClaim: {claimName: notes}

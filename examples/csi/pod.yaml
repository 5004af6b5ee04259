apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: diary
spec:
  storageClassName: zonal
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 64Mi }
---
apiVersion: v1
kind: Pod
metadata:
  name: diary
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: busybox
    command: [sh, -c, "date >> /data/starts; cat /data/starts; sleep 3600"]
    volumeMounts:
    - { name: data, mountPath: /data }
  volumes:
  - name: data
    persistentVolumeClaim: { claimName: diary }

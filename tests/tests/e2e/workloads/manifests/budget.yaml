# One pod, and a budget that needs one.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guarded
spec:
  selector:
    matchLabels: {app: guarded}
  template:
    metadata:
      labels: {app: guarded}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: guarded
          image: example.test/busybox:1
          command: [sleep, infinity]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: guarded
spec:
  minAvailable: 1
  selector:
    matchLabels: {app: guarded}

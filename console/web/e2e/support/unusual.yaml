# Valid objects of shapes that are easy to overlook.
apiVersion: v1
kind: Namespace
metadata: { name: unusual }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: wildcard, namespace: unusual }
spec:
  ingressClassName: external
  defaultBackend: { resource: { apiGroup: example.com, kind: Bucket, name: assets } }
  tls: [{ hosts: ["*.example.com"] }]
  rules:
    - host: "*.example.com"
    - http:
        paths:
          - { path: /, pathType: Exact, backend: { service: { name: elsewhere, port: { number: 443 } } } }
          - { path: /, pathType: Prefix, backend: { service: { name: portless, port: { name: http } } } }
---
apiVersion: v1
kind: Service
metadata: { name: elsewhere, namespace: unusual }
spec: { type: ExternalName, externalName: www.example.com }
---
apiVersion: v1
kind: Service
metadata: { name: portless, namespace: unusual }
spec: { clusterIP: None }
---
# The selectors of these two overlap.
apiVersion: apps/v1
kind: Deployment
metadata: { name: stable, namespace: unusual }
spec:
  selector:
    matchLabels: { app: shared }
    matchExpressions: [{ key: excluded, operator: NotIn, values: ["true"] }]
  template:
    metadata:
      labels: { app: shared }
    spec:
      nodeSelector: { disk: missing }
      containers: [{ name: app, image: "demo:1" }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: canary, namespace: unusual }
spec:
  selector:
    matchLabels: { app: shared, track: canary }
  template:
    metadata:
      labels: { app: shared, track: canary }
    spec:
      containers: [{ name: app, image: "demo:1", command: [sh, -c, "echo the canary has died; exit 9"] }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: parked, namespace: unusual }
spec:
  replicas: 0
  selector:
    matchLabels: { app: parked }
  template:
    metadata:
      labels: { app: parked }
    spec:
      containers: [{ name: app, image: "demo:1" }]
---
# It fails, and its pod is deleted.
apiVersion: batch/v1
kind: Job
metadata: { name: overdue, namespace: unusual }
spec:
  activeDeadlineSeconds: 1
  template:
    spec:
      restartPolicy: Never
      nodeSelector: { disk: missing }
      containers: [{ name: app, image: "demo:1" }]

# Divides the Deployment `web` among all members, and makes its Service reachable as web.default.svc.clusterset.local in each.
apiVersion: trireme.io/v1alpha1
kind: Placement
metadata:
  name: web
spec:
  objects:
    - {apiVersion: apps/v1, kind: Deployment, namespace: default, name: web}
    - {apiVersion: v1, kind: Service, namespace: default, name: web}
    - {apiVersion: multicluster.x-k8s.io/v1beta1, kind: ServiceExport, namespace: default, name: web}
  replicas: ByWeight
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: web
  namespace: default

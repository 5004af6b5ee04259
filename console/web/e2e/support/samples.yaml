# What the specs look at, beside the demo of the guide.
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: viewer, namespace: shop }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: viewer, namespace: shop }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
subjects: [{ kind: ServiceAccount, name: viewer, namespace: shop }]
---
apiVersion: v1
kind: Secret
metadata: { name: database, namespace: shop }
stringData: { password: correct-horse }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: markup
  namespace: shop
  annotations: { note: <img src=x onerror=alert(1)> in an annotation }
data: { page: <img src=x onerror=alert(1)> in a value }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: "<img src=x onerror=alert(1)>?#&", namespace: shop, labels: { constructor: toString } }
---
apiVersion: v1
kind: Event
metadata: { name: markup, namespace: shop }
involvedObject: { apiVersion: v1, kind: ConfigMap, name: markup, namespace: shop }
type: Warning
reason: <img src=x>
message: <img src=x onerror=alert(1)> in an event
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  replicas: 2
  selector:
    matchLabels: { app: web }
  template:
    metadata:
      labels: { app: web }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: demo:1
          envFrom: [{ secretRef: { name: database } }]
          command:
            - sh
            - -c
            - |
              echo "started on $(hostname)"
              echo '<img src=x onerror=alert(1)> in a log'
              echo '<h1>A page of a pod</h1>' > /tmp/index.html
              exec httpd -f -p 8080 -h /tmp
---
apiVersion: v1
kind: Service
metadata: { name: web, namespace: shop }
spec:
  selector: { app: web }
  ports: [{ port: 80, targetPort: 8080 }]
---
apiVersion: v1
kind: Pod
metadata: { name: checkout, namespace: shop }
spec:
  serviceAccountName: viewer
  containers:
    - name: app
      image: demo:1
      command: [sh, -c, "echo the database refuses the password; exit 3"]
---
apiVersion: v1
kind: Pod
metadata: { name: report, namespace: shop, finalizers: [example.com/archive] }
spec:
  serviceAccountName: viewer
  containers:
    - name: app
      image: demo:1
      resources:
        requests: { cpu: "4000" }
---
apiVersion: trireme.io/v1alpha1
kind: MachineGroup
metadata: { name: workers }
spec: { provider: missing, zones: [zone-a], max: 5, capacity: { cpu: 1, memory: 1Gi } }
---
apiVersion: trireme.io/v1alpha1
kind: MemberCluster
metadata: { name: west }
spec: { server: "https://127.0.0.1:1", secretName: missing }
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: ledger }
spec: { accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, hostPath: { path: /ledger } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: ledger, namespace: shop }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } }, storageClassName: "", volumeName: ledger }
---
# As much of the Gateway API as it takes to store a route.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: httproutes.gateway.networking.k8s.io
  annotations: { api-approved.kubernetes.io: "unapproved, only for tests" }
spec:
  group: gateway.networking.k8s.io
  scope: Namespaced
  names: { kind: HTTPRoute, plural: httproutes }
  versions:
    - name: v1
      served: true
      storage: true
      schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }

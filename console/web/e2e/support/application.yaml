# An application with names of real length, in which some things are broken.
apiVersion: v1
kind: Namespace
metadata: { name: storefront-production }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: storefront-catalogue-settings, namespace: storefront-production }
data: { currency: EUR }
---
apiVersion: v1
kind: Secret
metadata: { name: storefront-catalogue-credentials, namespace: storefront-production }
stringData: { token: battery-staple }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: storefront-catalogue-service, namespace: storefront-production }
spec:
  replicas: 2
  minReadySeconds: 1
  selector:
    matchLabels: { app.kubernetes.io/name: storefront-catalogue-service }
  template:
    metadata:
      labels: { app.kubernetes.io/name: storefront-catalogue-service }
      annotations: { prometheus.io/port: "9102" }
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: { kubernetes.io/os: linux }
      tolerations: [{ key: dedicated, value: storefront, effect: NoSchedule }]
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: storefront-catalogue-service }
      initContainers:
        - name: migrate-schema
          image: demo:1
          command: ["true"]
          resources: { requests: { cpu: 15m } }
        - name: log-forwarder
          image: demo:1
          restartPolicy: Always
          command: [sleep, "86400"]
          resources: { requests: { cpu: 7m, memory: 9Mi }, limits: { cpu: 70m } }
      containers:
        - name: catalogue
          image: demo:1
          command: [sh, -c]
          args: ["echo catalogue is listening; exec httpd -f -p 8080 -h /etc/catalogue"]
          ports: [{ name: http, containerPort: 8080 }]
          resources: { requests: { cpu: 20m, memory: 24Mi }, limits: { cpu: 250m, memory: 96Mi } }
          envFrom: [{ prefix: SHOP_, configMapRef: { name: storefront-catalogue-settings } }]
          env:
            - { name: LOG_LEVEL, value: warning }
            - { name: API_TOKEN, valueFrom: { secretKeyRef: { name: storefront-catalogue-credentials, key: token } } }
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          readinessProbe: { httpGet: { path: /currency, port: http }, periodSeconds: 2 }
          livenessProbe: { tcpSocket: { port: 8080 }, initialDelaySeconds: 17 }
          volumeMounts:
            - { name: settings, mountPath: /etc/catalogue, readOnly: true }
            - { name: thumbnails, mountPath: /var/cache/thumbnails }
      volumes:
        - { name: settings, configMap: { name: storefront-catalogue-settings } }
        - { name: thumbnails, emptyDir: { sizeLimit: 64Mi } }
---
apiVersion: v1
kind: Service
metadata: { name: storefront-catalogue-service, namespace: storefront-production }
spec:
  type: NodePort
  selector: { app.kubernetes.io/name: storefront-catalogue-service }
  ports: [{ name: web, port: 80, targetPort: http, appProtocol: http }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: storefront-recommendation-engine, namespace: storefront-production }
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: storefront-recommendation-engine }
  template:
    metadata:
      labels: { app.kubernetes.io/name: storefront-recommendation-engine }
    spec:
      containers:
        - name: engine
          image: demo:1
          command: [sh, -c, "echo the model file is missing; exit 7"]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: storefront-order-history-database, namespace: storefront-production }
spec:
  serviceName: storefront-order-history-database
  selector:
    matchLabels: { app.kubernetes.io/name: storefront-order-history-database }
  template:
    metadata:
      labels: { app.kubernetes.io/name: storefront-order-history-database }
    spec:
      containers: [{ name: database, image: "demo:1", volumeMounts: [{ name: data, mountPath: /var/lib/orders }] }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: missing-ssd, resources: { requests: { storage: 20Gi } } }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: storefront-edge-cache-warmer, namespace: storefront-production }
spec:
  selector:
    matchLabels: { app.kubernetes.io/name: storefront-edge-cache-warmer }
  template:
    metadata:
      labels: { app.kubernetes.io/name: storefront-edge-cache-warmer }
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: { kubernetes.io/hostname: node-1 }
      containers: [{ name: warmer, image: "demo:1", command: [sleep, "86400"] }]
---
# Its name has the 52 characters that a CronJob may have.
apiVersion: batch/v1
kind: CronJob
metadata: { name: storefront-monthly-invoice-reconciliation-and-export, namespace: storefront-production }
spec:
  schedule: 0 3 29 2 *
  timeZone: Europe/Athens
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 300
  jobTemplate:
    metadata:
      labels: { team: billing }
    spec:
      activeDeadlineSeconds: 900
      template:
        spec:
          restartPolicy: Never
          containers: [{ name: export, image: "demo:1", command: [echo, exported] }]
---
apiVersion: batch/v1
kind: Job
metadata: { name: storefront-search-index-rebuild, namespace: storefront-production }
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers: [{ name: rebuild, image: "demo:1", command: [sh, -c, "exit 5"] }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: storefront-public-website, namespace: storefront-production }
spec:
  ingressClassName: external
  tls: [{ hosts: [shop.example.com], secretName: storefront-public-certificate }]
  rules:
    - host: shop.example.com
      http:
        paths:
          - {
              path: /catalogue,
              pathType: Prefix,
              backend: { service: { name: storefront-catalogue-service, port: { name: web } } },
            }
          - { path: /basket, pathType: Exact, backend: { service: { name: storefront-basket-service, port: { number: 8443 } } } }
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: { name: storefront-catalogue-preview, namespace: storefront-production }
spec:
  hostnames: [preview.shop.example.com]
  parentRefs: [{ name: storefront-public-gateway, sectionName: https }]
  rules:
    - matches: [{ path: { type: PathPrefix, value: /preview }, headers: [{ name: X-Channel, value: beta }] }]
      filters: [{ type: RequestHeaderModifier, requestHeaderModifier: { add: [{ name: X-Preview, value: enabled }] } }]
      backendRefs: [{ name: storefront-catalogue-service, port: 80, weight: 90 }]
status:
  parents:
    - parentRef: { name: storefront-public-gateway, sectionName: https }
      controllerName: example.com/gateway
      conditions: [{ type: Accepted, status: "False", reason: NoMatchingParent, message: The listener does not exist }]

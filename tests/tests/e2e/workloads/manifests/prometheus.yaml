# Prometheus finds its targets in the API. It scrapes nodes in both usual ways: directly, and through the masters.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: prometheus
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: prometheus
rules:
  - apiGroups: [""]
    resources: [nodes, nodes/metrics, nodes/proxy, services, endpoints, pods]
    verbs: [get, list, watch]
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: prometheus
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects:
  - {kind: ServiceAccount, name: prometheus, namespace: monitoring}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: prometheus
data:
  prometheus.yml: |
    global:
      scrape_interval: 5s
    scrape_configs:
      - job_name: apiservers
        kubernetes_sd_configs: [{role: endpoints, namespaces: {names: [default]}}]
        scheme: https
        authorization: &token {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
        tls_config: &authority {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
        relabel_configs:
          - {action: keep, source_labels: [__meta_kubernetes_service_name], regex: kubernetes}
      - job_name: nodes
        kubernetes_sd_configs: [{role: node}]
        scheme: https
        authorization: *token
        tls_config: *authority
      - job_name: resources
        kubernetes_sd_configs: [{role: node}]
        metrics_path: /metrics/resource
        scheme: https
        authorization: *token
        tls_config: *authority
      - job_name: cadvisor
        kubernetes_sd_configs: [{role: node}]
        scheme: https
        authorization: *token
        tls_config: *authority
        relabel_configs:
          - {target_label: __address__, replacement: "kubernetes.default.svc:443"}
          - source_labels: [__meta_kubernetes_node_name]
            target_label: __metrics_path__
            replacement: /api/v1/nodes/$1/proxy/metrics/cadvisor
      - job_name: pods
        kubernetes_sd_configs: [{role: pod}]
        relabel_configs:
          - {action: keep, source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true"}
          - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: prometheus
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: prometheus
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: prometheus}
  template:
    metadata:
      labels: {app: prometheus}
    spec:
      serviceAccountName: prometheus
      securityContext: {runAsUser: 65534, fsGroup: 65534}
      containers:
        - name: prometheus
          image: example.test/prometheus:1
          args: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
          readinessProbe:
            httpGet: {path: /-/ready, port: 9090}
            periodSeconds: 2
          volumeMounts:
            - {name: config, mountPath: /etc/prometheus}
            - {name: data, mountPath: /prometheus}
      volumes:
        - name: config
          configMap: {name: prometheus}
        - name: data
          persistentVolumeClaim: {claimName: prometheus}
---
apiVersion: v1
kind: Service
metadata:
  name: prometheus
spec:
  type: LoadBalancer
  selector: {app: prometheus}
  ports:
    - {port: 80, targetPort: 9090}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: exporter
spec:
  replicas: 2
  selector:
    matchLabels: {app: exporter}
  template:
    metadata:
      labels: {app: exporter}
      annotations: {prometheus.io/scrape: "true"}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: exporter
          image: example.test/busybox:1
          command: [sh, -c, "echo rowers 170 > /tmp/metrics; exec httpd -f -p 8080 -h /tmp"]
          ports:
            - containerPort: 8080

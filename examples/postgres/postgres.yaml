# PostgreSQL with three members, one in each zone. Patroni elects the primary through the Kubernetes API. A commit returns only
# after a second member has it. See ../README.md for the image and the Secret.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: postgres
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: postgres
rules:
  - apiGroups: [""]
    resources: [endpoints]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: postgres
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: postgres}
subjects:
  - {kind: ServiceAccount, name: postgres}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: patroni
data:
  patroni.yaml: |
    scope: postgres
    kubernetes:
      labels: {app: postgres}
      use_endpoints: true
      ports: [{name: postgres, port: 5432}]
    restapi:
      listen: 0.0.0.0:8008
    bootstrap:
      initdb: [data-checksums, {encoding: UTF8}]
      dcs:
        # Another member takes over when the primary has been silent for 20 seconds.
        ttl: 20
        loop_wait: 1
        retry_timeout: 9
        synchronous_mode: true
        synchronous_mode_strict: true
        postgresql:
          use_pg_rewind: true
          parameters: {max_wal_size: 256MB, wal_retrieve_retry_interval: 1s}
    postgresql:
      listen: 0.0.0.0:5432
      data_dir: /data/postgres
      pgpass: /tmp/pgpass
      basebackup: {checkpoint: fast}
      parameters: {unix_socket_directories: /tmp}
      authentication:
        superuser: {username: postgres}
        replication: {username: replicator}
      pg_hba:
        - host all all all scram-sha-256
        - host replication replicator all scram-sha-256
---
# Clients connect here. It has no selector: Patroni writes the primary's address into its Endpoints, which are also the lock.
apiVersion: v1
kind: Service
metadata:
  name: postgres
spec:
  ports:
    - {name: postgres, port: 5432}
---
apiVersion: v1
kind: Service
metadata:
  name: postgres-members
spec:
  clusterIP: None
  selector: {app: postgres}
---
# Patroni keeps its state in two more Endpoints. Without Services, they could be deleted as leftovers.
apiVersion: v1
kind: Service
metadata:
  name: postgres-config
spec:
  clusterIP: None
---
apiVersion: v1
kind: Service
metadata:
  name: postgres-sync
spec:
  clusterIP: None
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
spec:
  serviceName: postgres-members
  replicas: 3
  # After a stop of all members, the one with the newest data must not wait for the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: postgres}
  template:
    metadata:
      labels: {app: postgres, cluster-name: postgres}
    spec:
      serviceAccountName: postgres
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        fsGroup: 999
        # PostgreSQL refuses a folder that its group can write to.
        fsGroupChangePolicy: OnRootMismatch
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: topology.kubernetes.io/zone
              labelSelector:
                matchLabels: {app: postgres}
      containers:
        - name: postgres
          image: example.test/patroni:1
          args: [/etc/patroni/patroni.yaml]
          env:
            - name: PATRONI_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: PATRONI_KUBERNETES_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: PATRONI_KUBERNETES_POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: PGPASSWORD
              valueFrom: {secretKeyRef: {name: postgres, key: password}}
            - {name: PGUSER, value: postgres}
            - {name: PATRONI_SUPERUSER_PASSWORD, value: $(PGPASSWORD)}
            - {name: PATRONI_REPLICATION_PASSWORD, value: $(PGPASSWORD)}
            - {name: PATRONI_RESTAPI_USERNAME, value: patroni}
            - {name: PATRONI_RESTAPI_PASSWORD, value: $(PGPASSWORD)}
            - {name: PATRONI_POSTGRESQL_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):5432"}
            - {name: PATRONI_RESTAPI_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):8008"}
            - {name: PATRONICTL_CONFIG_FILE, value: /etc/patroni/patroni.yaml}
          ports:
            - {name: postgres, containerPort: 5432}
            - {name: patroni, containerPort: 8008}
          readinessProbe:
            httpGet: {path: /readiness, port: patroni}
            periodSeconds: 1
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/patroni}
      volumes:
        - name: config
          configMap: {name: patroni}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: postgres
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: postgres}

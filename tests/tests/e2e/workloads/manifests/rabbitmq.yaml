# Three RabbitMQ servers. They find each other in the Endpoints of a headless Service, and connect by their DNS names.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rabbitmq
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rabbitmq
rules:
  - {apiGroups: [""], resources: [endpoints], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rabbitmq
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rabbitmq}
subjects:
  - {kind: ServiceAccount, name: rabbitmq}
---
apiVersion: v1
kind: Secret
metadata:
  name: rabbitmq
stringData: {cookie: only-for-tests, password: only-for-tests}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rabbitmq
data:
  enabled_plugins: |
    [rabbitmq_peer_discovery_k8s, rabbitmq_management].
  rabbitmq.conf: |
    cluster_formation.peer_discovery_backend = k8s
    cluster_formation.k8s.service_name = members
    cluster_formation.k8s.address_type = hostname
    cluster_formation.k8s.hostname_suffix = .members.messaging.svc.cluster.local
    log.console = true
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rabbitmq
spec:
  serviceName: members
  replicas: 3
  selector:
    matchLabels: {app: rabbitmq}
  template:
    metadata:
      labels: {app: rabbitmq}
    spec:
      serviceAccountName: rabbitmq
      securityContext: {runAsUser: 999, fsGroup: 999}
      initContainers:
        # Erlang refuses a cookie that the group can read.
        - name: copy-cookie
          image: example.test/rabbitmq:1
          workingDir: /var/lib/rabbitmq
          command: [sh, -c, "cp -f /secret/cookie .erlang.cookie && chmod 600 .erlang.cookie"]
          volumeMounts:
            - {name: secret, mountPath: /secret}
            - {name: data, mountPath: /var/lib/rabbitmq}
      containers:
        - name: rabbitmq
          image: example.test/rabbitmq:1
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: RABBITMQ_NODENAME, value: rabbit@$(POD).members.messaging.svc.cluster.local}
            - {name: RABBITMQ_USE_LONGNAME, value: "true"}
            - {name: RABBITMQ_DEFAULT_USER, value: admin}
            - name: RABBITMQ_DEFAULT_PASS
              valueFrom: {secretKeyRef: {name: rabbitmq, key: password}}
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: management, containerPort: 15672}
          readinessProbe:
            tcpSocket: {port: amqp}
            periodSeconds: 2
          lifecycle:
            preStop:
              exec:
                command: [rabbitmq-upgrade, await_online_quorum_plus_one]
          resources:
            requests: {cpu: 200m, memory: 256Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/rabbitmq/rabbitmq.conf, subPath: rabbitmq.conf}
            - {name: config, mountPath: /etc/rabbitmq/enabled_plugins, subPath: enabled_plugins}
            - {name: data, mountPath: /var/lib/rabbitmq}
      volumes:
        - name: config
          configMap: {name: rabbitmq}
        - name: secret
          secret: {secretName: rabbitmq}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: rabbitmq}
  ports:
    - {name: epmd, port: 4369}
---
apiVersion: v1
kind: Service
metadata:
  name: rabbitmq
spec:
  type: LoadBalancer
  selector: {app: rabbitmq}
  ports:
    - {name: amqp, port: 5672}
    - {name: management, port: 15672}

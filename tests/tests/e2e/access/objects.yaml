# What exists in the cluster when matrix.yaml is checked.
apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: Namespace, metadata: { name: shop } }
  - { apiVersion: v1, kind: Namespace, metadata: { name: bank } }
  - { apiVersion: v1, kind: ServiceAccount, metadata: { namespace: shop, name: web } }
  - { apiVersion: v1, kind: ServiceAccount, metadata: { namespace: shop, name: scraper } }
  - { apiVersion: v1, kind: ServiceAccount, metadata: { namespace: shop, name: former } }
  - { apiVersion: v1, kind: ServiceAccount, metadata: { namespace: bank, name: vault } }
  - { apiVersion: v1, kind: Secret, metadata: { namespace: shop, name: web } }
  - { apiVersion: v1, kind: Secret, metadata: { namespace: shop, name: other } }
  - { apiVersion: v1, kind: Secret, metadata: { namespace: bank, name: vault } }
  - { apiVersion: v1, kind: ConfigMap, metadata: { namespace: shop, name: web } }
  - { apiVersion: v1, kind: ConfigMap, metadata: { namespace: shop, name: other } }
  - apiVersion: v1
    kind: Pod
    metadata: { namespace: shop, name: web }
    spec:
      nodeName: node-1
      serviceAccountName: web
      containers: [{ name: c, image: "app:1", envFrom: [{ secretRef: { name: web } }, { configMapRef: { name: web } }] }]
  - apiVersion: v1
    kind: Pod
    metadata: { namespace: bank, name: vault }
    spec:
      nodeName: node-2
      serviceAccountName: vault
      containers: [{ name: c, image: "app:1", envFrom: [{ secretRef: { name: vault } }] }]
  - apiVersion: v1
    kind: Secret
    metadata: { namespace: kube-system, name: bootstrap-token-abcdef }
    type: bootstrap.kubernetes.io/token
    stringData:
      token-id: abcdef
      token-secret: 0123456789abcdef
      usage-bootstrap-authentication: "true"
      expiration: "2200-01-01T00:00:00Z"
  - apiVersion: v1
    kind: Secret
    metadata: { namespace: kube-system, name: bootstrap-token-oldold }
    type: bootstrap.kubernetes.io/token
    stringData:
      token-id: oldold
      token-secret: 0123456789abcdef
      usage-bootstrap-authentication: "true"
      expiration: "2020-01-01T00:00:00Z"
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: one-config-map }
    rules: [{ apiGroups: [""], resources: [configmaps], resourceNames: [web], verbs: [get] }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: act-as-carol }
    rules: [{ apiGroups: [""], resources: [users], resourceNames: [carol], verbs: [impersonate] }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: { name: scrape-node-1 }
    rules: [{ apiGroups: [""], resources: [nodes/metrics, nodes/pods], resourceNames: [node-1], verbs: [get] }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: root }
    roleRef: { kind: ClusterRole, name: cluster-admin }
    subjects: [{ kind: User, name: root }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { namespace: shop, name: alice }
    roleRef: { kind: ClusterRole, name: admin }
    subjects: [{ kind: User, name: alice }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { namespace: shop, name: developers }
    roleRef: { kind: ClusterRole, name: edit }
    subjects: [{ kind: Group, name: developers }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { namespace: shop, name: carol }
    roleRef: { kind: ClusterRole, name: view }
    subjects: [{ kind: User, name: carol }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { namespace: bank, name: dave }
    roleRef: { kind: ClusterRole, name: admin }
    subjects: [{ kind: User, name: dave }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: erin }
    roleRef: { kind: ClusterRole, name: view }
    subjects: [{ kind: User, name: erin }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: frank }
    roleRef: { kind: ClusterRole, name: "system:kubelet-api-admin" }
    subjects: [{ kind: User, name: frank }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: helpdesk }
    roleRef: { kind: ClusterRole, name: act-as-carol }
    subjects: [{ kind: User, name: helpdesk }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: bootstrappers }
    roleRef: { kind: ClusterRole, name: "system:node-bootstrapper" }
    subjects: [{ kind: Group, name: "system:bootstrappers" }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: { namespace: shop, name: web }
    roleRef: { kind: ClusterRole, name: one-config-map }
    subjects: [{ kind: ServiceAccount, namespace: shop, name: web }]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRoleBinding
    metadata: { name: scraper }
    roleRef: { kind: ClusterRole, name: scrape-node-1 }
    subjects: [{ kind: ServiceAccount, namespace: shop, name: scraper }]

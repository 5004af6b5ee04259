apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: logs, namespace: default }
rules:
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: logs, namespace: default }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: logs }
subjects:
  - { apiGroup: rbac.authorization.k8s.io, kind: User, name: ann }

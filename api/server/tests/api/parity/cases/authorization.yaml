# The attributes of requests, as a refusal shows them. It is the same whether or not something exists.
- { as: &ann { user: ann }, request: GET /api/v1/pods }
- { as: *ann, request: "GET /api/v1/namespaces/none/pods?watch=1" }
- { as: *ann, request: GET /api/v1/watch/namespaces/none/pods/p }
- { as: *ann, request: GET /api/v1/namespaces/none/pods/p/log }
- { as: *ann, request: OPTIONS /api/v1/namespaces/none/pods/p/proxy/a }
- { as: *ann, request: "GET /api/v1/pods?fieldSelector=metadata.name%3Dp" }
- { as: *ann, request: "GET /api/v1/pods?fieldSelector=metadata.name!%3Dp" }
- { as: *ann, request: "GET /api/v1/pods?fieldSelector=metadata.name%3Da/b" }
- { as: *ann, request: "DELETE /api/v1/namespaces/none/pods?fieldSelector=metadata.name%3Dp" }
- { as: *ann, request: GET /api/v1/namespaces/parity }
- { as: *ann, request: PUT /api/v1/namespaces/parity/finalize }
- { as: *ann, request: DELETE /apis/example.com/v1/widgets }
- { as: *ann, request: PATCH /apis/example.com/v1/widgets/w/part }
- { as: *ann, request: PUT /api/v1/nodes }
- { as: *ann, request: GET / }
- { as: *ann, request: GET /metrics }
- { as: *ann, request: POST /apis }
- { as: *ann, request: GET /%3Ca%22 }
- { as: { user: "system:anonymous" }, request: GET /apis }
- { as: { user: "system:anonymous" }, request: GET /livez }
- { as: { user: "system:anonymous" }, request: GET /livez/ping }

# The identity that impersonation gives.
- { as: { user: ann, uid: "7", group: [a, b], extra-example.com%2fscope: [c, d] }, create: &who { apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview } }
- { as: { user: "system:serviceaccount:parity:bot" }, create: *who }
- { as: { user: "system:node:n1" }, create: *who }
- { as: { user: "system:serviceaccount:parity:Not_A_Name" }, create: *who }
- { as: { user: "system:serviceaccount:parity:bot", group: a }, create: *who }
- { as: { user: ann, group: "system:unauthenticated" }, create: *who }
- { as: { group: a }, create: *who, wording: the message prints a Go struct }

- create:
    apiVersion: &rbac rbac.authorization.k8s.io/v1
    kind: Role
    metadata: { name: own }
    rules:
      - { verbs: [create, update, patch], apiGroups: &group [rbac.authorization.k8s.io], resources: [roles, rolebindings] }
      - { verbs: [escalate], apiGroups: *group, resources: [roles], resourceNames: [free] }
      - { verbs: [bind], apiGroups: *group, resources: [clusterroles], resourceNames: [cluster-admin, later] }
      - &held { verbs: [get], apiGroups: [""], resources: [namespaces, pods/exec, nodes] }
      - { verbs: [list], apiGroups: [""], resources: [secrets], resourceNames: [s] }
      - { verbs: [update, patch], apiGroups: [coordination.k8s.io], resources: [leases] }
      - { verbs: [create], apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [mine] }
- create:
    apiVersion: *rbac
    kind: RoleBinding
    metadata: { name: own }
    roleRef: { kind: Role, name: own }
    subjects: &subjects [{ kind: User, name: ann }, { kind: Group, name: dev }, { kind: ServiceAccount, name: bot, namespace: parity }]
- { as: *ann, request: GET /api/v1/namespaces/parity }
- { as: *ann, request: GET /api/v1/namespaces/default }
- { as: *ann, request: "GET /api/v1/namespaces/parity/secrets?fieldSelector=metadata.name%3Ds" }
- { as: *ann, request: GET /api/v1/namespaces/parity/secrets }
- { as: *ann, request: GET /api/v1/nodes/n1 }
- as: *ann
  request: GET /api/v1/namespaces/parity/pods/p/exec?command=sh&stdout=1
  wording: Kubernetes does not say which verb is missing

# Reviews name the binding.
- create:
    apiVersion: authorization.k8s.io/v1
    kind: SubjectAccessReview
    spec: { user: ann, resourceAttributes: { verb: get, resource: nodes, namespace: parity } }
- try: { metadata: null, spec: { user: bob, groups: [dev] } }
- try: { metadata: null, spec: { user: "system:serviceaccount:parity:bot" } }
- try: { metadata: null, spec: { user: "system:kube-scheduler" } }

# An update or a patch that creates an object.
- use: &lease { apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: { name: other } }
- { as: *ann, apply: {} }
- { as: *ann, request: PUT /apis/coordination.k8s.io/v1/namespaces/parity/leases/other, body: *lease }
- apply: {}
- { as: *ann, apply: { spec: { holderIdentity: ann } } }
- { as: *ann, create: { apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: { name: mine } } }
- { as: *ann, apply: { spec: { holderIdentity: ann } } }

# Escalation through roles.
- { as: *ann, create: { apiVersion: *rbac, kind: Role, metadata: { name: small }, rules: [*held] } }
- { as: *ann, patch: { rules: &more [{ verbs: [list, get], apiGroups: [""], resources: [secrets, nodes], resourceNames: [s, t] }] } }
- { as: *ann, apply: { rules: *more }, query: force=true }
- { as: *ann, try: { rules: [{ verbs: [get], nonResourceURLs: [/a] }] } }
- { as: *ann, try: { rules: [{ verbs: [get] }] } }
- { as: *ann, create: { apiVersion: *rbac, kind: Role, metadata: { name: free }, rules: *more } }
- { as: *ann, apply: { rules: *more } }
- create: { apiVersion: *rbac, kind: Role, metadata: { name: large }, rules: *more }
- { as: *ann, patch: { metadata: { finalizers: [example.com/keep] } } }
- { as: *ann, patch: { metadata: { labels: { a: b } } } }
- { as: *ann, patch: { rules: [*held] } }

# Escalation through bindings.
- { as: *ann, create: { apiVersion: *rbac, kind: RoleBinding, metadata: { name: small }, roleRef: { kind: Role, name: small } } }
- { as: *ann, try: { roleRef: { name: free } } }
- { as: *ann, try: { roleRef: { name: later } } }
- { as: *ann, try: { roleRef: { kind: ClusterRole, name: later } } }
- { as: *ann, try: { roleRef: { kind: ClusterRole, name: cluster-admin } } }
- { as: *ann, try: { roleRef: { kind: ClusterRole, name: "system:monitoring" } } }
- { as: *ann, try: { roleRef: { kind: Other } }, differs: Kubernetes answers 500 before it validates the binding }
- create: { apiVersion: *rbac, kind: RoleBinding, metadata: { name: free }, roleRef: { kind: Role, name: free } }
- { as: *ann, patch: { subjects: *subjects } }

# Escalation through aggregation. The role of the binding is missing at first.
- create: { apiVersion: *rbac, kind: ClusterRoleBinding, metadata: { name: own }, roleRef: { kind: ClusterRole, name: own }, subjects: *subjects }
- { as: *ann, request: GET /api/v1/pods }
- create: { apiVersion: *rbac, kind: ClusterRole, metadata: { name: own }, rules: [{ verbs: [create, patch], apiGroups: *group, resources: ["*"] }] }
- { as: *ann, try: {} }
- { as: *ann, try: { rules: [*held] } }
- { as: *ann, patch: &aggregated { aggregationRule: { clusterRoleSelectors: [{}] } } }
- patch: *aggregated
- { as: *ann, patch: { aggregationRule: null } }
- { as: *ann, create: { apiVersion: *rbac, kind: ClusterRoleBinding, metadata: { name: all }, roleRef: { kind: ClusterRole, name: cluster-admin } } }

# Default objects of each form.
- request: GET /apis/rbac.authorization.k8s.io/v1/clusterroles/edit
- request: GET /apis/rbac.authorization.k8s.io/v1/clusterroles/system:public-info-viewer
- request: GET /apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:node
- request: GET /apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/roles
# Without those of the two controllers that Kubernetes does not have.
- request: "GET /apis/rbac.authorization.k8s.io/v1/namespaces/kube-system/rolebindings?fieldSelector=metadata.name!%3Dtrireme:controller:gateway,metadata.name!%3Dtrireme:controller:external-dns"

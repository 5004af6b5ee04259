# Who may do what. Every caller of callers.yaml sends every request. The expectations follow from Kubernetes' default roles and
# docs/concepts/security.md; do not copy them from the server's answers.
#
# A request lists answers, each with the callers that get it. The first match counts: the port's `always`, then the request, then the
# port's `otherwise`. `closed` means that the server ends the connection. Writes to the Kubernetes API are dry runs.

sets:
  ROOT: admin cluster-admin
  NODES: node-1 node-2
  SHOP-WRITERS: ROOT shop-admin shop-editor
  SHOP-READERS: SHOP-WRITERS shop-viewer as-viewer cluster-viewer
  # The garbage collector may read, change and delete everything, and create nothing but events.
  GC: garbage-collector
  BAD-CERTIFICATES: foreign-authority expired-certificate
  BAD-TOKENS: unknown-token expired-bootstrap-token forged-token other-audience deleted-account
  ETCD-CLIENTS: etcd-client etcd-registry-prefix
  AGENT-ADMINS: ROOT node-client kubelet-admin

ports:
  - port: api
    always: "closed BAD-CERTIFICATES; 401 BAD-TOKENS; 403 as-root"
    otherwise: "403 ALL"
    requests:
      # Health and discovery.
      GET /healthz: 200 ALL
      GET /livez: 200 ALL
      GET /readyz: 200 ALL
      GET /version: 200 ALL
      GET /livez/ping: 200 ROOT monitoring
      GET /metrics: 200 ROOT monitoring
      GET /trireme/v1/status: 200 ROOT
      GET /api: 403 anonymous; 200 ALL
      GET /apis/apps/v1: 403 anonymous; 200 ALL
      GET /openid/v1/jwks: 200 ROOT GC replicaset-controller web-pod default-account scraper
      GET /no/such/path: 404 ROOT

      # Secrets and ConfigMaps. Only who may read an object learns that it is missing.
      GET /api/v1/secrets: 200 ROOT GC
      GET /api/v1/namespaces/shop/secrets: 200 SHOP-WRITERS GC
      GET /api/v1/namespaces/shop/secrets?watch=1: 200 SHOP-WRITERS GC
      GET /api/v1/watch/namespaces/shop/secrets: 200 SHOP-WRITERS GC
      GET /api/v1/namespaces/shop/secrets?fieldSelector=metadata.name%3Dweb: 200 SHOP-WRITERS GC node-1
      GET /api/v1/namespaces/shop/secrets?fieldSelector=metadata.name!%3Dweb: 200 SHOP-WRITERS GC
      GET /api/v1/namespaces/shop/secrets/web: 200 SHOP-WRITERS GC node-1
      GET /api/v1/namespaces/shop/secrets/other: 200 SHOP-WRITERS GC
      GET /api/v1/namespaces/shop/secrets/other?fieldSelector=metadata.name%3Dweb: 200 SHOP-WRITERS GC
      GET /api/v1/namespaces/shop/secrets/missing: 404 SHOP-WRITERS GC
      GET /api/v1/namespaces/bank/secrets/vault: 200 ROOT GC bank-admin node-2
      GET /api/v1/namespaces/kube-system/secrets/bootstrap-token-abcdef: 200 ROOT GC
      POST /api/v1/namespaces/shop/secrets new: 201 SHOP-WRITERS
      PATCH /api/v1/namespaces/shop/secrets/web label: 200 SHOP-WRITERS GC
      DELETE /api/v1/namespaces/shop/secrets/web: 200 SHOP-WRITERS GC
      DELETE /api/v1/namespaces/shop/secrets: 200 SHOP-WRITERS
      GET /api/v1/namespaces/shop/configmaps/web: 200 SHOP-READERS GC node-1 web-pod
      GET /api/v1/namespaces/shop/configmaps/other: 200 SHOP-READERS GC

      # Pods.
      GET /api/v1/pods: 200 ROOT GC cluster-viewer scheduler replicaset-controller
      GET /api/v1/pods?fieldSelector=spec.nodeName%3Dnode-1: 200 ROOT GC cluster-viewer scheduler replicaset-controller node-1
      GET /api/v1/namespaces/shop/pods: 200 SHOP-READERS GC scheduler replicaset-controller
      GET /api/v1/namespaces/shop/pods/web/log: 200 SHOP-READERS GC
      POST /api/v1/namespaces/shop/pods pod: 201 SHOP-WRITERS replicaset-controller
      PATCH /api/v1/namespaces/shop/pods/web label: 200 SHOP-WRITERS GC replicaset-controller
      PATCH /api/v1/namespaces/shop/pods/web/status message: 200 ROOT GC scheduler node-1
      PATCH /api/v1/namespaces/shop/pods/web/status label: 200 ROOT GC scheduler
      PATCH /api/v1/namespaces/shop/pods/web/ephemeralcontainers nothing: 200 ROOT GC
      DELETE /api/v1/namespaces/shop/pods/web: 200 SHOP-WRITERS GC scheduler replicaset-controller node-1
      POST /api/v1/namespaces/shop/pods/web/eviction eviction: 201 SHOP-WRITERS node-1
      POST /api/v1/namespaces/shop/pods/web/binding binding: 409 ROOT scheduler
      # 400: the request is no upgrade. A command needs the verb `create`, also over GET.
      POST /api/v1/namespaces/shop/pods/web/exec?command=id&stdout=1: 400 SHOP-WRITERS
      GET /api/v1/namespaces/shop/pods/web/exec?command=id&stdout=1: 400 SHOP-WRITERS

      # Nodes.
      GET /api/v1/nodes: 200 ROOT GC NODES scheduler kube-proxy kubelet-admin
      POST /api/v1/nodes new: 201 ROOT
      PATCH /api/v1/nodes/node-1 label: 200 ROOT GC node-1
      PATCH /api/v1/nodes/node-1 role-label: 200 ROOT GC
      PATCH /api/v1/nodes/node-1 taint: 200 ROOT GC
      PATCH /api/v1/nodes/node-2/status nothing: 200 ROOT GC node-2
      DELETE /api/v1/nodes/node-1: 200 ROOT GC
      GET /api/v1/nodes/node-1/proxy/pods: 200 ROOT GC kubelet-admin
      PATCH /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/node-1 label: 200 ROOT GC node-1

      # Other kinds.
      GET /api/v1/namespaces: 200 ROOT GC NODES cluster-viewer scheduler
      GET /api/v1/namespaces/shop: 200 SHOP-READERS GC NODES scheduler
      POST /api/v1/namespaces new: 201 ROOT
      PATCH /api/v1/namespaces/shop label: 200 ROOT GC
      GET /api/v1/services: 200 ROOT GC NODES cluster-viewer scheduler kube-proxy
      GET /apis/discovery.k8s.io/v1/endpointslices: 200 ROOT GC NODES cluster-viewer kube-proxy
      POST /api/v1/namespaces/shop/endpoints new: 201 ROOT
      POST /api/v1/namespaces/shop/resourcequotas new: 201 ROOT
      GET /api/v1/persistentvolumes: 200 ROOT GC scheduler
      GET /apis/apps/v1/namespaces/bank/deployments: 200 ROOT GC cluster-viewer bank-admin
      GET /apis/example.com/v1/namespaces/shop/unknowns: 404 ROOT GC

      # Credentials and roles.
      POST /api/v1/namespaces/shop/serviceaccounts/web/token unbound-token: 201 SHOP-WRITERS
      GET /apis/certificates.k8s.io/v1/certificatesigningrequests: 200 ROOT GC NODES joining-node
      PATCH /apis/certificates.k8s.io/v1/certificatesigningrequests/missing/approval nothing: 404 ROOT GC
      GET /apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings: 200 ROOT GC shop-admin
      POST /apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings bind-view: 201 ROOT shop-admin
      POST /apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings bind-cluster-admin: 201 ROOT
      POST /apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles all-rules: 201 ROOT
      POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings bind-view: 201 ROOT
      POST /apis/authentication.k8s.io/v1/selfsubjectreviews nothing: 403 anonymous; 201 ALL
      POST /apis/authentication.k8s.io/v1/tokenreviews token-review: 201 ROOT NODES scheduler
      POST /apis/authorization.k8s.io/v1/subjectaccessreviews access-review: 201 ROOT NODES scheduler

  # Of node-1. It ignores impersonation.
  - port: agent
    always: "closed BAD-CERTIFICATES; 401 BAD-TOKENS anonymous"
    otherwise: "403 ALL"
    requests:
      GET /healthz: 200 AGENT-ADMINS GC
      GET /healthz/../pods: 404 AGENT-ADMINS GC
      GET /metrics: 200 AGENT-ADMINS GC scraper monitoring
      GET /pods: 200 AGENT-ADMINS GC scraper
      GET /containerLogs/shop/web/c: 200 AGENT-ADMINS GC
      POST /exec/shop/web/c?command=id&output=1: 400 AGENT-ADMINS
      POST /attach/shop/web/c?output=1: 400 AGENT-ADMINS
      POST /portForward/shop/missing: 404 AGENT-ADMINS
      GET /images: 200 AGENT-ADMINS GC
      DELETE /images?name=missing: 200 AGENT-ADMINS GC
      POST /images: 422 AGENT-ADMINS
      GET /no/such/path: 404 AGENT-ADMINS GC

  # A key that ends with * stands for a prefix.
  - port: etcd
    otherwise: "PermissionDenied ETCD-CLIENTS; closed ALL"
    requests:
      GET /health: 200 admin ETCD-CLIENTS
      GET /version: 200 admin ETCD-CLIENTS
      GET /metrics: 200 admin; 403 ETCD-CLIENTS
      range /shop/*: Ok admin etcd-client
      range /shop*: Ok admin
      range /region: Ok admin etcd-registry-prefix
      range /registry/core/secrets/*: Ok admin
      range /registry/masterleases/*: Ok admin
      put /shop/a: Ok admin etcd-client
      put /bank/a: Ok admin
      put /registry/a: Ok admin
      delete /shop/*: Ok admin etcd-client
      delete /bank/*: Ok admin
      compare /shop/a: Ok admin etcd-client
      compare /registry/core/secrets/shop/web: Ok admin
      watch /shop/*: Ok admin etcd-client
      watch /bank/*: Ok admin
      watch /reg*: Ok admin
      lease-grant: Ok admin ETCD-CLIENTS
      status: Ok admin ETCD-CLIENTS
      member-list: Ok admin ETCD-CLIENTS
      member-remove: NotFound admin
      compact: OutOfRange admin
      defragment: Ok admin
      snapshot: Ok admin

  # gRPC answers every call with 200.
  - port: peer
    otherwise: "closed ALL"
    requests:
      POST /trireme.peer.v1.Peer/Status: 200 raft-peer

bodies:
  nothing: {}
  new: { metadata: { name: new } }
  label: { metadata: { labels: { color: red } } }
  role-label: { metadata: { labels: { node-role.kubernetes.io/control-plane: "" } } }
  taint: { spec: { taints: [{ key: k, effect: NoSchedule }] } }
  message: { status: { message: hello } }
  pod: { metadata: { name: new }, spec: { nodeName: node-1, containers: [{ name: c, image: "app:1" }] } }
  eviction: { apiVersion: policy/v1, kind: Eviction, metadata: { name: web } }
  binding: { metadata: { name: web }, target: { kind: Node, name: node-2 } }
  unbound-token: { spec: {} }
  bind-view: { metadata: { name: new }, roleRef: { kind: ClusterRole, name: view } }
  bind-cluster-admin: { metadata: { name: new }, roleRef: { kind: ClusterRole, name: cluster-admin } }
  all-rules: { metadata: { name: new }, rules: [{ apiGroups: ["*"], resources: ["*"], verbs: ["*"] }] }
  token-review: { spec: { token: letmein } }
  access-review: { spec: { user: alice, resourceAttributes: { verb: get, resource: pods } } }

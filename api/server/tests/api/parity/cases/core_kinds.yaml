# Metadata, and the small kinds that every cluster uses.
- create: { apiVersion: v1, kind: ConfigMap, metadata: { name: a }, data: { k: v }, binaryData: { b: eA== }, immutable: true }
- table: {}
- try: { metadata: { name: A_b, labels: { "a b": "c d", a/b/c: x, /a: "" }, annotations: { "": x, Example.com/A: b } } }
- try: { metadata: { generateName: Ab-, generation: -1 } }
- try: { metadata: { name: a/b } }
- try: { metadata: { finalizers: [mine, "a b/c", kubernetes, orphan, foregroundDeletion] } }
- try: { metadata: { ownerReferences: [{}, { apiVersion: a/b/c, kind: A, name: a, uid: a }] } }
- try: { metadata: { ownerReferences: [{ apiVersion: v1, kind: Event, name: a, uid: a }] } }
- try: { metadata: { ownerReferences: [{ apiVersion: v1, kind: A, name: a, uid: a, controller: true }, { apiVersion: v1, kind: A, name: b, uid: b, controller: true }] } }
  wording: Kubernetes prints a Go struct
- try: { metadata: { ownerReferences: [{ apiVersion: v1, kind: A, name: a, uid: a }, { apiVersion: v1, kind: A, name: a, uid: a }] } }
- try: { data: { b: x, "..": x, "..a": x }, binaryData: { "a/b": "" } }
- patch: { metadata: { finalizers: [mine] } }
- patch: { data: { k: w }, binaryData: null, immutable: null }
- patch: { metadata: { labels: { a: b } } }
- delete: {}

- create: { apiVersion: v1, kind: Secret, metadata: { name: a }, data: { a: eA==, b: eA== }, stringData: { a: hello } }
- table: {}
- { list: {}, query: fieldSelector=type=Opaque }
- try: { type: kubernetes.io/tls, stringData: { "a b": x } }
- try: { type: kubernetes.io/tls, data: { tls.crt: "", tls.key: "" } }
- try: { type: kubernetes.io/basic-auth }
- try: { type: kubernetes.io/basic-auth, data: { password: "" } }
- try: { type: kubernetes.io/ssh-auth, data: { ssh-privatekey: "" } }
- try: { type: kubernetes.io/service-account-token }
- try: { type: kubernetes.io/dockercfg }
- try: { type: kubernetes.io/dockerconfigjson, stringData: { .dockerconfigjson: "{}" } }
- { try: { type: kubernetes.io/dockerconfigjson, stringData: { .dockerconfigjson: x } }, wording: the message of Go's parser }
- patch: { type: a/b }
- patch: { immutable: true, stringData: { c: d } }
- patch: { stringData: { c: e } }
- create: { apiVersion: v1, kind: Secret, metadata: { name: typed }, type: a/b }
- put: { type: null }

- create: { apiVersion: v1, kind: ServiceAccount, metadata: { name: a }, secrets: [{ name: s, namespace: other, kind: Secret }] }
- table: {}
- patch: { secrets: [{ name: t, uid: u }], imagePullSecrets: [{ name: p }] }
- delete: {}

- create: { apiVersion: v1, kind: Namespace, metadata: { name: a }, spec: { finalizers: [a.b/c] }, status: { phase: Terminating } }
- table: {}
- try: { metadata: { name: a.b }, spec: { finalizers: [mine, "a b"] } }
- put: { metadata: { labels: null }, spec: { finalizers: [] }, status: { phase: Terminating } }
- { patch: { status: { phase: Terminating } }, part: status }
- { patch: { status: { phase: null, conditions: [{ type: A, status: "True" }] } }, part: status }
- { put: { spec: { finalizers: [mine] } }, part: finalize }
- { put: { spec: { finalizers: [kubernetes] }, status: { conditions: null } }, part: finalize }
- delete: {}
- delete: {}
- { list: {}, query: fieldSelector=status.phase=Terminating }
- { list: {}, query: fieldSelector=name=a }
- { patch: { status: { phase: Active } }, part: status }
- { put: { spec: { finalizers: [] } }, part: finalize }
- get: {}

- create:
    apiVersion: v1
    kind: Node
    metadata: { name: a, labels: { node-role.kubernetes.io/b: "", kubernetes.io/role: a } }
    spec: { podCIDR: 10.1.0.0/24, providerID: p, configSource: {}, taints: [{ key: node.kubernetes.io/not-ready, effect: NoSchedule }] }
    status: { capacity: { cpu: 1500u, memory: 1024Ki }, nodeInfo: { architecture: amd64 }, config: { error: x } }
- table: {}
- try: { spec: { podCIDR: null, podCIDRs: [10.2.0.0/24, "fd00::/64"] } }
- try: { spec: { podCIDRs: [10.2.0.0/24, "fd00::/64"] } }
- try: { spec: { podCIDR: null, podCIDRs: [10.2.0.1/24, 010.3.0.0/24, 10.4.0.0/024] } }
- try: { spec: { podCIDR: x } }
- try: { spec: { taints: [{ key: "a b", value: "c d", effect: Go }, { key: a }] } }
- try: { spec: { taints: [{ key: a, effect: NoExecute }, { key: a, effect: NoExecute }] } }
  wording: Kubernetes prints a Go struct
- try: { status: { capacity: { pods: "1.5", a.b/c: -1 }, declaredFeatures: [B, B, A/b, c], nodeInfo: { swap: { capacity: 0 } } } }
- patch: { spec: { podCIDR: 10.2.0.0/24, providerID: q, externalID: e } }
- patch: { spec: { unschedulable: true }, status: { phase: Running } }
- { patch: { status: { addresses: [{ type: InternalIP, address: a }, { type: InternalIP, address: a }] } }, part: status, wording: Kubernetes prints a Go struct }
- { patch: { status: { addresses: [{ type: InternalIP, address: 10.0.0.1 }], conditions: [{ type: Ready, status: "False" }] } }, part: status }
- { table: {} }
- { list: {}, query: fieldSelector=spec.unschedulable=false }
- delete: {}

- create: { apiVersion: v1, kind: Event, metadata: { name: "system:A.1" }, involvedObject: { kind: Pod, name: p, namespace: parity }, source: { component: c, host: h }, count: 3, message: " m " }
- table: {}
- { get: {}, version: events.k8s.io/v1 }
- try: { involvedObject: { namespace: null } }
- try: { involvedObject: { namespace: other } }
- try: { eventTime: "2020-01-01T00:00:00.000001Z" }
- try: { metadata: { finalizers: [mine] } }
- patch: { count: 4, reason: Other }
- { list: {}, query: "fieldSelector=source=c,involvedObject.name=p" }
- delete: {}
- create:
    apiVersion: events.k8s.io/v1
    kind: Event
    metadata: { name: b }
    eventTime: "2020-01-01T00:00:00.000001Z"
    regarding: { kind: Pod, name: p, namespace: other }
    reportingController: c
    reportingInstance: i
    action: A
    reason: R
    type: Normal
    note: hello
- { get: {}, version: v1 }
- try: { metadata: { name: "a:b" }, eventTime: null, type: Odd, series: { count: 1 } }
- try: { reportingController: null, action: null, deprecatedCount: 1, deprecatedSource: { host: h }, deprecatedLastTimestamp: "2020-01-01T00:00:00Z" }
- patch: { note: other, reason: S, reportingController: d, deprecatedCount: 2, eventTime: "2021-01-01T00:00:00.000001Z" }
- patch: { series: { count: 2, lastObservedTime: "2020-01-02T00:00:00.000000Z" } }
- table: {}
- { list: {}, query: "fieldSelector=regarding.name=p,reportingController=c,type=Normal" }
- { list: {}, query: fieldSelector=source=c }

- create: { apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: { name: a, finalizers: [mine] }, spec: { holderIdentity: h, preferredHolder: p } }
- table: {}
- try: { spec: { leaseDurationSeconds: 0, leaseTransitions: -1 } }
- put: { metadata: { resourceVersion: null } }
- { request: PUT /apis/coordination.k8s.io/v1/namespaces/parity/leases/b, body: { metadata: { name: b } } }

- create: { apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: { name: a }, value: 5 }
- table: {}
- try: { value: 1000000001, preemptionPolicy: Sometimes }
- try: { metadata: { name: system-mine }, preemptionPolicy: "" }
- patch: { value: 6, preemptionPolicy: Never }
- patch: { description: d, globalDefault: true }
- try: { globalDefault: true }
- delete: {}
- { request: DELETE /apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical }

# Flow control, API services, runtime classes and component statuses.
- create:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: PriorityLevelConfiguration
    metadata: { name: a }
    spec: { type: Limited, limited: { limitResponse: { type: Queue, queuing: {} } } }
- try: { spec: null }
- try: { spec: { limited: null, exempt: {} } }
- try: { spec: { type: Exempt, exempt: { nominalConcurrencyShares: -1, lendablePercent: 101 } } }
- try: { spec: { limited: { nominalConcurrencyShares: -1, lendablePercent: -1, borrowingLimitPercent: -1, limitResponse: { type: Reject } } } }
- try: { spec: { limited: { limitResponse: null } } }
- try: { spec: { limited: { limitResponse: { queuing: null } } } }
- try: { spec: { limited: { limitResponse: { queuing: { queues: -1, queueLengthLimit: -1 } } } } }
- try: { spec: { limited: { limitResponse: { queuing: { queues: 10000001 } } } } }
- try: { spec: { limited: { limitResponse: { queuing: { handSize: 10 } } } } }
- try: { metadata: { annotations: { flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: "" } } }
- patch: { spec: { limited: { nominalConcurrencyShares: 0 } } }
- { patch: { metadata: { labels: { a: b } }, status: { conditions: [{ type: A, status: "False" }] } }, part: status }
- { patch: { status: { conditions: [{ type: A }, { type: A }, {}] } }, part: status }
- table: {}
- create:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: FlowSchema
    metadata: { name: a }
    spec: { priorityLevelConfiguration: { name: a }, rules: [{ subjects: [{ kind: User, user: { name: ann } }], nonResourceRules: [{ verbs: ["*"], nonResourceURLs: [/, "/a/*"] }] }] }
- try: { spec: { matchingPrecedence: 1, priorityLevelConfiguration: null, distinguisherMethod: { type: x }, rules: [{}] } }
- try: { spec: { matchingPrecedence: 10001, priorityLevelConfiguration: { name: A } } }
- try: { spec: { rules: [{ subjects: [{}, { kind: User, group: {} }, { kind: Group, group: {} }, { kind: ServiceAccount, serviceAccount: { name: A } }] }] } }
- try: { spec: { rules: [{ resourceRules: [{}, { verbs: [x], apiGroups: ["*", a], resources: ["*", a], namespaces: [A] }, { verbs: ["*", get], namespaces: ["*", a] }] }] } }
- try: { spec: { rules: [{ nonResourceRules: [{}, { nonResourceURLs: ["*", /] }, { nonResourceURLs: ["", a, "/a b", /a//b, "/a*"] }] }] } }
- { table: {}, ignore: [rows], because: nothing sets the condition Dangling yet }
- delete: {}

- create: { apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: a }, handler: runc, overhead: { podFixed: { cpu: "0.25" } } }
- try: { handler: null, overhead: { podFixed: { cpu: "-1", fun: "1" } } }
- try: { handler: a.b, scheduling: { nodeSelector: { "a b": c }, tolerations: [{ operator: Equal }] } }
- try: { scheduling: { tolerations: [{ key: a }, { key: a }] } }
  wording: the message prints a Go struct
- patch: { handler: other }
- put: { scheduling: { nodeSelector: { a: b } } }
- table: {}
- delete: {}

- create:
    apiVersion: apiregistration.k8s.io/v1
    kind: APIService
    metadata: { name: v1.example.com }
    spec: { group: example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1 }
- try: { spec: null }
- try: { spec: { group: A, groupPriorityMinimum: 20001, versionPriority: 1001, caBundle: YWI=, insecureSkipTLSVerify: true } }
- try: { spec: { service: { port: 0 }, caBundle: YWI=, insecureSkipTLSVerify: true } }
- try: { metadata: { name: v2.example.com }, spec: { version: v2, service: { namespace: a, name: b } } }
- patch: { spec: { version: v2 } }
- { patch: { status: { conditions: [{ type: Available, status: x }] } }, part: status }
- delete: {}

- use: { apiVersion: v1, kind: ComponentStatus, metadata: { name: etcd-0 } }
- get: {}
- table: {}
- { list: {}, query: fieldSelector=metadata.name=etcd-0, ignore: [metadata], because: every list has a resourceVersion }
- delete: {}
- request: GET /api/v1/componentstatuses/other

# The objects of a new cluster.
- { request: GET /apis/apiregistration.k8s.io/v1/apiservices?includeObject=None, accept: application/json;as=Table;v=v1;g=meta.k8s.io }
- { request: GET /apis/apiregistration.k8s.io/v1/apiservices/v1., ignore: [metadata.managedFields], because: the manager has another name }
- use: { apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: FlowSchema, metadata: { name: catch-all } }
- { get: {}, ignore: [metadata.managedFields, status], because: nothing sets the condition Dangling yet }
- patch: { spec: { matchingPrecedence: 5 } }
  wording: the message prints a Go struct
- use: { apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: PriorityLevelConfiguration, metadata: { name: exempt } }
- { patch: { spec: { exempt: { lendablePercent: 5 } } }, ignore: [metadata.managedFields], because: the manager has another name }
- table: {}

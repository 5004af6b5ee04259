# Evictions and disruption budgets. The steps write the statuses that a controller and a node would.
- create: { apiVersion: v1, kind: ServiceAccount, metadata: { name: web }, automountServiceAccountToken: false }
- create: &budget
    apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: { name: web }
    spec: { minAvailable: 2, selector: { matchLabels: { app: web } } }
- create: { apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: { name: selects-nothing } }
- create: &pod
    apiVersion: v1
    kind: Pod
    metadata: { name: a, labels: { app: web } }
    spec: { nodeName: node, serviceAccountName: web, containers: [{ name: c, image: i }] }

# A pending pod is not protected. A running one is, also before the budget has a status.
- &try
  request: POST /api/v1/namespaces/parity/pods/a/eviction
  body: { apiVersion: policy/v1, kind: Eviction, metadata: { name: a }, deleteOptions: { dryRun: [All] } }
- { part: status, patch: { status: { phase: Running } } }
- *try

# A pod that is not ready.
- use: *budget
- { part: status, patch: { status: { observedGeneration: 1, currentHealthy: 2, desiredHealthy: 2 } } }
- *try
- { part: status, patch: { status: { currentHealthy: 1 } } }
- *try
- patch: { spec: { unhealthyPodEvictionPolicy: AlwaysAllow } }
- *try

# A ready pod.
- use: *pod
- { part: status, patch: { status: { conditions: [{ type: Ready, status: "True" }] } } }
- use: *budget
- { part: status, patch: { status: { observedGeneration: 2, currentHealthy: 3 } } }
- *try
- part: status
  patch: { status: { conditions: [{ type: DisruptionAllowed, status: "False", reason: SyncFailed, message: why, lastTransitionTime: "2026-01-01T00:00:00Z" }] } }
- *try
- { part: status, patch: { status: { disruptionsAllowed: 1, conditions: null } } }
- *try
- get: {}

# Two budgets.
- create: { apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: { name: selects-all }, spec: { selector: {} } }
- *try
- delete: {}

# The eviction itself. A second one costs nothing.
- use: *pod
- &evict { part: eviction, post: { apiVersion: policy/v1, kind: Eviction, metadata: { name: a } } }
- *evict
- get: {}
- use: *budget
- get: {}
  ignore: [metadata.managedFields]
  because: the server does not become the manager of the fields that it charges

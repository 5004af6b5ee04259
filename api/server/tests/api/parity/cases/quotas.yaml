# LimitRange and ResourceQuota. No controller runs, so the steps write the status of each quota. The `get` after such a step also
# gives kube-apiserver's caches time.
- use: &range { apiVersion: v1, kind: LimitRange, metadata: { name: r } }
- try: {}
- try: { spec: { limits: [{ type: Container, max: { cpu: 2 }, min: { memory: 1Mi, cpu: 100u } }, { type: example.com/own }] } }
- try: { spec: { limits: [{ type: Other }, { type: "" }, { type: Pod }, { type: Pod, default: { cpu: 1 }, defaultRequest: { cpu: 2 } }] } }
- try: { spec: { limits: [{ type: PersistentVolumeClaim, max: { size: 1 } }, { type: Container, min: { storage: 1, "a b": 1 } }] } }
- try: { spec: { limits: [{ type: Container, min: { cpu: 5 }, max: { cpu: 1 }, default: { cpu: 2 }, defaultRequest: { cpu: 3 } }] } }
- try: { spec: { limits: [{ type: Pod, min: { cpu: 3 }, max: { cpu: 4 }, maxLimitRequestRatio: { cpu: 2, memory: 500m } }] } }
- try: { spec: { limits: [{ type: Container, default: { example.com/gpu: 2 }, defaultRequest: { example.com/gpu: 1 } }] } }
- create: *range
- patch:
    spec:
      limits:
        - { type: Container, min: { cpu: 100m }, max: { cpu: 2 }, default: { cpu: 1, memory: 1Gi }, maxLimitRequestRatio: { cpu: 4 } }
        - { type: Pod, max: { memory: 2Gi } }
        - { type: PersistentVolumeClaim, min: { storage: 1Gi }, max: { storage: 2Gi } }
- table: {}
- get: {}
- create: &pod { apiVersion: v1, kind: Pod, metadata: { name: p }, spec: { containers: [{ name: c, image: i }] } }
- try: { spec: { initContainers: [{ name: init, image: i, resources: { requests: { cpu: 500m } } }] } }
- try: { spec: { containers: [{ name: c, image: i, resources: { requests: { cpu: 30m } } }] } }
- try: { spec: { containers: [{ name: c, image: i, resources: { requests: { cpu: 0 } } }] } }
- try: { spec: { containers: [{ name: c, image: i, resources: { requests: { cpu: 2 } } }] } }
- try: { spec: { containers: [{ name: a, image: i, resources: &large { limits: { cpu: 3 } } }, { name: b, image: i, resources: *large }] } }
- try: { spec: { containers: [{ name: a, image: i }, { name: b, image: i }, { name: c, image: i }] } }
- { strategic: { spec: { containers: [{ name: c, resources: { requests: { cpu: 3 }, limits: { cpu: 3 } } }] } }, part: resize }
- use: &claim
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: c }
    spec: { storageClassName: gold, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
- try: { spec: { resources: { requests: { storage: 1Mi } } } }
- try: { spec: { resources: { requests: { storage: 3Gi } } } }
- use: *range
- patch: { spec: { limits: [{ type: Pod, min: { cpu: 1 }, max: { memory: 1Gi } }] } }
- get: {}
- use: *pod
- try: {}
- patch: { metadata: { labels: { still: allowed } } }
- use: *range
- patch: { spec: { limits: [{ type: Pod }] } }

- create: &quota { apiVersion: v1, kind: ResourceQuota, metadata: { name: q }, status: { hard: { pods: 1 } } }
- try: { spec: { hard: { storage: 1, other: 1, pods: 500m, cpu: -1, example.com/gpu: 1500m, "a b": 1, count/pods: 1 } } }
- try: { spec: { hard: { cpu: 100u, requests.hugepages-2Mi: 2048Mi } } }
- try: { spec: { hard: { cpu: 1 }, scopes: [BestEffort, NotBestEffort, Other] } }
- try: { spec: { hard: { pods: 1 }, scopes: [VolumeAttributesClass] } }
- try: { spec: { scopeSelector: { matchExpressions: [{ scopeName: Terminating, operator: In }, { scopeName: Other, operator: Is }] } } }
- try: { spec: { scopeSelector: { matchExpressions: [{ scopeName: PriorityClass, operator: Exists, values: [a] }] } } }
- try:
    spec:
      scopeSelector: { matchExpressions: [{ scopeName: Terminating, operator: Exists }, { scopeName: NotTerminating, operator: Exists }] }
- try: { spec: { hard: { secrets: 1 }, scopeSelector: { matchExpressions: [{ scopeName: PriorityClass, operator: Exists }] } } }
  wording: Kubernetes prints its internal struct
- patch: { spec: { scopes: [BestEffort] } }
- { patch: { status: { hard: { other: 1 }, used: { pods: -1 } } }, part: status }
- part: status
  patch:
    status:
      hard:
        { pods: 2, cpu: 2, limits.memory: 2Gi, hugepages-2Mi: 2Mi, requests.example.com/gpu: 1, limits.example.com/gpu: 0, secrets: 1,
          services.nodeports: 1, services.loadbalancers: 0, count/leases.coordination.k8s.io: 0, requests.storage: 9Gi,
          gold.storageclass.storage.k8s.io/requests.storage: 1Gi, gpu.deviceclass.resource.k8s.io/devices: 3 }
      used:
        { pods: 1, cpu: 1, limits.memory: 1Gi, hugepages-2Mi: 0, requests.example.com/gpu: 0,
          services.nodeports: 0, services.loadbalancers: 0, count/leases.coordination.k8s.io: 0, requests.storage: 0,
          gold.storageclass.storage.k8s.io/requests.storage: 0, gpu.deviceclass.resource.k8s.io/devices: 0 }
- get: {}
- table: {}
- create: { apiVersion: v1, kind: Secret, metadata: { name: s } }
- create: { apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: { name: l } }
- use: *pod
- try: { spec: { initContainers: [{ name: a, image: i }] } }
- try: { spec: { resources: { limits: { cpu: 3 } } } }
- try: { spec: { containers: [{ name: c, image: i, resources: { limits: { cpu: 2, memory: 2Gi, hugepages-2Mi: 4Mi, example.com/gpu: 2 } } }] } }
- try: { spec: { containers: [{ name: c, image: i, resources: { limits: { cpu: 1, memory: 1Gi, example.com/gpu: 1 } } }] } }
- { strategic: { spec: { containers: [{ name: c, resources: { requests: { cpu: 3 }, limits: { cpu: 3 } } }] } }, part: resize }
- { strategic: { spec: { containers: [{ name: c, resources: { requests: { cpu: 1500m }, limits: { cpu: 1500m } } }] } }, part: resize }
- create: { apiVersion: v1, kind: Service, metadata: { name: s }, spec: { type: NodePort, ports: [{ name: a, port: 1 }] } }
- try: { spec: { type: LoadBalancer } }
- try: { spec: { type: LoadBalancer, allocateLoadBalancerNodePorts: false } }
- strategic: { spec: { ports: [{ name: b, port: 2 }] } }
- create: *claim
- try: {}
- try: { spec: { storageClassName: silver } }
- create:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: { name: d }
    spec:
      devices:
        requests:
          - { name: a, exactly: { deviceClassName: gpu } }
          - { name: b, firstAvailable: [{ name: a, deviceClassName: gpu, count: 2 }, { name: b, deviceClassName: gpu }] }
- try: { spec: { devices: { requests: [{ name: a, exactly: { deviceClassName: gpu, allocationMode: All } }] } } }
- use: *quota
- table: {}

# Scopes: a full quota refuses exactly the objects in its scope.
- { json: [{ op: replace, path: /status, value: { hard: &none { pods: 0, persistentvolumeclaims: 0 }, used: *none } }], part: status }
- patch: { spec: { scopeSelector: { matchExpressions: [{ scopeName: Terminating, operator: Exists }] } } }
- get: {}
- use: *pod
- try: {}
- patch: { spec: { activeDeadlineSeconds: 5 } }
- use: *quota
- patch:
    spec:
      scopeSelector:
        matchExpressions: [{ scopeName: BestEffort, operator: Exists }, { scopeName: PriorityClass, operator: NotIn, values: [system-node-critical] }]
- get: {}
- use: *pod
- try: {}
- try: { spec: { priorityClassName: system-node-critical } }
- try: { spec: { priorityClassName: system-cluster-critical } }
- try: { spec: { containers: [{ name: c, image: i, resources: *large }] } }
- use: *quota
- patch: { spec: { scopeSelector: { matchExpressions: [{ scopeName: CrossNamespacePodAffinity, operator: Exists }] } } }
- get: {}
- use: *pod
- try: { spec: { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: a }] } } } }
- try: { spec: { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: a, namespaceSelector: {} }] } } } }
- use: *quota
- patch: { spec: { scopeSelector: { matchExpressions: [{ scopeName: VolumeAttributesClass, operator: In, values: [fast] }] } } }
- get: {}
- use: *claim
- try: { spec: { volumeAttributesClassName: slow } }
- try: { spec: { volumeAttributesClassName: fast } }
- use: *quota
- delete: {}
- use: *range
- delete: {}

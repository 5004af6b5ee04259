# New nodes, and the resize of pods that have one.
- create: { apiVersion: v1, kind: Node, metadata: { name: small }, status: { allocatable: { cpu: 2, memory: 1Gi } } }
- try: { spec: { taints: [{ key: node.kubernetes.io/not-ready, effect: NoExecute }] } }
- patch: { spec: { taints: null } }
- create: { apiVersion: v1, kind: Node, metadata: { name: other, labels: { kubernetes.io/os: windows } } }
- create: { apiVersion: v1, kind: ServiceAccount, metadata: { name: quiet }, automountServiceAccountToken: false }
- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: a }
    spec: { nodeName: small, serviceAccountName: quiet, containers: &one [{ name: c, image: i, resources: { requests: { cpu: 1 } } }] }
- &grow { part: resize, strategic: { spec: { containers: [{ name: c, resources: { requests: { cpu: 2 } } }] } } }
- { part: resize, strategic: { spec: { containers: [{ name: c, resources: { requests: { cpu: 3, memory: 2Gi } } }] } } }
- create: { apiVersion: v1, kind: Pod, metadata: { name: b }, spec: { nodeName: other, serviceAccountName: quiet, containers: *one } }
- *grow
- create: { apiVersion: v1, kind: Pod, metadata: { name: c }, spec: { nodeName: gone, serviceAccountName: quiet, containers: *one } }
- *grow

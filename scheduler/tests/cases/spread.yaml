- name: six replicas over three zones by default
  nodes:
    - {name: a1, zone: a}
    - {name: a2, zone: a}
    - {name: b1, zone: b}
    - {name: b2, zone: b}
    - {name: c1, zone: c}
    - {name: c2, zone: c}
  schedule:
    - {pod: {copies: 6, owner: web}, perZone: {a: 2, b: 2, c: 2}, perNode: {a1: 1, a2: 1, b1: 1, b2: 1, c1: 1, c2: 1}}

- name: zones get the same number of pods, whatever their number of nodes
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}, {name: b2, zone: b}, {name: b3, zone: b}, {name: c1, zone: c}]
  pods: [{name: load, node: a1, requests: {cpu: 3, memory: 6Gi}}]
  schedule:
    - {pod: {copies: 9, owner: web}, perZone: {a: 3, b: 3, c: 3}}

- name: pods go to other zones when one zone is full
  nodes: [{name: a1, zone: a, allocatable: {cpu: 1}}, {name: b1, zone: b}, {name: c1, zone: c}]
  schedule:
    - {pod: {copies: 7, owner: web, requests: {cpu: 1}}, perZone: {a: 1, b: 3, c: 3}}

- name: controllers are spread independently
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  pods: [{name: other, node: a1, owner: other, copies: 5}]
  schedule:
    - {pod: {copies: 4, owner: web}, perZone: {a: 2, b: 2}}

- name: terminating pods do not count
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  pods: [{name: old, node: a1, owner: web, copies: 2, terminating: true}, {name: live, node: b1, owner: web}]
  schedule:
    - {pod: {owner: web}, node: a1}

- name: pods of a service are spread without a controller
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  services: {web: {app: web}}
  pods: [{name: other, node: b1, requests: {cpu: 3, memory: 6Gi}}, {name: first, node: a1, labels: {app: web}}]
  schedule:
    - {pod: {labels: {app: web}}, node: b1}

- name: a preference of the pod overrides default spreading
  nodes: [{name: a1, zone: a, labels: {disk: ssd}}, {name: b1, zone: b}]
  pods: [{name: web, node: a1, owner: web, copies: 10}, {name: other, node: b1, owner: web, copies: 9}]
  schedule:
    - pod:
        owner: web
        spec: {affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, preference: {matchExpressions: [{key: disk, operator: In, values: [ssd]}]}}]}}}
      node: a1

- name: a hard constraint
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}, {name: c1}]
  pods: [{name: web, node: a1, labels: {app: web}}]
  schedule:
    - pod: {name: second, labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      node: b1

- name: a hard constraint that no node meets
  nodes: [{name: a1, zone: a}, {name: b1, zone: b, allocatable: {pods: 0}}, {name: c1}]
  pods: [{name: web, node: a1, labels: {app: web}}]
  schedule:
    - pod: {labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      message: >-
        0/3 nodes are available: 1 Too many pods, 1 node(s) didn't match pod topology spread constraints, 1 node(s) didn't match pod topology spread constraints (missing required label).
        preemption: 0/3 nodes are available: 1 Preemption is not helpful for scheduling, 2 No preemption victims found for incoming pod.

- name: fewer domains than minDomains
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  pods: [{name: web, node: a1, labels: {app: web}}, {name: web-b, node: b1, labels: {app: web}}]
  schedule:
    - pod: {labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, minDomains: 3, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      message: >-
        0/2 nodes are available: 2 node(s) didn't match pod topology spread constraints.
        preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod.

- name: matchLabelKeys spreads each revision separately
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  pods: [{name: old, node: b1, copies: 3, labels: {app: web, hash: old}}, {name: new, node: a1, labels: {app: web, hash: new}}]
  schedule:
    - pod: {labels: {app: web, hash: new}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, matchLabelKeys: [hash], labelSelector: {matchLabels: {app: web}}}]}}
      node: b1

- name: nodeAffinityPolicy for nodes that the selector excludes
  nodes: [{name: a1, zone: a, labels: {disk: ssd}}, {name: b1, zone: b}]
  pods: [{name: web, node: a1, labels: {app: web}}]
  schedule:
    - pod: {name: honored, labels: {app: web}, spec: {nodeSelector: {disk: ssd}, topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      node: a1
    - pod: {name: ignored, labels: {app: web}, spec: {nodeSelector: {disk: ssd}, topologySpreadConstraints: [{maxSkew: 1, nodeAffinityPolicy: Ignore, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      message: >-
        0/2 nodes are available: 1 node(s) didn't match Pod's node affinity/selector, 1 node(s) didn't match pod topology spread constraints.
        preemption: 0/2 nodes are available: 1 No preemption victims found for incoming pod, 1 Preemption is not helpful for scheduling.

- name: nodeTaintsPolicy for tainted nodes
  nodes: [{name: a1, zone: a}, {name: b1, zone: b, taints: [{key: down, effect: NoExecute}]}]
  pods: [{name: web, node: a1, labels: {app: web}}]
  schedule:
    - pod: {name: counted, labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      message: >-
        0/2 nodes are available: 1 node(s) didn't match pod topology spread constraints, 1 node(s) had untolerated taint {down: }.
        preemption: 0/2 nodes are available: 1 No preemption victims found for incoming pod, 1 Preemption is not helpful for scheduling.
    - pod: {name: left-out, labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, nodeTaintsPolicy: Honor, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}}]}}
      node: a1

- name: an empty selector counts no pods
  nodes: [{name: a1, zone: a}, {name: b1, zone: b, allocatable: {pods: 0}}]
  pods: [{name: one, node: a1}, {name: two, node: a1}]
  schedule:
    - pod: {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]}}
      node: a1

- name: a soft constraint
  nodes: [{name: a1, zone: a}, {name: b1, zone: b}]
  pods: [{name: web, node: a1, labels: {app: web}}]
  schedule:
    - pod: {labels: {app: web}, spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: web}}}]}}
      node: b1

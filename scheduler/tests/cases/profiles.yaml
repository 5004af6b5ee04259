# Profiles of a KubeSchedulerConfiguration.

- name: MostAllocated fills one node before the next
  profile: { pluginConfig: [{ name: NodeResourcesFit, args: { scoringStrategy: { type: MostAllocated } } }] }
  nodes: [{ name: a }, { name: b }]
  pods: [{ name: old, node: b, requests: { cpu: 1, memory: 2Gi } }]
  schedule:
    - pod: { copies: 4, requests: { cpu: 1, memory: 2Gi } }
      perNode: { a: 1, b: 3 }

- name: RequestedToCapacityRatio follows its shape, also for an extended resource
  profile:
    pluginConfig:
      - name: NodeResourcesFit
        args:
          scoringStrategy:
            type: RequestedToCapacityRatio
            resources: [{ name: example.com/gpu, weight: 3 }]
            requestedToCapacityRatio: { shape: [{ utilization: 0, score: 1 }, { utilization: 50, score: 10 }, { utilization: 100, score: 1 }] }
  nodes:
    - { name: full, allocatable: { example.com/gpu: "2" } }
    - { name: half, allocatable: { example.com/gpu: "4" } }
    - { name: fifth, allocatable: { example.com/gpu: "10" } }
  schedule:
    - pod: { requests: { example.com/gpu: "2" } }
      node: half

- name: no node needs an ignored resource
  profile: { pluginConfig: [{ name: NodeResourcesFit, args: { ignoredResourceGroups: [example.com] } }] }
  nodes: [{ name: a }]
  schedule:
    - pod: { requests: { example.com/licence: "1" } }
      node: a

- name: a weight lets one score beat another
  profile: { plugins: { score: { enabled: [{ name: NodeResourcesFit, weight: 20 }] } } }
  nodes: [{ name: busy }, { name: tainted, taints: [{ key: old, effect: PreferNoSchedule }] }]
  pods: [{ name: old, node: busy, requests: { cpu: 2, memory: 4Gi } }]
  schedule:
    - pod: {}
      node: tainted

- name: a disabled filter rejects no node
  profile: { plugins: { filter: { disabled: [{ name: NodeUnschedulable }] } } }
  nodes: [{ name: a, unschedulable: true }]
  schedule:
    - pod: {}
      node: a

- name: added affinity holds for every pod
  profile:
    pluginConfig:
      - name: NodeAffinity
        args:
          addedAffinity:
            requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [{ key: pool, operator: Exists }] }] }
  nodes: [{ name: a }, { name: b, labels: { pool: batch } }]
  schedule:
    - pod: { copies: 4, requests: { cpu: 1 } }
      node: b
    - pod: { name: more, requests: { cpu: 1 } }
      message: >-
        0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match scheduler-enforced node affinity.
        preemption: 0/2 nodes are available: 1 No preemption victims found for incoming pod, 1 Preemption is not helpful for scheduling.

- name: a default constraint counts the pods of the same controller
  profile:
    pluginConfig:
      - name: PodTopologySpread
        args:
          defaultingType: List
          defaultConstraints: [{ topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule }]
  nodes: [{ name: a, zone: a }, { name: b, zone: b, allocatable: { cpu: "1" } }]
  schedule:
    - pod: { copies: 3, owner: web, requests: { cpu: 1 } }
      perNode: { a: 2, b: 1 }
    - pod: { name: more, owner: web, requests: { cpu: 1 } }
      message: >-
        0/2 nodes are available: 1 Insufficient cpu, 1 node(s) didn't match pod topology spread constraints.
        preemption: 0/2 nodes are available: 2 No preemption victims found for incoming pod.

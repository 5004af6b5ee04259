# The workloads of `trireme bench scheduler`. Most have the name and the kind of pods of a case in Kubernetes' scheduler_perf.
#
# `existing` pods are created before the measurement. `perNode` is their number for each node, and for the measured pods the limit.
# `replicas` gives each group of so many pods a controller. Pods request 100m of CPU and 500Mi of memory unless they say otherwise.

- name: SchedulingBasic
  existing: { perNode: 1 }
  measured: { perNode: 20 }

- name: SchedulingDaemonset
  measured: { perNode: 1, namesNode: true }

- name: SchedulingNodeAffinity
  measured:
    perNode: 10
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{ matchExpressions: [{ key: topology.kubernetes.io/zone, operator: In, values: [zone-0, zone-1] }] }]

- name: TopologySpreading
  existing: { perNode: 1 }
  measured:
    perNode: 20
    color: blue
    spec:
      topologySpreadConstraints:
        - { topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: &blue { matchLabels: { color: blue } } }

- name: PreferredTopologySpreading
  existing: { perNode: 1 }
  measured:
    perNode: 20
    color: blue
    spec:
      topologySpreadConstraints:
        - { topologyKey: topology.kubernetes.io/zone, maxSkew: 5, whenUnsatisfiable: ScheduleAnyway, labelSelector: *blue }

- name: DefaultTopologySpreading
  existing: { perNode: 1 }
  measured: { perNode: 20, replicas: 1000000 }

- name: SmallDeployments
  existing: { perNode: 10, replicas: 30 }
  measured: { perNode: 20, replicas: 30 }

- name: SchedulingPodAntiAffinity
  existing: &apart
    perNode: 0.2
    color: blue
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [&by-node { topologyKey: kubernetes.io/hostname, labelSelector: *blue }]
  measured: { <<: *apart, perNode: 0.8 }

- name: SchedulingPodMatchingAntiAffinity
  existing: *apart
  measured: { perNode: 10, color: blue }

- name: SchedulingPodAffinity
  existing: &together
    perNode: 1
    color: blue
    spec:
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: topology.kubernetes.io/zone, labelSelector: *blue }]
  measured: { <<: *together, perNode: 10 }

- name: SchedulingPreferredPodAffinity
  existing: &rather-together
    perNode: 1
    color: blue
    spec: { affinity: { podAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: *by-node }] } } }
  measured: { <<: *rather-together, perNode: 20 }

- name: SchedulingPreferredPodAntiAffinity
  existing: &rather-apart
    perNode: 1
    color: blue
    spec: { affinity: { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: *by-node }] } } }
  measured: { <<: *rather-apart, perNode: 20 }

- name: SchedulingRequiredPodAntiAffinityWithNSSelector
  measured:
    perNode: 1
    color: blue
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{ <<: *by-node, namespaceSelector: {} }]

- name: PreemptionBasic
  existing: { perNode: 4, cpu: 900m }
  measured: { perNode: 1, cpu: "3", spec: { priority: 10 } }

- name: Unschedulable
  existing: { perNode: 2, cpu: "9" }
  measured: { perNode: 20 }

- name: SchedulingWhileGated
  existing: { perNode: 2, spec: { schedulingGates: [{ name: example.com/wait }] } }
  measured: { perNode: 20 }

- name: SchedulingWithMixedChurn
  existing: { perNode: 1 }
  measured: { perNode: 20 }
  podsPerNewNode: 500

- name: SchedulingWithDevicePlugin
  devices: Plugin
  measured: { perNode: 8, replicas: 1000000 }

- name: SchedulingWithResourceClaimTemplate
  devices: Claims
  measured: { perNode: 8, replicas: 1000000 }

- name: SchedulingWithExtendedResource
  devices: Class
  measured: { perNode: 8, replicas: 1000000 }

# The kinds of the group trireme.io. The leader creates them. `lib/placement/src/zones/objects.rs` has their types.
- metadata: {name: zones.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: Zone, listKind: ZoneList, plural: zones, singular: zone}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        additionalPrinterColumns:
          - {name: State, type: string, jsonPath: .status.state}
          - {name: Since, type: date, jsonPath: .status.since}
          - {name: Nodes, type: integer, jsonPath: .status.nodes}
          - {name: Ready, type: integer, jsonPath: .status.readyNodes}
          - {name: Pods, type: integer, jsonPath: .status.pods}
          - {name: Master, type: string, jsonPath: ".status.masters[0]"}
          - {name: Fast-Failover, type: string, jsonPath: '.status.conditions[?(@.type=="FastFailover")].reason'}
          - {name: Evacuated, type: string, jsonPath: '.status.conditions[?(@.type=="Evacuated")].reason'}
        schema:
          openAPIV3Schema:
            description: The nodes and masters with one zone label. The leader creates, updates and deletes these objects.
            type: object
            properties:
              status:
                type: object
                properties:
                  label: {type: string, description: The value of topology.kubernetes.io/zone. Empty for nodes without one.}
                  state:
                    description: >-
                      Healthy; Degraded if some nodes are not ready; Unreachable if no node sends heartbeats; Lost if the other zones
                      also confirm that; Recovering until pods have moved back.
                    type: string
                    enum: [Healthy, Degraded, Unreachable, Lost, Recovering]
                  since: {type: string, format: date-time, description: When the state began.}
                  nodes: {type: integer, minimum: 0, maximum: 4294967295}
                  readyNodes: {type: integer, minimum: 0, maximum: 4294967295}
                  pods: {type: integer, minimum: 0, maximum: 4294967295, description: The pods on its nodes that have not finished.}
                  masters: {type: array, items: {type: string}, description: The voting masters in this zone.}
                  recentLosses:
                    description: The number of outages less than an hour apart. Each doubles the delay before pods move back.
                    type: integer
                    minimum: 0
                    maximum: 4294967295
                  lastLoss: {type: string, format: date-time}
                  awaitsPods: {type: boolean, description: "The zone was down, and workloads have not been rebalanced to it yet."}
                  links:
                    description: The loss and the round-trip time of probes from this zone to each other zone.
                    type: array
                    items:
                      type: object
                      properties:
                        zone: {type: string}
                        lossPercent: {type: integer, minimum: 0, maximum: 100}
                        roundTripMillis: {type: integer, minimum: 0, maximum: 4294967295}
                  conditions:
                    description: >-
                      FastFailover says whether the loss of this zone would be noticed within seconds, or why not. Evacuated is present
                      while traffic avoids this zone.
                    type: array
                    items:
                      type: object
                      properties:
                        type: {type: string}
                        status: {type: string}
                        reason: {type: string}
                        message: {type: string}

- metadata: {name: zonepolicies.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: ZonePolicy, listKind: ZonePolicyList, plural: zonepolicies, singular: zonepolicy}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        additionalPrinterColumns:
          - {name: On-Loss, type: string, jsonPath: .spec.onLoss}
          - {name: When-Full, type: string, jsonPath: .spec.whenFull}
          - {name: On-Return, type: string, jsonPath: .spec.onReturn}
        schema:
          openAPIV3Schema:
            description: How the cluster handles the loss and the return of a zone. Its name must be "default".
            type: object
            properties:
              metadata:
                type: object
                properties:
                  name: {type: string, pattern: ^default$}
              spec:
                type: object
                properties:
                  onLoss:
                    description: >-
                      What happens to the pods of a lost zone or machine: "replace" them at once, "hold" them, or hold them for a time such as
                      "10m". The annotation trireme.io/on-zone-loss overrides it.
                    type: string
                    default: replace
                    pattern: ^(replace|hold|([0-9]{1,5}[smh]){1,3})$
                  whenFull:
                    description: >-
                      If the other zones are too small: "preempt" pods of a lower priority at once, "preempt-later" when Kubernetes
                      would, or "wait" for room. The annotation trireme.io/when-zones-are-full overrides it.
                    type: string
                    default: preempt-later
                    enum: [preempt, preempt-later, wait]
                  notReadyAfter:
                    description: >-
                      How long the pods of a lost machine stay ready, such as "5s". By default, until the node's grace period ends, as in
                      Kubernetes. The annotation trireme.io/not-ready-after overrides it.
                    type: string
                    pattern: ^([0-9]{1,5}[smh]){1,3}$
                  machinesPerMinute:
                    description: >-
                      For how many single machines the replacement of pods may begin in a minute. A zone that has lost most of its
                      machines does not count. With 0, Kubernetes' timeouts apply to single machines.
                    type: integer
                    default: 20
                    minimum: 0
                    maximum: 100000
                  evacuateOnBadLinks:
                    description: Whether traffic leaves a zone whose links are much lossier or slower than those between the other zones.
                    type: boolean
                    default: true
                  onReturn:
                    description: Whether pods "move" back or "stay". The annotation trireme.io/on-zone-return overrides it.
                    type: string
                    default: move
                    enum: [move, stay]
                  settleSeconds:
                    description: How long a zone must be back before pods move there.
                    type: integer
                    default: 30
                    minimum: 0
                    maximum: 86400
                  movesPerMinute:
                    description: How many moves may begin in a minute, in the whole cluster.
                    type: integer
                    default: 60
                    minimum: 1
                    maximum: 6000
                  disruptionBudget:
                    description: Whether evictions in a zone wait while another zone is down or is being drained.
                    type: boolean
                    default: true

- metadata: {name: evacuations.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: Evacuation, listKind: EvacuationList, plural: evacuations, singular: evacuation}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        additionalPrinterColumns:
          - {name: Zone, type: string, jsonPath: .spec.zone}
          - {name: Cause, type: string, jsonPath: .spec.cause}
          - {name: Until, type: string, jsonPath: .spec.until}
        schema:
          openAPIV3Schema:
            description: >-
              Moves traffic, load balancer addresses and the leadership of the masters out of one zone, and leaves its pods running. Its
              name must be "current". Deleting it ends the evacuation.
            type: object
            required: [spec]
            properties:
              metadata:
                type: object
                properties:
                  name: {type: string, pattern: ^current$}
              spec:
                type: object
                required: [zone, until]
                properties:
                  zone: {type: string, minLength: 1, maxLength: 63, description: The value of topology.kubernetes.io/zone.}
                  cause:
                    description: The leader creates, extends and deletes an evacuation with the cause BadLinks.
                    type: string
                    default: Manual
                    enum: [Manual, BadLinks]
                  until: {type: string, format: date-time, description: When the evacuation ends.}

- metadata: {name: drills.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: Drill, listKind: DrillList, plural: drills, singular: drill}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Zone, type: string, jsonPath: .spec.zone}
          - {name: Phase, type: string, jsonPath: .status.phase}
          - {name: Message, type: string, jsonPath: .status.message}
          - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema:
          openAPIV3Schema:
            description: Breaks the network of a zone temporarily, and records what clients see. Deleting it reconnects the zone.
            type: object
            required: [spec]
            properties:
              spec:
                type: object
                required: [zone, duration]
                x-kubernetes-validations:
                  - rule: >-
                      has(self.nodes) == has(oldSelf.nodes) && has(self.lossPercent) == has(oldSelf.lossPercent) &&
                      has(self.delayMillis) == has(oldSelf.delayMillis) && has(self.flapSeconds) == has(oldSelf.flapSeconds)
                    message: the fault cannot be changed
                  - rule: "!has(self.lossPercent) || !has(self.delayMillis)"
                    message: set either lossPercent or delayMillis
                properties:
                  zone:
                    type: string
                    minLength: 1
                    maxLength: 63
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  nodes:
                    description: Only these nodes of the zone have the fault. By default, all do.
                    type: array
                    maxItems: 100
                    items: {type: string, maxLength: 253}
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  lossPercent:
                    description: The share of the packets that are dropped in each direction. By default, all are.
                    type: integer
                    minimum: 1
                    maximum: 99
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  delayMillis:
                    description: The packets that the nodes send are delayed by this many milliseconds, and none is dropped.
                    type: integer
                    minimum: 1
                    maximum: 10000
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  flapSeconds:
                    description: The fault is on for this many seconds, then off for as many, and so on.
                    type: integer
                    minimum: 2
                    maximum: 1800
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  duration:
                    description: How long the drill lasts, such as "10m". At most an hour.
                    type: string
                    maxLength: 32
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  dryRun:
                    description: Only check whether the drill could run.
                    type: boolean
                    default: false
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  stop:
                    description: Reconnects the zone and keeps the report.
                    type: boolean
                    default: false
                    x-kubernetes-validations: [{rule: self || !oldSelf, message: a drill that was stopped cannot go on}]
                  abortAfterFailingSeconds:
                    description: The drill ends when calls have failed for this many seconds in a row.
                    type: integer
                    default: 15
                    minimum: 1
                    maximum: 3600
                  services:
                    description: The Services to call, as NAMESPACE/NAME. By default, the first 20 with a ready endpoint in the zone.
                    type: array
                    default: []
                    maxItems: 20
                    items: {type: string, maxLength: 127}
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
              status:
                type: object
                properties:
                  phase: &phase {type: string, enum: [Pending, Refused, Checked, Running, Ending, Completed, Stopped, Aborted]}
                  message: {type: string}
                  startedAt: {type: string, format: date-time}
                  endedAtSecond: &count {type: integer, minimum: 0, maximum: 4294967295}
                  outcome: *phase
                  observer: {type: string, description: The node in another zone that connects to each target ten times a second.}
                  targets:
                    type: array
                    items:
                      type: object
                      required: [service, address]
                      properties:
                        service: {type: string}
                        address: {type: string}
                  observedSeconds: *count
                  failures:
                    description: The seconds in which calls failed, the number of failed calls, and the indexes of their targets.
                    type: array
                    items:
                      type: object
                      properties:
                        second: *count
                        failed: *count
                        targets: {type: array, items: {type: integer, minimum: 0, maximum: 255}}

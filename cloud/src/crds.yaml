# The leader creates these kinds. `objects.rs` has their types.
- metadata: {name: providers.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: Provider, listKind: ProviderList, plural: providers, singular: provider}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
          - {name: Machines, type: integer, jsonPath: .status.machines}
          - {name: Fencing, type: string, jsonPath: '.status.conditions[?(@.type=="Fencing")].reason'}
          - &message {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
          - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema:
          openAPIV3Schema:
            description: A plugin that lists, powers off, adds and removes machines, or creates load balancers.
            type: object
            required: [spec]
            properties:
              metadata:
                type: object
                properties:
                  name: {type: string, maxLength: 63}
              spec:
                type: object
                x-kubernetes-validations:
                  - rule: "(has(self.executable) ? 1 : 0) + (has(self.grpc) ? 1 : 0) + (has(self.fenceAgent) ? 1 : 0) == 1"
                    message: needs exactly one of executable, grpc and fenceAgent
                  - rule: "!has(self.fenceAgent) || has(self.fencing)"
                    message: a fence agent is only used with fencing
                properties:
                  executable:
                    description: The name of a file in the --provider-dir directory of each master.
                    type: string
                    maxLength: 255
                    pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                  grpc:
                    description: >-
                      unix:NAME for a socket in --provider-dir, http://127.0.0.1:PORT, or https://HOST:PORT. For HTTPS, the Secret
                      has ca.crt, and may have tls.crt and tls.key.
                    type: string
                    maxLength: 300
                    pattern: ^(unix:[A-Za-z0-9][A-Za-z0-9._-]*|http://127\.0\.0\.1:[0-9]+|https://[^/@ ]+)$
                  fenceAgent:
                    description: An agent of the package fence-agents. It gets the settings, the Secret and the node's options.
                    type: object
                    required: [name, nodes]
                    properties:
                      name: {type: string, maxLength: 63, pattern: "^fence_[a-z0-9_]+$"}
                      nodes:
                        description: The options for each node that the agent can power off, such as its plug.
                        type: object
                        maxProperties: 10000
                        additionalProperties: {type: object, maxProperties: 100, additionalProperties: {type: string}}
                  settings:
                    description: Passed to the plugin. Credentials belong in the Secret.
                    type: object
                    maxProperties: 100
                    additionalProperties: {type: string}
                  secretName:
                    description: A Secret in kube-system, whose content is passed to the plugin.
                    type: string
                    maxLength: 253
                    pattern: ^[a-z0-9][a-z0-9.-]*$
                  timeoutSeconds: {description: How long a call may take., type: integer, default: 30, minimum: 1, maximum: 600}
                  pollSeconds:
                    description: How often the machines are listed. They are also listed when a node appears or stops responding.
                    type: integer
                    default: 30
                    minimum: 1
                    maximum: 3600
                  fencing:
                    description: If present, an unreachable node with pods that must not run twice is powered off.
                    type: object
                    properties:
                      afterSeconds:
                        description: How long the node's condition Ready must be Unknown first. Clouds pause machines for up to 30 s.
                        type: integer
                        default: 35
                        minimum: 0
                        maximum: 86400
                      powerOn:
                        description: Whether a fenced machine is started again once its pods have been deleted.
                        type: boolean
                        default: false
                      maxPercent:
                        description: The percentage of nodes that fencing may power off. One node is always allowed.
                        type: integer
                        default: 40
                        minimum: 0
                        maximum: 50
                      nodeSelector:
                        description: Only nodes with these labels are powered off.
                        type: object
                        maxProperties: 100
                        additionalProperties: {type: string}
              status:
                type: object
                properties:
                  operations: {type: array, items: {type: string}, description: The operations that the plugin supports.}
                  machines: &count {type: integer, minimum: 0, maximum: 4294967295}
                  conditions: &conditions
                    type: array
                    items:
                      type: object
                      required: [type, status, reason, message, lastTransitionTime]
                      properties:
                        type: {type: string}
                        status: {type: string}
                        reason: {type: string}
                        message: {type: string}
                        lastTransitionTime: {type: string, format: date-time}

- metadata: {name: machinegroups.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: MachineGroup, listKind: MachineGroupList, plural: machinegroups, singular: machinegroup}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Provider, type: string, jsonPath: .spec.provider}
          - {name: Min, type: integer, jsonPath: .spec.min}
          - {name: Max, type: integer, jsonPath: .spec.max}
          - {name: Size, type: integer, jsonPath: .status.size}
          - {name: Running, type: integer, jsonPath: .status.running}
          - *message
          - *age
        schema:
          openAPIV3Schema:
            description: Machines of one size that are added for pending pods, and removed when they are idle. Deleting it removes them.
            type: object
            required: [spec]
            properties:
              metadata:
                type: object
                properties:
                  name: {type: string, maxLength: 50, pattern: "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"}
              spec:
                type: object
                required: [provider, zones, max, capacity]
                x-kubernetes-validations: [{rule: self.min <= self.max, message: min must not be above max}]
                properties:
                  provider:
                    type: string
                    minLength: 1
                    maxLength: 63
                    x-kubernetes-validations: [{rule: self == oldSelf, message: cannot be changed}]
                  zones:
                    description: New machines are spread evenly over these zones.
                    type: array
                    minItems: 1
                    maxItems: 16
                    x-kubernetes-list-type: set
                    items: {type: string, maxLength: 63, pattern: "^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$"}
                  min: {type: integer, default: 0, minimum: 0, maximum: 2000}
                  max: {type: integer, minimum: 0, maximum: 2000}
                  capacity:
                    description: A machine's resources, such as cpu, memory, ephemeral-storage, pods (110 by default) and devices.
                    type: object
                    maxProperties: 32
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                      maxLength: 32
                      pattern: ^[0-9]+(\.[0-9]+)?(m|[KMGTPE]i|[kMGTPE])?$
                    x-kubernetes-validations:
                      - {rule: "'cpu' in self && 'memory' in self", message: needs cpu and memory}
                      - {rule: self == oldSelf, message: cannot be changed; create another group}
                  labels:
                    description: Applied to each new node.
                    type: object
                    maxProperties: 100
                    additionalProperties: {type: string}
                  taints:
                    description: Applied to each new node.
                    type: array
                    maxItems: 100
                    items:
                      type: object
                      required: [key, effect]
                      properties:
                        key: {type: string}
                        value: {type: string}
                        effect: {type: string, enum: [NoSchedule, PreferNoSchedule, NoExecute]}
                  settings:
                    description: Passed to the plugin for the machines of this group, such as their type.
                    type: object
                    maxProperties: 100
                    additionalProperties: {type: string}
                  idleSeconds:
                    description: How long a machine must be idle before it is removed.
                    type: integer
                    default: 600
                    minimum: 0
                    maximum: 31536000
                  idlePercent:
                    description: A machine is idle while its pods request less than this share of its CPU and of its memory.
                    type: integer
                    default: 50
                    minimum: 0
                    maximum: 100
                  joinTimeoutSeconds:
                    description: A new machine whose node is not ready after this time is removed.
                    type: integer
                    default: 600
                    minimum: 10
                    maximum: 86400
              status:
                type: object
                properties:
                  size: *count
                  running: *count
                  machines:
                    type: array
                    items:
                      type: object
                      required: [name, zone, phase, since]
                      properties:
                        name: {type: string}
                        zone: {type: string}
                        phase: {type: string, enum: [Requested, Joining, Running, Unreachable, Missing, Draining, Removing]}
                        since: {type: string, format: date-time}
                  allocatable:
                    description: The allocatable resources of an existing node of this group.
                    type: object
                    additionalProperties: {type: string}
                  conditions: *conditions

# The leader creates these kinds. `objects.rs` has their types.
- metadata: {name: memberclusters.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: MemberCluster, listKind: MemberClusterList, plural: memberclusters, singular: membercluster}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: State, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
          - {name: Server, type: string, jsonPath: .spec.server}
          - &message {name: Message, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
          - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        schema:
          openAPIV3Schema:
            description: A cluster in which Placements run objects. Deleting it leaves its copies as they are.
            type: object
            required: [spec]
            properties:
              metadata:
                type: object
                properties:
                  name: {type: string, maxLength: 63, pattern: "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"}
              spec:
                type: object
                required: [server, secretName]
                properties:
                  server: {description: The URL of its API., type: string, maxLength: 2048, pattern: "^https://[^@ ]+$"}
                  tlsServerName: {description: The name in its certificate if different., type: string, maxLength: 253}
                  secretName:
                    description: A Secret in kube-system with ca.crt, and with token or else tls.crt and tls.key.
                    type: string
                    maxLength: 253
                    pattern: ^[a-z0-9][a-z0-9.-]*$
                  lostAfterSeconds:
                    description: If its API does not respond for this long, its replicas run in the other members.
                    type: integer
                    default: 15
                    minimum: 1
                    maximum: 31536000
                  backAfterSeconds:
                    description: How long a lost member must respond before it gets its replicas back.
                    type: integer
                    default: 10
                    minimum: 0
                    maximum: 86400
              status:
                type: object
                properties:
                  observedGeneration: &generation {description: The generation that the conditions are about., type: integer}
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
                  kinds:
                    description: The kinds of which it may have copies.
                    type: array
                    items:
                      type: object
                      required: [apiVersion, kind, plural]
                      properties:
                        apiVersion: {type: string}
                        kind: {type: string}
                        plural: {type: string}

- metadata: {name: placements.trireme.io}
  spec:
    group: trireme.io
    scope: Cluster
    names: {kind: Placement, listKind: PlacementList, plural: placements, singular: placement}
    versions:
      - name: v1alpha1
        served: true
        storage: true
        subresources: {status: {}}
        additionalPrinterColumns:
          - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
          - {name: Objects, type: integer, jsonPath: .status.objects}
          - {name: Replicas, type: string, jsonPath: .spec.replicas}
          - *message
          - *age
        schema:
          openAPIV3Schema:
            description: Says which objects of this cluster run in which member clusters, instead of here.
            type: object
            required: [spec]
            properties:
              spec:
                type: object
                required: [objects]
                x-kubernetes-validations:
                  - {rule: "!has(self.weights) || self.replicas == 'ByWeight'", message: "weights need replicas: ByWeight"}
                properties:
                  objects:
                    description: An object is placed if any entry selects it, and no controller owns it.
                    type: array
                    minItems: 1
                    maxItems: 200
                    items:
                      type: object
                      required: [apiVersion, kind]
                      x-kubernetes-validations:
                        - rule: "self.apiVersion != 'v1' || self.kind != 'Pod'"
                          message: a pod would also run in this cluster; place its Deployment or Job
                      properties:
                        apiVersion: {type: string, maxLength: 320, pattern: "^([a-z0-9.-]+/)?[a-z0-9-]+$"}
                        kind: {type: string, minLength: 1, maxLength: 63}
                        namespace: {description: Required for a namespaced kind., type: string, pattern: "^[a-z0-9-]{1,63}$"}
                        name: {type: string, minLength: 1, maxLength: 253}
                        selector: &selector
                          type: object
                          properties:
                            matchLabels: {type: object, maxProperties: 100, additionalProperties: {type: string}}
                            matchExpressions:
                              type: array
                              maxItems: 100
                              items:
                                type: object
                                required: [key, operator]
                                properties:
                                  key: {type: string}
                                  operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                                  values: {type: array, items: {type: string}}
                  clusters: &clusters
                    description: The members with one of these names and with these labels. All by default.
                    type: object
                    properties:
                      names: {type: array, maxItems: 1000, items: {type: string}}
                      selector: *selector
                  replicas:
                    description: Whether each member gets all of spec.replicas, or a share. Objects without that field are copied.
                    type: string
                    default: Copied
                    enum: [Copied, ByWeight, ByFreeRoom]
                  weights:
                    description: Weights by member name, 1 by default. A member with 0 gets replicas only as a last resort.
                    type: object
                    maxProperties: 1000
                    additionalProperties: {type: integer, minimum: 0, maximum: 1000000}
                  keepCopies:
                    description: Marks the copies so that they are never deleted, even if their objects or this Placement are.
                    type: boolean
                  overrides:
                    description: Changes to the copies in some members, in this order.
                    type: array
                    maxItems: 200
                    items:
                      type: object
                      required: [kind, patch]
                      properties:
                        clusters: *clusters
                        kind: {type: string, minLength: 1, maxLength: 63}
                        name: {type: string, minLength: 1, maxLength: 253}
                        patch:
                          description: A JSON patch.
                          type: array
                          maxItems: 100
                          items:
                            type: object
                            required: [op, path]
                            properties:
                              op: {type: string, enum: [add, remove, replace]}
                              path: {type: string, maxLength: 1000, pattern: ^/}
                              value: {x-kubernetes-preserve-unknown-fields: true}
              status:
                type: object
                properties:
                  observedGeneration: *generation
                  objects: &count {type: integer, minimum: 0, maximum: 4294967295}
                  clusters:
                    description: For each member, how many objects it should have, and how many of its copies are up to date.
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        objects: *count
                        current: *count
                  conditions: *conditions

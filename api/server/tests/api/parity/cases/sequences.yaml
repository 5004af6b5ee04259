# Templates for sequences.rs. A field is left out at random unless its name ends with "!". A list gets some of its items in any
# order. `one` chooses one of its values.
setup:
- create:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: boats.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Boat, plural: boats}
      versions:
      - name: v1
        served: true
        storage: true
        subresources: &subresources {status: {}, scale: {specReplicasPath: .spec.rowers, statusReplicasPath: .status.rowers}}
        schema: &schema
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  rowers: {type: integer, default: 1}
                  note: {type: string, nullable: true}
                  flags: {type: array, items: {type: string}, x-kubernetes-list-type: set}
                  route: {type: array, items: {type: string}}
                  hull: {type: object, x-kubernetes-map-type: atomic, properties: {length: {type: number}, width: {type: number}}}
                  decks: {type: object, additionalProperties: {type: object, properties: {seats: {type: integer}, roof: {type: boolean}}}}
                  cargo: {type: object, x-kubernetes-preserve-unknown-fields: true}
                  oars:
                    type: array
                    x-kubernetes-list-type: map
                    x-kubernetes-list-map-keys: [side, row]
                    items:
                      type: object
                      required: [row]
                      properties: {row: {type: integer}, side: {type: string, default: left}, wood: {type: string}}
              status: {type: object, properties: {rowers: {type: integer}, place: {type: string}}}
      - {name: v2, served: true, storage: false, subresources: *subresources, schema: *schema}

kinds:
- kind: ConfigMap
  versions: [v1]
  main:
    metadata: &metadata
      labels: {a: &text {one: [p, p, q]}, b: *text}
      annotations: {one: [null, {c: *text, d: *text}, {c: *text}]}
      finalizers: {one: [[], [e.com/a, e.com/b, e.com/c, e.com/d, e.com/e], [e.com/a, e.com/b, e.com/c]]}
      ownerReferences:
      - {apiVersion!: v1, kind!: Pod, name!: *text, uid!: u1, controller: true}
      - {apiVersion!: v1, kind!: Pod, name!: p, uid!: u2}
    data: {a: *text, b: *text, c: {one: [p, "", null]}}
    binaryData: {z: {one: [YQ==, Yg==]}}

- kind: Deployment
  versions: [apps/v1]
  main:
    metadata: *metadata
    spec!:
      replicas: &count {one: [0, 1, 2, 2]}
      paused: {one: [true, false]}
      strategy: {rollingUpdate: {maxSurge: {one: [1, 50%]}}}
      selector!: {matchLabels!: {app!: web}}
      template!:
        metadata!: {labels!: {app!: web, tier: *text}}
        spec!:
          nodeSelector: {disk: ssd, zone: p}
          securityContext: {one: [null, {runAsUser: *count, seLinuxOptions: {role: *text}}]}
          volumes: [{name!: tmp, emptyDir!: {medium: Memory}}, {name!: keys, secret!: {secretName!: *text}}]
          containers!:
          - name!: web
            image!: *text
            args: [a, b]
            env: [{name!: A, value: *text}, {name!: B, value: *text}, {name!: C}, {name!: {one: [D, D, D, D, D, A]}}]
            ports: [{containerPort!: 80, protocol: TCP, name: http}, {containerPort!: 80, protocol!: UDP}, {containerPort!: 443}]
          - {name!: proxy, image!: p, resources: {limits: {cpu: {one: [1, 500m, "0.5"]}, memory: 1Gi}}}
          - {name!: logs, image!: *text}
    status: {replicas: 9}
  status:
    metadata: {labels: {a: *text}, annotations: {c: *text}}
    spec: {replicas: 7}
    status!: {replicas: *count, conditions: [{type!: Available, status!: "True", reason: *text}, {type!: Progressing, status!: "False"}]}
  scale: &scale {apiVersion!: autoscaling/v1, kind!: Scale, spec!: {one: [{replicas!: *count}, {replicas: 3}]}}

- kind: Service
  versions: [v1]
  main:
    metadata: *metadata
    spec!:
      selector: {app: web, tier: *text}
      sessionAffinity: {one: [None, ClientIP]}
      ports!:
      - {name!: http, port!: 80, protocol: TCP, targetPort: {one: [8080, web]}}
      - {name!: dns, port!: 53, protocol!: UDP, appProtocol: *text}
      - {name!: dns-tcp, port!: 53}
      - {name!: *text, port!: 443}
  status:
    status!:
      conditions:
      - {type!: Ready, status!: "True", reason!: *text, message: *text, lastTransitionTime!: "2020-01-01T00:00:00Z"}
      - {type!: Public, status!: "False", reason!: *text, lastTransitionTime!: "2020-01-01T00:00:00Z"}

- kind: Boat
  custom: true
  versions: [example.com/v1, example.com/v1, example.com/v2]
  main:
    metadata: *metadata
    spec!:
      rowers: *count
      note: {one: [p, null]}
      flags: [red, green, "<black&white>"]
      route: [athens, delos]
      hull: {length: 36.5, width: 5}
      decks: {upper: {seats: *count, roof: true}, lower: {seats: 1}}
      cargo: {wine: {one: [1, null, [1, 2], {red: *count, white: {dry: true}}, {red: 1}]}, oil: *text}
      oars: [{row!: 1, side: left, wood: *text}, {row!: 1, side!: right}, {row!: 2, wood: *text}, {row!: 10}]
  status: {status!: {rowers: *count, place: *text}}
  scale: *scale

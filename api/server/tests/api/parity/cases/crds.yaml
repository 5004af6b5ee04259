# CustomResourceDefinitions. `try` puts "try-" before the name, so the plural of the first one has it, too.
- use: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ants.a.example},
    spec: {group: a.example, scope: Namespaced, names: {plural: try-ants, kind: Ant},
      versions: &one [&v1 {name: v1, served: true, storage: true, schema: &any {openAPIV3Schema: {type: object}}}]}}
- try: {status: {storedVersions: [v0], acceptedNames: {plural: x, kind: X}}}
- try: {spec: {group: null, scope: null, names: null}}
- try: {spec: {group: example, scope: Global, preserveUnknownFields: true}}
- try: {spec: {group: A_B, names: {plural: A, singular: b.c, kind: 1x, listKind: 1x, shortNames: [ok, "-"], categories: [""]}}}
- try: {metadata: {name: try-ants.a.k8s.io}, spec: {group: a.k8s.io}}
- try: {metadata: {name: try-ants.kubernetes.io, annotations: {api-approved.kubernetes.io: sure}}, spec: {group: kubernetes.io}}
- try: {metadata: {name: try-ants.x-k8s.io}, spec: {group: x-k8s.io}}
- try: {spec: {versions: null}}
  wording: Kubernetes prints a Go struct
- try: {spec: {versions: [*v1, *v1]}}
  wording: Kubernetes prints a Go struct
- try: {spec: {versions: [{name: X, storage: true}, {name: v2, deprecationWarning: old, schema: {openAPIV3Schema: {}}},
    {name: v3, deprecated: true, deprecationWarning: "", schema: *any}, {name: v4, deprecated: true, deprecationWarning: "a\nb"}]}}
- try: {spec: {conversion: {strategy: Magic, webhook: {clientConfig: {}, conversionReviewVersions: [v1]}}}}
- try: {spec: {conversion: {strategy: Webhook}}}
- try: {spec: {conversion: {strategy: Webhook, webhook: {clientConfig: {url: "http://a"}, conversionReviewVersions: [v2, v2, V]}}}}
- try: {spec: {conversion: {strategy: Webhook,
    webhook: {clientConfig: {service: {name: a, namespace: b}, caBundle: Cg==}, conversionReviewVersions: [v1]}}}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: *any, subresources: {scale: {}},
    additionalPrinterColumns: [{}, {name: A, type: text, format: name, jsonPath: spec}]}]}}
- try: {spec: {versions: [*v1, {name: v2, schema: *any, additionalPrinterColumns: [{name: A}],
    subresources: {scale: {specReplicasPath: spec.a, statusReplicasPath: .spec.a, labelSelectorPath: .a}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, properties: {m: {type: object, additionalProperties: {type: string}},
      metadata: {type: object, properties: {name: {type: string}}}}}},
    selectableFields: [{}, {jsonPath: m.a}, {jsonPath: .x}, {jsonPath: .m}, {jsonPath: ".m['a']"}, {jsonPath: .m.},
      {jsonPath: .metadata.name}, {jsonPath: .m.a}, {jsonPath: .m.a}, {jsonPath: .m.b}, {jsonPath: .m.c}, {jsonPath: .m.d},
      {jsonPath: .m.e}, {jsonPath: .m.f}, {jsonPath: .m.g}]}]}}

# Structural schemas
- try: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {
    type: array, nullable: true, additionalProperties: true}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {
    type: object, minProperties: 1}}}]}}
  wording: Kubernetes prints a Go struct
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {
    type: object, $schema: x}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {
    x-kubernetes-preserve-unknown-fields: true}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {
    type: object, properties: {a: {type: string}, l: {type: string}},
    anyOf: [{properties: {b: {}, l: {items: {}}, metadata: {}}}], not: {additionalProperties: false, pattern: "("},
    allOf: [{type: object, title: t, description: d, default: {}, nullable: true, additionalProperties: {}}],
    oneOf: [{x-kubernetes-int-or-string: true, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: "true"}]}]}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {id: a, $ref: b, additionalItems: true, patternProperties: {a: {}}, definitions: {a: {}}, dependencies: {a: [b]}},
    b: {type: "null", uniqueItems: true, items: [{}], x-kubernetes-preserve-unknown-fields: false}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {}, b: {type: array}, c: {type: array, items: {}}, d: {type: object, additionalProperties: {}}, e: {type: text},
    f: {type: object, properties: {a: {type: string}}, additionalProperties: false}, g: {type: string, pattern: "a**"},
    kind: {type: integer}, apiVersion: {type: string, default: a/b}, metadata: {type: object, description: d}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {x-kubernetes-embedded-resource: true, additionalProperties: true},
    b: {x-kubernetes-embedded-resource: true, x-kubernetes-int-or-string: true, x-kubernetes-preserve-unknown-fields: true},
    c: {x-kubernetes-embedded-resource: true, type: string, properties: {kind: {type: integer}, metadata: {type: string}}},
    metadata: {type: object, properties: {name: {type: string, default: a}, labels: {type: object}}}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]},
    b: {x-kubernetes-int-or-string: true, allOf: [{anyOf: [{type: integer}, {type: string}]}, {pattern: a}]},
    c: {type: object, oneOf: [{properties: {undeclared: {minimum: 1.0}}}], default: {}, example: [], format: odd}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: string, x-kubernetes-map-type: deep, x-kubernetes-list-type: bag, x-kubernetes-list-map-keys: [a]},
    b: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-map-type: atomic, x-kubernetes-list-type: map},
    c: {type: array, x-kubernetes-list-type: set, items: {type: object, nullable: true}},
    d: {type: array, x-kubernetes-list-type: set, items: {type: array, x-kubernetes-list-type: set, items: {type: string}}},
    e: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {type: string}},
    f: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a, a, b, c],
      items: {type: object, required: [a], properties: {a: {type: object}, b: {type: string, nullable: true}}}}}}}}]}}

# Defaults
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: string, default: 1}, b: {type: integer, minimum: 2, default: 1}, c: {type: string, enum: [x], default: z},
    d: {type: object, required: [r], properties: {s: {type: string, minLength: 2}}, default: {s: a, u: 1}},
    e: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true, default: {kind: "1"}},
    f: {type: integer, default: 1, x-kubernetes-validations: [{rule: self > 1}]},
    g: {type: object, x-kubernetes-embedded-resource: true,
      properties: {metadata: {type: object, properties: {name: {type: string, default: a/b}}}}}}}}}]}}

# Rules
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: object, x-kubernetes-validations: [{rule: " "}, {rule: a, message: " "}, {rule: b, message: "a\nb"}, {rule: "a\nb"},
      {rule: c, messageExpression: " ", reason: Because, fieldPath: .x}, {rule: d, fieldPath: "\n"}]}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: string, x-kubernetes-validations: [{rule: self}, {rule: self.x}, {rule: "1 +"}, {rule: "self.matches('(')"},
      {rule: "true", messageExpression: "1"}, {rule: "false", messageExpression: x}]}}}}}]}}
  wording: Kubernetes prints a Go struct
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: array, maxItems: 2, items: {type: integer, x-kubernetes-validations: [{rule: self == oldSelf}]}},
    b: {type: integer, x-kubernetes-validations: [{rule: self > 0, optionalOldSelf: true}]},
    c: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: "true"}]}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: array, items: {type: string}, x-kubernetes-validations: [{rule: "self.all(x, x.contains('a'))"}]}}}}}]}}
- try: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {
    a: {type: array, maxItems: 40, items: &costly {type: string, x-kubernetes-validations: [{rule: "self.contains('a')"}]}},
    b: {type: object, maxProperties: 400, additionalProperties: *costly},
    c: {type: array, items: {type: string, maxLength: 100, x-kubernetes-validations: [{rule: "self.contains('a')"}]}}}}}}]}}

# Names, updates and deletion
- create: &bees {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: bees.a.example},
    spec: {group: a.example, scope: Cluster, names: {plural: bees, kind: Bee, shortNames: [b, bb], categories: [all]}, versions: *one}}
- get: {}
- table: {}
- request: GET /apis/a.example/v1
- patch: {spec: {group: b.example, scope: Namespaced, names: {plural: bs, kind: B}}}
- put: {metadata: {resourceVersion: null}}
- patch: {spec: {versions: [&v2 {name: v2, served: true, storage: true, schema: *any}]}}
- patch: {spec: {conversion: {strategy: Webhook,
    webhook: {clientConfig: {url: "https://a", caBundle: Cg==}, conversionReviewVersions: [v1]}}}}
- patch: {spec: {versions: [*v2, {name: v1, schema: *any}]}}
- {patch: {status: {acceptedNames: {plural: A}}}, part: status}
- {patch: {spec: {scope: Namespaced}, status: {storedVersions: [v2]}}, part: status}
- {json: [{op: add, path: /status/conditions/-, value: {message: patched}}], part: status}
- patch: {spec: {versions: [*v2]}}
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: wasps.a.example},
    spec: {group: a.example, scope: Cluster, names: {plural: wasps, kind: Wasp, shortNames: [b, bb, w]}, versions: *one}}
- get: {}
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: bee.a.example},
    spec: {group: a.example, scope: Cluster, names: {plural: bee, kind: Bee}, versions: *one}}
- get: {}
- use: *bees
- delete: {}

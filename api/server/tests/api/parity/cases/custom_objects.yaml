# Pruning, nulls, defaults and embedded resources
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: shapes.b.example},
    spec: {group: b.example, scope: Namespaced, names: {plural: shapes, kind: Shape}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, properties: {
      text: {type: string}, maybe: {type: string, nullable: true, default: m},
      spec: {type: object, default: {}, properties: {size: {type: integer, default: 1}, none: {type: object}}},
      list: {type: array, items: {type: object, default: {}, properties: {a: {type: string, default: d}}}},
      map: {type: object, additionalProperties: {type: string, default: e}}, loose: {type: object, additionalProperties: true},
      open: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {closed: {type: object}}},
      inner: {type: object, x-kubernetes-embedded-resource: true, properties: {spec: {type: object}}}}}}}]}}
- create: {apiVersion: b.example/v1, kind: Shape, metadata: {name: a}}
- try: {text: a, spec: {size: 2.0}, open: {a: {b: [1.0, 1.5]}}}
- {try: {metadata: {x: 1}, x: 1, spec: {none: {x: 1}}, list: [null, {x: 1}], open: {closed: {x: 1}}, loose: {a: 1, b: {x: 1}}}}
- try: {metadata: {x: 1}, a: 1, list: [{x: 1}], inner: {apiVersion: v1, kind: A, metadata: {x: 1}, z: 1}}
  query: fieldValidation=Strict
- try: {inner: {apiVersion: v1, kind: A, metadata: {x: 1, labels: {}, name: A_b}, spec: {x: 1}}}
- try: {inner: {metadata: {name: a/b, namespace: A, labels: {"-": a}}}}
- try: {inner: {apiVersion: a/b/c, kind: ""}}
- try: {inner: {kind: 1}}
- try: {inner: {metadata: {labels: 1}}}
- try: {metadata: {labels: 1}}
- try: {metadata: {name: A}}
- try: {metadata: {finalizers: [plain]}}
- try: {metadata: null}
- try: {kind: Other}
- try: {kind: null}
  wording: Kubernetes repeats the body
- try: {apiVersion: b.example/v2}
- create: {apiVersion: b.example/v1, kind: Shape, metadata: {name: b}, text: null, maybe: null, spec: null, map: {a: null}, open: {a: null}}
- patch: {metadata: {labels: {a: b}}}
- patch: {text: b}
- strategic: {text: c}
- put: {metadata: {resourceVersion: null}}
- {get: {}, part: status}
- table: {}
- list: {}
- apply: {unknown: 1}
- apply: {inner: {metadata: {unknown: 1}}}
- apply: {open: {b: {c: 1}}, map: {b: c}, loose: {a: 1}}
- delete: {}
- get: {}
- delete-all: {}

# Values
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: values.b.example},
    spec: {group: b.example, scope: Namespaced, names: {plural: values, kind: Value}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, properties: {
      metadata: {type: object, properties: {name: {type: string, maxLength: 8}}},
      s: {type: array, items: {type: string, minLength: 2, maxLength: 3, pattern: '^\w+$'}},
      i: {type: array, items: {type: integer, format: int32, minimum: 0, maximum: 10, exclusiveMaximum: true, multipleOf: 2}},
      f: {type: array, items: {type: number, minimum: 0.5, exclusiveMinimum: true, maximum: 2.5, multipleOf: 0.1}},
      e: {type: array, items: {x-kubernetes-int-or-string: true, nullable: true, enum: [a, 1]}}, plain: {type: integer},
      l: {type: array, minItems: 1, maxItems: 2, items: {type: boolean}}, none: {type: object, additionalProperties: false},
      m: {type: object, minProperties: 1, maxProperties: 1, required: [r], additionalProperties: {type: integer}},
      any: {type: string, anyOf: [{format: ipv4}, {format: ipv6}]}, all: {type: integer, allOf: [{minimum: 5}, {multipleOf: 2}]},
      one: {type: object, properties: {a: {type: string}, b: {type: string}}, oneOf: [{required: [a]}, {required: [b]}]},
      but: {type: string, not: {enum: [x]}}, port: {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]},
      set: {type: array, x-kubernetes-list-type: set, items: {type: string}},
      keyed: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [b, a],
        items: {type: object, required: [a], properties: {a: {type: string}, b: {type: integer, default: 1}}}},
      bsonobjectid: {type: array, items: {type: string, format: bsonobjectid}},
      byte: {type: array, items: {type: string, format: byte}},
      cidr: {type: array, items: {type: string, format: cidr}},
      creditcard: {type: array, items: {type: string, format: creditcard}},
      date: {type: array, items: {type: string, format: date}},
      date-time: {type: array, items: {type: string, format: date-time}},
      duration: {type: array, items: {type: string, format: duration}},
      email: {type: array, items: {type: string, format: email}},
      hexcolor: {type: array, items: {type: string, format: hexcolor}},
      hostname: {type: array, items: {type: string, format: hostname}},
      ipv4: {type: array, items: {type: string, format: ipv4}},
      ipv6: {type: array, items: {type: string, format: ipv6}},
      isbn: {type: array, items: {type: string, format: isbn}},
      k8s-long-name: {type: array, items: {type: string, format: k8s-long-name}},
      k8s-short-name: {type: array, items: {type: string, format: k8s-short-name}},
      mac: {type: array, items: {type: string, format: mac}},
      rgbcolor: {type: array, items: {type: string, format: rgbcolor}},
      ssn: {type: array, items: {type: string, format: ssn}},
      uri: {type: array, items: {type: string, format: uri}},
      uuid4: {type: array, items: {type: string, format: uuid4}},
      odd: {type: array, items: {type: string, format: odd}}}}}}]}}
- create: {apiVersion: b.example/v1, kind: Value, metadata: {name: a}}
- try: {s: [ab], i: [0, 8], f: [0.7, 2.5], e: [a, 1], m: {r: 1}, any: "::1", all: 6, one: {a: a}, but: z, port: 1, keyed: [{a: a}]}
- try: {metadata: {name: much-too-long}, s: [a, abcd, äöü, 1, null, {}, []]}
- try: {i: [-2, 10, 3, a, true, 4294967296], plain: 1.5}
- try: {i: [2.5], f: [0.5, 2.6, 0.75, a]}
- try: {f: [2]}
  differs: Kubernetes cuts the fraction off a limit when the value is an integer, and then finds the factor 0
- try: {e: [b, 2, null, true], l: [], m: {}, none: {a: 1}}
- try: {l: [true, false, 1], m: {a.b: x, r: 1}}
- try: {any: x, all: 3, one: {}, but: x, port: true}
- try: {all: 4, one: {a: a, b: b}}
- try: {set: [a, b, a, a], keyed: [{a: a}, {a: a, b: 2}, {a: a, b: 1}]}
- try: {keyed: [1]}
- try:
    bsonobjectid: ["507f1f77bcf86cd799439011", "507f"]
    byte: ["YQ==", "YQ"]
    cidr: ["10.0.0.01/8", "::/0", "1.2.3.4/33", "1.2.3.4"]
    creditcard: ["4111-1111-1111-1111", "4111111111111112", "1"]
    date: ["2020-02-29", "2021-02-29"]
    date-time: ["2020-01-01T00:00:00Z", "2020-01-01"]
    duration: ["1h", "3d", "x"]
    email: ["a@b", "A<a@b.c>", "a", "a..b@c"]
    hexcolor: ["#fff", "00ff00", "#ff"]
    hostname: ["a", "a-b", "ab-c", "a.example.com", "a.b", "a-.com", "1.2.3.4"]
    ipv4: ["1.2.3.04", "::1.2.3.4", "1.2.3", "::1"]
    ipv6: ["::1", "1.2.3.4"]
    isbn: ["0321751043", "978-0321751041", "0321751044"]
    k8s-long-name: ["a.b", "A"]
    k8s-short-name: ["a", "a.b"]
    mac: ["00:11:22:33:44:55", "0011.2233.4455", "001122334455", "00:11"]
    rgbcolor: ["rgb(0,1,255)", "rgb(0,1,256)"]
    ssn: ["123-45-6789", "123456789"]
    uri: ["https://a/b", "/a", "a"]
    uuid4: ["00000000000040008000000000000000", "00000000000030008000000000000000"]
    odd: ["a"]

# Rules
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: rules.b.example},
    spec: {group: b.example, scope: Namespaced, names: {plural: rules, kind: Rule}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-validations: [{rule: "self.metadata.name != 'bad'"}], properties: {
      fixed: {type: string, maxLength: 9, x-kubernetes-validations: [{rule: self == oldSelf, message: is immutable}]},
      up: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf.orValue(5), optionalOldSelf: true}]},
      port: {x-kubernetes-int-or-string: true, x-kubernetes-validations: [{rule: self > 1}]},
      range: {type: object, properties: {min: {type: integer}, max-1: {type: integer}, m: {type: object, additionalProperties: {type: integer}}},
        x-kubernetes-validations: [{rule: self.min <= self.max__dash__1, messageExpression: "'%d is too high'.format([self.min])"},
            {rule: self.min != 7, reason: FieldValueForbidden, fieldPath: .min, messageExpression: "' '", message: not seven},
            {rule: self.min != 8, reason: FieldValueRequired, fieldPath: ".m['a.b']"}, {rule: self.min != 9, reason: FieldValueDuplicate}]},
      map: {type: object, additionalProperties: {type: integer, x-kubernetes-validations: [{rule: 10 / self > 1}]}},
      keyed: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k],
        properties: {k: {type: string}, v: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}}}}}}}}]}}
- create: {apiVersion: b.example/v1, kind: Rule, metadata: {name: a}, fixed: a, up: 7, keyed: [{k: a, v: 1}, {k: b, v: 5}]}
- try: {metadata: {name: bad}, up: 4, port: a, map: {a: 0, b: 10}}
- try: {range: {min: 7, max-1: 1}, port: 1}
- try: {range: {min: 8}}
- try: {range: {min: 9, max-1: 9}}
- try: {fixed: much too long, up: 1}
- patch: {fixed: b, up: 6, keyed: [{k: b, v: 4}, {k: a, v: 2}, {k: c, v: 0}]}
- patch: {fixed: null, up: 8}

# Status, scale, columns and selectors
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: pools.b.example},
    spec: {group: b.example, scope: Namespaced, names: {plural: pools, kind: Pool}, versions: [{name: v1, served: true, storage: true,
    subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size, labelSelectorPath: .status.pods}},
    selectableFields: [{jsonPath: .spec.color}, {jsonPath: .spec.big}],
    additionalPrinterColumns: [{name: Name, type: string, format: byte, priority: 1, jsonPath: .kind},
      {name: C0, type: integer, jsonPath: '.spec.size'},
      {name: C1, type: string, jsonPath: '.spec'},
      {name: C2, type: boolean, jsonPath: '.spec.big'},
      {name: C3, type: number, jsonPath: '.spec.ratio'},
      {name: C4, type: integer, jsonPath: '.spec.ratio'},
      {name: C5, type: integer, jsonPath: '.spec.color'},
      {name: C6, type: date, jsonPath: '.spec.color'},
      {name: C7, type: date, jsonPath: '.spec.born'},
      {name: C8, type: string, jsonPath: '.spec.gone'},
      {name: C9, type: string, jsonPath: '.metadata.labels.a\.b/c'},
      {name: C10, type: string, jsonPath: '.metadata.labels[''a\.b/c'']'},
      {name: C11, type: string, jsonPath: '.spec.l[?(@.t=="B")].v'},
      {name: C12, type: string, jsonPath: '.spec.l[?(@.t != ''A'')].t'},
      {name: C13, type: string, jsonPath: '.spec.l[?(@.v>1)].t'},
      {name: C14, type: string, jsonPath: '.spec.l[?(@.w)].t'},
      {name: C15, type: string, jsonPath: '.spec.l[*].t'},
      {name: C16, type: string, jsonPath: '.spec.l[-1:].t'},
      {name: C17, type: string, jsonPath: '.spec.l[1,0].t'},
      {name: C18, type: string, jsonPath: '.spec.l[5]'},
      {name: C19, type: string, jsonPath: '..w'},
      {name: C20, type: string, jsonPath: '.spec.l[0].nil'},
      {name: C21, type: string, jsonPath: '.metadata.labels.*'},
      {name: C22, type: string, jsonPath: '.spec.l['}],
    schema: {openAPIV3Schema: {type: object, properties: {
      spec: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {color: {type: string}, big: {type: boolean}}},
      status: {type: object, default: {phase: new},
        x-kubernetes-preserve-unknown-fields: true, properties: {phase: {type: string, minLength: 2}}}}}}}]}}
- create: {apiVersion: b.example/v1, kind: Pool, metadata: {name: empty}}
- {get: {}, part: scale}
- {patch: {spec: {replicas: 1}}, part: scale}
- create: {apiVersion: b.example/v1, kind: Pool, metadata: {name: a, labels: {a.b/c: d}}, status: {phase: x},
    spec: {size: 2, color: red, big: true, ratio: 1.5, born: "2001-01-01T00:00:00Z", l: [{t: A, v: 1, nil: null}, {t: B, v: 2, w: 3}]}}
- table: {}
- {list: {}, query: "fieldSelector=spec.color=red,spec.big=true"}
- {list: {}, query: fieldSelector=spec.color=}
- {list: {}, query: fieldSelector=spec.size=2}
- try: {spec: {size: -1}}
- try: {spec: {size: many}}
- {patch: {status: {phase: x, size: 4294967296, pods: 1}}, part: status}
- {patch: {metadata: {labels: {e: f}}, spec: {size: 9}, status: {phase: up, size: 1, pods: a=b}}, part: status}
- patch: {status: {phase: down}}
- {get: {}, part: scale}
- {put: {spec: {replicas: 0}}, part: scale}
- {patch: {spec: {replicas: -1}}, part: scale}
- get: {}

# Several versions. What is written through the lax v1 is invalid in v2, which shows ratcheting.
- create: {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: gears.c.example},
    spec: {group: c.example, scope: Cluster, names: {plural: gears, kind: Gear}, versions: [
      {name: v1, served: true, storage: true, schema: &lax {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true,
        properties: {first: {type: integer, default: 1}}}}},
      {name: v10beta1, served: true, schema: *lax}, {name: other, served: true, schema: *lax}, {name: v3, schema: *lax},
      {name: v10, served: true, schema: {openAPIV3Schema: {type: object, required: [top], properties: {top: {type: string}}}}},
      {name: v2, served: true, schema: {openAPIV3Schema: {type: object, properties: {
        second: {type: integer, default: 2}, free: {type: string}, short: &short {type: string, maxLength: 1},
        even: &even {type: integer, x-kubernetes-validations: [{rule: self % 2 == 0}]}, evens: {type: array, items: *even},
        shorts: {type: array, items: *short}, pair: {type: object, required: [a], properties: {a: *short, b: *short}},
        set: {type: array, x-kubernetes-list-type: set, items: {type: string}},
        keyed: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k],
          items: {type: object, required: [k], properties: {k: {type: string}, s: *short, e: *even}}}}}}}]}}
- create: {apiVersion: c.example/v2, kind: Gear, metadata: {name: new}}
  cluster: true
- {get: {}, version: c.example/v1}
- create: {apiVersion: c.example/v1, kind: Gear, metadata: {name: a}, only: v1, short: long, even: 1, evens: [1], shorts: [long],
    pair: {b: b}, set: [a, a], keyed: [{k: a, s: long, e: 1}]}
  cluster: true
- request: GET /apis/c.example
- {list: {}, version: c.example/v2}
- {patch: {metadata: {labels: {a: b}}}, version: c.example/v10}
- {patch: {short: longer, shorts: [long, a], pair: {b: c}}, version: c.example/v2}
- {patch: {even: 3, evens: [1, 2], keyed: [{k: a, s: long, e: 3}]}, version: c.example/v2}
- {patch: {free: a, set: [b, b], keyed: [{k: b}, {k: a, s: long, e: 1}]}, version: c.example/v2}
- get: {}

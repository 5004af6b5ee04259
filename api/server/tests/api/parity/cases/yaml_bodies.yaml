# What a YAML body means. The kind keeps any value, so the answer shows it.
- create:
    apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: { name: notes.example.com }
    spec:
      group: example.com
      scope: Namespaced
      names: { plural: notes, kind: Note }
      versions:
        - { name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } } }
- &note
  request: POST /apis/example.com/v1/namespaces/parity/notes?dryRun=All
  type: application/yaml
  body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\n"
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\n---\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\n...\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\n---\nsecond: document\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\n---\n[" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: |\n    secret" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: >\n    a\n    b" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: |+\n    a\n\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: |-\n    a\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: |2\n      a\n    b\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: |\n    a\n    \tb\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [123e456, 1e3, 1.0, 1.10, 12e45, .5, -.5, +.5, 5., 1e-7, 1_0.5, 1__0, _1, .5_5, ._5, 1e, 1e+2, -0.0, 0.1e1]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [0, 00, 010, 08, 0o17, 0O17, 0x1F, 0X1f, -0x1F, +0x1F, 0b11, -0b11, 0b2, 0x, +1, -1, +-1, 1_000, '1', 1:30, 0_8]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [9223372036854775807, -9223372036854775808, 9007199254740993, 1e18, 1e21]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [y, Y, yes, Yes, YES, yEs, n, N, no, nO, on, On, oN, off, OFF, true, True, TRUE, tRue, false]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [~, null, Null, NULL, nUll, '', \"null\", nan, inf, -inf, +inf, infinity, .Nan, =, <<]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [2001-01-01, 2001-12-14T21:59:43.10Z, 2001-12-14 21:59:43, 2001-1-2]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: [!!str 1, !!int '1', !!float 1, !!bool yes, !!null ~, !!binary aGk=, !own 1, ! 1, !!str , !!timestamp 2001-01-01]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: !own {a: !!seq [1]}\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: {1: a, 010: b, 1.50: c, yes: d, off: e, 1e6: f, 0.00001: g, 123456.7: h, .inf: i, 2001-01-01: j, '': k, 1e3: l}\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  base: &b {a: 1, b: 1}\n  v: {a: 0, <<: *b, b: 2}\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  one: &one {a: 1}\n  two: &two {a: 2, b: 2}\n  v: {<<: *one, <<: *two}\n  w: {<<: [*one, *two]}\n  x: {'<<': *one}\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: &a x\n  k0: *a\n  k1: *a\n  k2: *a\n  k3: *a\n  k4: *a\n  k5: *a\n  k6: *a\n  k7: *a\n  k8: *a\n  k9: *a\n  k10: *a\n  k11: *a\n  k12: *a\n  k13: *a\n  k14: *a\n  k15: *a\n  k16: *a\n  k17: *a\n  k18: *a\n  k19: *a\n  k20: *a\n  k21: *a\n  k22: *a\n  k23: *a\n  k24: *a\n  k25: *a\n  k26: *a\n  k27: *a\n  k28: *a\n  k29: *a\n  k30: *a\n  k31: *a\n  k32: *a\n  k33: *a\n  k34: *a\n  k35: *a\n  k36: *a\n  k37: *a\n  k38: *a\n  k39: *a\n  k40: *a\n  k41: *a\n  k42: *a\n  k43: *a\n  k44: *a\n  k45: *a\n  k46: *a\n  k47: *a\n  k48: *a\n  k49: *a\n  k50: *a\n  k51: *a\n  k52: *a\n  k53: *a\n  k54: *a\n  k55: *a\n  k56: *a\n  k57: *a\n  k58: *a\n  k59: *a\n  k60: *a\n  k61: *a\n  k62: *a\n  k63: *a\n  k64: *a\n  k65: *a\n  k66: *a\n  k67: *a\n  k68: *a\n  k69: *a\n  k70: *a\n  k71: *a\n  k72: *a\n  k73: *a\n  k74: *a\n  k75: *a\n  k76: *a\n  k77: *a\n  k78: *a\n  k79: *a\n  k80: *a\n  k81: *a\n  k82: *a\n  k83: *a\n  k84: *a\n  k85: *a\n  k86: *a\n  k87: *a\n  k88: *a\n  k89: *a\n  k90: *a\n  k91: *a\n  k92: *a\n  k93: *a\n  k94: *a\n  k95: *a\n  k96: *a\n  k97: *a\n  k98: *a\n  k99: *a\n  k100: *a\n  k101: *a\n  k102: *a\n  k103: *a\n  k104: *a\n  k105: *a\n  k106: *a\n  k107: *a\n  k108: *a\n  k109: *a\n  k110: *a\n  k111: *a\n  k112: *a\n  k113: *a\n  k114: *a\n  k115: *a\n  k116: *a\n  k117: *a\n  k118: *a\n  k119: *a\n  k120: *a\n  k121: *a\n  k122: *a\n  k123: *a\n  k124: *a\n  k125: *a\n  k126: *a\n  k127: *a\n  k128: *a\n  k129: *a\n  k130: *a\n  k131: *a\n  k132: *a\n  k133: *a\n  k134: *a\n  k135: *a\n  k136: *a\n  k137: *a\n  k138: *a\n  k139: *a\n  k140: *a\n  k141: *a\n  k142: *a\n  k143: *a\n  k144: *a\n  k145: *a\n  k146: *a\n  k147: *a\n  k148: *a\n  k149: *a\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  a: &a 1\n  b: &a 2\n  c: *a\n  *a : key\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  # old\n  v: x\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"one\n  two\"\n  w: 'one\n\ntwo'\n  x: one\n   two\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: {\n\t\"b\":\t\"c\",\n\t\"d\":[1,2,],\n}\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"x\"#comment\n  w: x#text\n  x: [-, a]\n  y1: [a:b, http://h/p, {c:d}, e: f]\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"\\x41\\u00e4\\U0001F600\\_\\N\\e\\\n    \\ b\"\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: x\r\n  w: |\r\n    a\r\n    b\r\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  ? v\n  : x\n  ? w\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v:\n  - a\n  - - b\n    - c\n  -\n  - d: e\n    f: g\n" }
- { <<: *note, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: 1\n  v: 2\n" }
- { <<: *note, body: "\ufeff{apiVersion: example.com/v1, kind: Note, metadata: {name: n1}, spec: {v: x}}" }
- { <<: *note, body: "# first\n---\n{apiVersion: example.com/v1, kind: Note, metadata: {name: n1}, spec: {v: x}}" }
- { <<: *note, body: "%YAML 1.1\n--- !!map\n{apiVersion: example.com/v1, kind: Note, metadata: {name: n1}, spec: {v: x}}" }

# Repeated keys, in a built-in kind too.
- { <<: *note, request: "POST /apis/example.com/v1/namespaces/parity/notes?dryRun=All&fieldValidation=Strict", body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: 1\n  v: 2\n" }
- { <<: *note, request: "POST /api/v1/namespaces/parity/configmaps?dryRun=All&fieldValidation=Strict", body: "metadata: {name: a}\ndata:\n  v: a\n  v: b\nother: 1\n" }
- { <<: *note, request: "POST /api/v1/namespaces/parity/services?dryRun=All", body: "metadata: {name: a}\nspec: {ports: [{port: 8e1, targetPort: 80.0}], clusterIP: None}\n" }

# Refused by both.
- &refused { <<: *note, wording: the lines and words of errors differ, body: "[" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: .inf\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: .nan\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: {~: a}\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: {[a]: b}\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: *missing\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: &a [*a]\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: {<<: 1}\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: !!int x\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: !!binary '*'\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: a: b\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v:\n\tw: x\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"open\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"\\q\"\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: @x\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \"\\ud83d\\ude00\"\n" }
- { <<: *refused, body: "apiVersion: example.com/v1\nkind: Note\nmetadata: {name: n1}\nspec:\n  v: \u0001\n" }

- <<: *note
  differs: Go does not know this escape, which JSON and libyaml have
  body: '{apiVersion: example.com/v1, kind: Note, metadata: {name: n1}, spec: {v: "\/"}}'

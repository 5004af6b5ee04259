# Templates for generated sets of roles and bindings, in the format of `sequences.yaml`. `#` stands for the number of the set, which
# keeps the sets apart. Some bindings name a role that does not exist.
parts:
  - &rule
    verbs!: [{ one: [get, get, "*"] }, list, { one: [create, GET, "g*"] }]
    apiGroups!: { one: [[""], ["", apps], ["*"], [apps, "*.io"]] }
    resources!: [{ one: [pods, pods, "*"] }, { one: [pods/log, "pods/*", "*/log"] }, { one: [deployments, "*/scale", "*/*", pods/] }]
    resourceNames: { one: [[], [a], [a, b], ["*", ""]] }
  - &url-rule
    verbs!: [{ one: [get, "*"] }, post]
    nonResourceURLs!: [{ one: [/a, "/a*", "/a/*"] }, { one: [/a/b, "/*/b", "/b**", "*"] }]
  - &subjects
    - { kind!: User, name!: { one: ["ann#", "ann#", "dev#", "system:serviceaccount:parity:bot#", "*"] } }
    - { kind!: Group, name!: { one: ["dev#", "dev#", "ops#", "ann#", "*"] } }
    - { kind!: ServiceAccount, name!: "bot#", namespace!: { one: [parity, default] } }
  - &cluster-role { kind!: ClusterRole, name!: { one: ["one#", "two#"] } }
  - &role { kind!: Role, name!: { one: ["one#", "one#", "one#", "two#"] } }
  - &binding
    metadata!: { generateName!: "set#-" }
    roleRef!: { one: [*role, *cluster-role] }
    subjects!: { one: [*subjects, *subjects, [{ kind!: ServiceAccount, name!: "bot#" }]] }
  - &user { one: ["ann#", "ann#", "bob#", "system:serviceaccount:parity:bot#", "system:serviceaccount:default:bot#"] }
  - &resource-review
    user!: *user
    groups!: ["dev#", "ops#", other]
    resourceAttributes!:
      verb!: { one: [get, get, list, list, create, "*"] }
      group!: { one: ["", "", apps, "*"] }
      resource!: { one: [pods, pods, pods, deployments, "*", pods/log] }
      subresource: { one: ["", log, scale, "*"] }
      name: { one: [a, b, "*"] }
      namespace!: { one: [parity, parity, default, ""] }
  - &url-review
    user!: *user
    groups: ["dev#", "ops#"]
    nonResourceAttributes!: { verb!: { one: [get, post] }, path!: { one: [/a, /a/, /ab, /a/b, /b, /c/b, "*"] } }

objects:
  - [clusterroles, { metadata!: { name!: "one#" }, rules!: [*rule, *rule, *url-rule] }]
  - [clusterroles, { metadata!: { name!: "two#" }, rules!: [*rule, *rule, *rule, *url-rule] }]
  - [namespaces/parity/roles, { metadata!: { name!: "one#" }, rules!: [*rule, *rule, *rule] }]
  - [clusterrolebindings, { metadata!: { name!: "one#" }, roleRef!: *cluster-role, subjects!: *subjects }]
  - [namespaces/parity/rolebindings, *binding]
  - [namespaces/default/rolebindings, *binding]

review: { one: [*resource-review, *resource-review, *resource-review, *resource-review, *url-review] }

# What `ann#` in the group `dev#` tries to grant.
grants:
  - [clusterroles, { metadata!: { name!: new }, rules!: [{ one: [*rule, *url-rule] }] }]
  - [namespaces/parity/roles, { metadata!: { name!: new }, rules!: [*rule] }]
  - [namespaces/parity/rolebindings, { metadata!: { name!: new }, roleRef!: { one: [*role, *cluster-role] } }]

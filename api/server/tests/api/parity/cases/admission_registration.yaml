# Webhook configurations, admission policies and their bindings. Their rules match no resource that exists.
- create:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingWebhookConfiguration
    metadata: { name: a }
    webhooks:
      - &hook
        name: a.example.com
        sideEffects: None
        admissionReviewVersions: [v1]
        clientConfig: { service: { namespace: a, name: b, path: /check/ } }
        rules: [&rule { operations: [CREATE], apiGroups: [example.com], apiVersions: [v1], resources: [things, "*"] }]
- try: { webhooks: [{}] }
- try: { webhooks: [*hook, *hook] }
- try: { webhooks: [{ name: a.b, sideEffects: Some, failurePolicy: x, matchPolicy: x, timeoutSeconds: 0, admissionReviewVersions: [V2, V2] }, { name: A }] }
- try: { webhooks: [{ rules: [{}, { operations: ["*", GET], apiGroups: ["*", a], apiVersions: ["*", ""], resources: ["*", a, "a/*", a/b, "*/c", d/c, "*/*", ""], scope: x }] }] }
- try: { webhooks: [{ namespaceSelector: { matchLabels: { "a b": c } }, objectSelector: { matchExpressions: [{ key: a }] } }] }
- try: { webhooks: [{ clientConfig: { url: "http://me@host/a?b#c" } }, { clientConfig: { url: host } }, { clientConfig: { url: "https://[::1]:1/a" } }] }
- try: { webhooks: [{ clientConfig: { url: "https://a:b" } }, { clientConfig: { url: "https://a b" } }, { clientConfig: { url: "https://a/%zz" } }] }
- try: { webhooks: [{ clientConfig: { service: { port: 0, path: "ab//C" } } }, { clientConfig: { url: a, service: {} } }] }
- try: { webhooks: [{ clientConfig: { service: { name: a } } }] }
  differs: Kubernetes asks for the name when the namespace is missing, and the reverse
- try: { webhooks: [{ matchConditions: [{}, { name: "a b", expression: "true" }, { name: "a b", expression: " " }] }] }
- strategic: { webhooks: [{ name: a.example.com, matchConditions: [{ name: a, expression: "object.metadata.name != 'a'" }] }] }
- strategic: { webhooks: [{ name: a.example.com, matchConditions: [{ name: a, expression: "... [] bad" }] }] }
- put: { metadata: { resourceVersion: null } }
- table: {}
- delete: {}
- create: { apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: { name: a }, webhooks: [*hook] }
- strategic: { webhooks: [{ name: a.example.com, reinvocationPolicy: Always }] }
- try: { metadata: { name: a.static.k8s.io }, webhooks: null }
- table: {}

- create:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: { name: a }
    spec: { matchConstraints: { resourceRules: [*rule] }, variables: [{ name: size, expression: object.spec.size }], validations: [{ expression: variables.size <= 100 }] }
- try: { spec: null }
- try: { spec: { failurePolicy: x, paramKind: {}, matchConstraints: { matchPolicy: x, resourceRules: null, excludeResourceRules: [{ resourceNames: [a/b, a/b] }] } } }
- try: { spec: { paramKind: { apiVersion: a/b/c, kind: A_B } } }
- try: { spec: { paramKind: { apiVersion: A/, kind: A } } }
- try: { spec: { variables: [{}, { name: if, expression: "1" }], validations: [{ message: " ", messageExpression: " ", reason: x }, { expression: "true", message: "a\nb" }] } }
- try: { spec: { auditAnnotations: [{ key: "a b" }, { key: "a b", valueExpression: "'a'" }] } }
- try: { spec: { validations: [{ expression: "1 +" }] } }
- try: { spec: { validations: [{ expression: "1" }] } }
- patch: { spec: { failurePolicy: Ignore, paramKind: { apiVersion: v1, kind: ConfigMap } } }
- { patch: { status: { typeChecking: { expressionWarnings: [{}] }, conditions: [{ type: A, status: "True" }] } }, part: status }
- { patch: { metadata: { labels: { a: b } }, status: { conditions: [{ type: A, status: "False", reason: e2e, lastTransitionTime: "2020-01-01T00:00:00Z" }] } }, part: status }
- table: {}
- create:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: { name: a }
    spec: { policyName: other, validationActions: [Deny], matchResources: {}, paramRef: { name: a, parameterNotFoundAction: Deny } }
- try: { spec: null }
- try: { spec: { policyName: A, validationActions: [Deny, Warn, Warn, x], paramRef: { name: a/b, selector: {}, parameterNotFoundAction: x } } }
- try: { spec: { paramRef: { name: null, parameterNotFoundAction: null } } }
- patch: { spec: { validationActions: [Warn] } }
- table: {}

- create:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: { name: a }
    spec:
      matchConstraints: { resourceRules: [*rule] }
      reinvocationPolicy: Never
      mutations:
        - { patchType: ApplyConfiguration, applyConfiguration: { expression: "Object{ spec: Object.spec{ replicas: 1, } }" } }
        - { patchType: JSONPatch, jsonPatch: { expression: "[JSONPatch{ op: 'add', path: '/a', value: {'b': 1} }]" } }
- try: { spec: null }
- try: { spec: { reinvocationPolicy: x, mutations: [{}, { patchType: x }, { patchType: JSONPatch, applyConfiguration: {} }, { patchType: JSONPatch, jsonPatch: {} }] } }
- try: { spec: { matchConstraints: { resourceRules: [{ operations: [DELETE] }] } } }
- patch: { spec: { reinvocationPolicy: IfNeeded } }
- table: {}
- delete: {}
- create: { apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: { name: a }, spec: { policyName: other } }
- try: { spec: { policyName: null, matchResources: { resourceRules: [{ operations: [DELETE] }] } } }
- patch: { spec: { policyName: third } }
- table: {}

# Each of the `requests` passes through each of the `sets`. The paths of webhooks are those of `support/webhook.rs`.
before:
  - create:
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: { name: widgets.example.com }
      spec:
        group: example.com
        scope: Namespaced
        names: { plural: widgets, kind: Widget }
        versions:
          - &version
            name: v1
            served: true
            storage: true
            schema: { openAPIV3Schema: { type: object, properties: { spec: { type: object, properties: { replicas: { type: integer, maximum: 5 }, colour: { type: string, default: red } } } } } }
          - { <<: *version, name: v2, storage: false }
  - create: { apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: { name: testers }, rules: [{ apiGroups: ["", apps, autoscaling, example.com, node.k8s.io, authorization.k8s.io], resources: ["*"], verbs: ["*"] }] }
  - create: { apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: { name: testers }, roleRef: { kind: ClusterRole, name: testers }, subjects: [{ kind: Group, name: testers }] }
  - create: { apiVersion: v1, kind: ConfigMap, metadata: { name: limits, labels: { kept: "", role: limits } }, data: { replicas: "2" } }
  - create: { apiVersion: v1, kind: ConfigMap, metadata: { name: other-limits, labels: { kept: "", role: limits } }, data: { replicas: "3" } }
# They exist whatever a set refuses.
each:
  - create: &map { apiVersion: v1, kind: ConfigMap, metadata: { name: old, labels: { team: a } }, data: { a: b } }
  - create: &pod { apiVersion: v1, kind: Pod, metadata: { name: old }, spec: { containers: [{ name: a, image: i }] } }
  - create: &deployment
      apiVersion: apps/v1
      kind: Deployment
      metadata: { name: old }
      spec: { replicas: 1, selector: { matchLabels: { a: b } }, template: { metadata: { labels: { a: b } }, spec: { containers: [{ name: a, image: i }] } } }
  - create: &widget { apiVersion: example.com/v1, kind: Widget, metadata: { name: old }, spec: { replicas: 1 } }
collections:
  - /api/v1/namespaces/parity/configmaps
  - /api/v1/namespaces/parity/pods
  - /apis/apps/v1/namespaces/parity/deployments
  - /apis/example.com/v1/namespaces/parity/widgets
  - /apis/node.k8s.io/v1/runtimeclasses

requests:
  - create: { <<: *map, metadata: { name: new, labels: { team: b } } }
  - { create: { <<: *map, metadata: { name: Invalid } } }
  - { create: { <<: *map, metadata: { name: old } } }
  - { use: *map, put: { data: { a: c } }, query: fieldManager=editor }
  - patch: { metadata: { labels: { team: b } } }
  - { apply: { data: { c: d } }, query: dryRun=All }
  - delete: { propagationPolicy: Background }
  - delete: {}
  - { delete-all: {}, query: fieldSelector=metadata.name%3Dnew }
  - create: { <<: *pod, metadata: { name: new } }
  - { use: *pod, patch: { status: { message: m } }, part: status }
  - { get: {}, part: exec, query: command=a&command=b&stdout=true }
  - { post: { apiVersion: v1, kind: Binding, metadata: { name: old }, target: { name: node } }, part: binding }
  - { post: { apiVersion: policy/v1, kind: Eviction, metadata: { name: old } }, part: eviction, query: dryRun=All }
  - { use: *deployment, strategic: { spec: { replicas: 3 } } }
  - { put: { spec: { replicas: 4 } }, part: scale }
  - create: { apiVersion: example.com/v2, kind: Widget, metadata: { name: new }, spec: { replicas: 3 } }
  - { use: *widget, apply: { spec: { colour: blue } }, query: force=true }
  - create: { apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: new }, handler: h }
  - { create: { apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: { name: new }, spec: { maxReplicas: 2, scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: old } } }, query: dryRun=All }

rules: &rules [{ operations: ["*"], apiGroups: ["", apps, autoscaling, example.com, node.k8s.io], apiVersions: ["*"], resources: ["*/*"] }]
sets:
  - { name: warns, objects: [{ kind: ValidatingWebhookConfiguration, webhooks: [{ path: warn/x }] }] }
  - { name: old reviews, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: allow, admissionReviewVersions: [v9, v1beta1], timeoutSeconds: 3 }] }] }
  - { name: refuses, objects: [{ kind: ValidatingWebhookConfiguration, webhooks: [{ path: deny }] }] }
  - { name: refuses as invalid, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: deny/invalid }, { path: allow }] }] }
  - { name: refuses by object, objects: [{ kind: ValidatingWebhookConfiguration, webhooks: [{ path: deny/Teams, objectSelector: { matchLabels: { team: b } } }] }] }
  - name: refuses by namespace and scope
    objects:
      - kind: MutatingWebhookConfiguration
        webhooks:
          - { path: deny/Elsewhere, namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: other } } }
          - { path: deny/Deletes, rules: [{ operations: [DELETE], apiGroups: [""], apiVersions: [v1], resources: ["*"], scope: Namespaced }] }
          - { path: deny/Parts, rules: [{ operations: ["*"], apiGroups: ["*"], apiVersions: [v1], resources: ["*/status", "deployments/*"] }] }
  - name: equivalent versions
    objects:
      - kind: MutatingWebhookConfiguration
        webhooks:
          - { path: annotate/equivalent, rules: &other [{ operations: ["*"], apiGroups: [example.com], apiVersions: [v1], resources: ["*"] }, { operations: ["*"], apiGroups: [autoscaling], apiVersions: [v2], resources: ["*"] }] }
          - { path: annotate/exact, rules: *other, matchPolicy: Exact }
  - name: reinvocation
    objects:
      - { kind: MutatingWebhookConfiguration, webhooks: [{ path: annotate/a, reinvocationPolicy: IfNeeded }, { path: annotate/b }, { path: sidecar }] }
      - { kind: ValidatingWebhookConfiguration, webhooks: [{ path: allow }] }
  - { name: replicas, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: replicas/7 }, { path: unknown-field }] }] }
  - { name: renames, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: rename }] }] }
  - name: conditions
    objects:
      - kind: ValidatingWebhookConfiguration
        webhooks:
          - path: deny/Conditions
            matchConditions:
              - { name: user, expression: "request.userInfo.extra.team == ['red'] && request.operation != 'DELETE'" }
              - { name: rights, expression: "!authorizer.group('rbac.authorization.k8s.io').resource('roles').check('create').allowed()" }
              - { name: replicas, expression: "object.spec.replicas > 2" }
  - { name: fails open, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: broken, failurePolicy: Ignore }, { path: garbage, failurePolicy: Ignore }, { path: wrong-uid, failurePolicy: Ignore }] }] }
  - { name: fails closed, wording: the causes name Go's types, objects: [{ kind: ValidatingWebhookConfiguration, webhooks: [{ path: garbage }] }] }
  - { name: bad patch, wording: the causes are those of the library for patches, objects: [{ kind: MutatingWebhookConfiguration, webhooks: [{ path: missing-path, failurePolicy: Ignore }] }] }

  - name: policy that denies
    objects:
      - kind: ValidatingAdmissionPolicy
        spec:
          matchConstraints: { resourceRules: *rules, excludeResourceRules: [{ operations: ["*"], apiGroups: [""], apiVersions: ["*"], resources: [configmaps], resourceNames: [new] }] }
          variables: [{ name: replicas, expression: "object == null ? 0 : object.?spec.?replicas.orValue(0)" }]
          validations:
            - { expression: variables.replicas < 3, messageExpression: "'too many: ' + string(variables.replicas)", reason: Forbidden }
            - { expression: "request.operation != 'DELETE' || oldObject.metadata.labels.team == 'a'", message: not yours }
            - { expression: "request.?subResource.orValue('') in ['', 'scale', 'binding']" }
      - &binding { kind: ValidatingAdmissionPolicyBinding, spec: { policyName: a, validationActions: [Deny] } }
  - name: policy that warns and fails
    objects:
      - kind: ValidatingAdmissionPolicy
        spec:
          matchConstraints: { resourceRules: *rules }
          matchConditions: [{ name: namespaced, expression: "request.?namespace.orValue('') != ''" }]
          validations:
            - { expression: "namespaceObject.metadata.name != 'parity'", messageExpression: "request.userInfo.username + ' ' + request.kind.kind + ' ' + request.resource.resource" }
            - { expression: "object.data.a == 'b'" }
            - { expression: "authorizer.requestResource.check('get').allowed() && !authorizer.path('/logs').check('get').allowed()" }
      - { kind: ValidatingAdmissionPolicyBinding, spec: { policyName: a, validationActions: [Warn, Audit] } }
  - name: policy with parameters
    objects:
      - kind: ValidatingAdmissionPolicy
        spec:
          paramKind: { apiVersion: v1, kind: ConfigMap }
          matchConstraints: { resourceRules: [{ operations: [CREATE, UPDATE], apiGroups: [apps, example.com, node.k8s.io], apiVersions: [v1], resources: ["*", "*/scale"] }] }
          validations: [{ expression: object.spec.replicas <= int(params.data.replicas) + 1, messageExpression: "'above ' + params.metadata.name" }]
      - { kind: ValidatingAdmissionPolicyBinding, spec: { policyName: a, validationActions: [Deny], paramRef: { selector: { matchLabels: { role: limits } }, parameterNotFoundAction: Deny } } }
      - kind: ValidatingAdmissionPolicyBinding
        metadata: { name: b }
        spec:
          policyName: a
          validationActions: [Deny]
          paramRef: { name: missing, namespace: parity, parameterNotFoundAction: Deny }
          matchResources: { resourceRules: [{ operations: [CREATE], apiGroups: [example.com], apiVersions: ["*"], resources: ["*"] }] }
  - name: policy that is too costly
    objects:
      - kind: ValidatingAdmissionPolicy
        spec:
          matchConstraints: { resourceRules: [{ operations: [CREATE], apiGroups: [node.k8s.io], apiVersions: [v1], resources: ["*"] }] }
          variables: [{ name: l, expression: "[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19]" }]
          validations: [{ expression: "variables.l.all(a, variables.l.all(b, variables.l.all(c, variables.l.all(d, variables.l.all(e, a + e >= 0)))))" }]
      - *binding
  - name: mutating policies
    objects:
      - kind: MutatingAdmissionPolicy
        spec:
          matchConstraints: { resourceRules: [{ operations: [CREATE, UPDATE], apiGroups: ["", apps, example.com], apiVersions: [v1], resources: [configmaps, pods, deployments, widgets] }] }
          reinvocationPolicy: IfNeeded
          variables: [{ name: count, expression: "string(size(object.metadata.?annotations.orValue({})))" }]
          mutations:
            - { patchType: ApplyConfiguration, applyConfiguration: { expression: "Object{metadata: Object.metadata{labels: {'annotations': variables.count}}}" } }
      - &mutating { kind: MutatingAdmissionPolicyBinding, spec: { policyName: a } }
      - kind: MutatingAdmissionPolicy
        metadata: { name: b }
        spec:
          paramKind: { apiVersion: v1, kind: ConfigMap }
          matchConstraints: { resourceRules: [{ operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [pods] }] }
          reinvocationPolicy: Never
          mutations:
            - { patchType: ApplyConfiguration, applyConfiguration: { expression: "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'proxy', image: 'p:' + params.data.replicas}]}}" } }
            - { patchType: JSONPatch, jsonPatch: { expression: "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('example.com/x'), value: 'y'}]" } }
            - { patchType: JSONPatch, jsonPatch: { expression: "[JSONPatch{op: 'test', path: '/spec/hostname', value: 'h'}, JSONPatch{op: 'remove', path: '/spec'}]" } }
      - { kind: MutatingAdmissionPolicyBinding, metadata: { name: b }, spec: { policyName: b, paramRef: { name: limits, parameterNotFoundAction: Deny } } }
      - { kind: MutatingWebhookConfiguration, webhooks: [{ path: annotate/a }] }
  - name: mutating policy that fails
    objects:
      - kind: MutatingAdmissionPolicy
        spec:
          matchConstraints: { resourceRules: [{ operations: [CREATE, UPDATE], apiGroups: ["", apps, example.com], apiVersions: [v1], resources: [configmaps, deployments, widgets] }] }
          reinvocationPolicy: Never
          mutations: [{ patchType: JSONPatch, jsonPatch: { expression: "[JSONPatch{op: 'replace', path: '/spec/replicas', value: object.spec.replicas * 2}]" } }]
      - *mutating

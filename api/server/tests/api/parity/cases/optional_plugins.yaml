# The plug-ins that are off by default, with the settings in `optional_plugins.config.yaml`.
- create: { apiVersion: v1, kind: Pod, metadata: { name: a }, spec: { containers: [{ name: a, image: "i:1", imagePullPolicy: Never }] } }
- strategic: { spec: { containers: [{ name: a, image: "i:2" }] } }
- try: { spec: { nodeSelector: { disk: ssd } } }
- try: { spec: { nodeSelector: { pool: b } } }
- try: { spec: { nodeSelector: { disk: tape } } }
- try: { spec: { containers: [{ name: a, image: i, resources: { limits: { example.com/gpu: 1, cpu: 1 } } }] } }
- try: { spec: { affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: zone }] } } } }
- request: PATCH /api/v1/namespaces/parity
  type: application/merge-patch+json
  body:
    metadata:
      annotations:
        scheduler.alpha.kubernetes.io/node-selector: disk=ssd
        scheduler.alpha.kubernetes.io/defaultTolerations: '[{"key":"a","value":"b"}]'
        scheduler.alpha.kubernetes.io/tolerationsWhitelist: '[{"key":"a","operator":"Exists"},{"effect":"NoExecute","operator":"Exists"}]'
- try: {}
- try: { spec: { tolerations: [{ key: c, operator: Exists }] } }

- create: { apiVersion: v1, kind: Service, metadata: { name: a }, spec: { ports: [{ port: 80 }], externalIPs: [192.0.2.7] } }
- { request: POST /api/v1/namespaces/provisioned/configmaps, body: { metadata: { name: a } } }
- { request: GET /api/v1/namespaces/provisioned, ignore: [metadata.managedFields], because: the servers have other names as managers }

- create: { apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: { name: ann }, rules: [{ apiGroups: [""], resources: [configmaps], verbs: [create, patch] }] }
- create: { apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: { name: ann }, roleRef: { kind: Role, name: ann }, subjects: [{ kind: User, name: ann }] }
- { create: { apiVersion: v1, kind: ConfigMap, metadata: { name: a, ownerReferences: [&owner { apiVersion: v1, kind: Pod, name: a, uid: "1" }] } }, as: &ann { user: ann } }
- { patch: { metadata: { ownerReferences: [{ <<: *owner, uid: "2" }] } }, as: *ann }
- { try: { metadata: { ownerReferences: [{ <<: *owner, blockOwnerDeletion: true }] } }, as: *ann }
- { try: { metadata: { ownerReferences: [{ <<: *owner, kind: Unknown, blockOwnerDeletion: true }] } }, as: *ann }

- create: &event { apiVersion: v1, kind: Event, metadata: { name: a }, involvedObject: { namespace: parity } }
- create: { <<: *event, metadata: { name: b } }
- create: { <<: *event, metadata: { name: c } }

apiVersion: audit.k8s.io/v1
kind: Policy
omitManagedFields: true
rules:
  - { level: None, users: ["system:apiserver"] }
  - { level: None, nonResourceURLs: ["/livez*"] }
  - { level: Metadata, nonResourceURLs: ["*"] }
  - { level: None, resources: [{ resources: [configmaps], resourceNames: [quiet] }] }
  - { level: Request, userGroups: [developers], verbs: [create, delete] }
  - { level: Metadata, resources: [{ group: "", resources: [secrets, "pods/*"] }] }
  - { level: RequestResponse, resources: [{ group: "*", resources: ["*/scale"] }], omitStages: [RequestReceived] }
  - { level: Request, resources: [{ group: apps }], omitStages: [RequestReceived] }
  - level: RequestResponse
    resources: [{ resources: [configmaps], resourceNames: [applied] }]
    omitManagedFields: false
    omitStages: [RequestReceived]
  - { level: RequestResponse, namespaces: [audit], omitStages: [RequestReceived] }
  - { level: Metadata, namespaces: [""], omitStages: [RequestReceived, ResponseStarted] }

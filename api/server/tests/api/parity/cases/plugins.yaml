# The admission plug-ins of claims, Ingresses, runtime classes and certificate requests.
- create: { apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: fixed }, provisioner: p }
- create: &class
    apiVersion: storage.k8s.io/v1
    kind: StorageClass
    metadata: { name: usual, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
    provisioner: p
- create:
    apiVersion: networking.k8s.io/v1
    kind: IngressClass
    metadata: { name: usual, annotations: { ingressclass.kubernetes.io/is-default-class: "true" } }
    spec: { controller: example.com/c }
- create: { apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: plain }, handler: runc }
- create:
    apiVersion: node.k8s.io/v1
    kind: RuntimeClass
    metadata: { name: boxed }
    handler: box
    overhead: { podFixed: { cpu: 10m } }
    scheduling: { nodeSelector: { box: "1" }, tolerations: [{ key: box, operator: Exists }] }

- create: &claim
    apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: c }
    spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
- try: { spec: { storageClassName: "" } }
- try: { metadata: { annotations: { volume.beta.kubernetes.io/storage-class: fixed }, finalizers: [kubernetes.io/pvc-protection] } }
- { patch: { status: { phase: Bound } }, part: status }
- patch: &grow { spec: { resources: { requests: { storage: 2Gi } } } }
- use: *class
- patch: { allowVolumeExpansion: true }
- get: {}
- use: *claim
- patch: *grow
- delete: {}

- create:
    { apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: { name: i }, spec: { defaultBackend: { resource: { kind: K, name: r } } } }
- try: { spec: { ingressClassName: own } }
- try: { metadata: { annotations: { kubernetes.io/ingress.class: own } } }
- patch: { spec: { ingressClassName: null } }

- create: { apiVersion: v1, kind: Pod, metadata: { name: p }, spec: { runtimeClassName: boxed, containers: [{ name: c, image: i }] } }
- try: { spec: { runtimeClassName: missing } }
- try: { spec: { runtimeClassName: plain } }
- try: { spec: { runtimeClassName: plain, overhead: { cpu: 10m } } }
- try: { spec: { runtimeClassName: null, overhead: { cpu: 10m } } }
- try: { spec: { overhead: { cpu: 20m } } }
- try: { spec: { nodeSelector: { box: "2" } } }
- try: { spec: { overhead: { cpu: 10m }, nodeSelector: { own: "1" }, tolerations: [{ key: box, operator: Exists }] } }
- try: { spec: { tolerations: [{ operator: Exists }] } }
  ignore: [spec.tolerations]
  because: Kubernetes also drops tolerations that others include, which takes quadratic time and does not change the meaning

# The subject has the organization system:masters.
- create:
    apiVersion: certificates.k8s.io/v1
    kind: CertificateSigningRequest
    metadata: { name: r }
    spec:
      signerName: kubernetes.io/kube-apiserver-client
      usages: [client auth]
      request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHa01GZ0NBUUF3SlRFWE1CVUdBMVVFQ2d3T2MzbHpkR1Z0T20xaGMzUmxjbk14Q2pBSUJnTlZCQU1NQVdFdwpLakFGQmdNclpYQURJUUFxeCtXc3pxa0NCVFNnZU9SaEQ1SndGeDh2NjJtUTZhbzRNZXVRaXpJcnpxQUFNQVVHCkF5dGxjQU5CQUZManhJWjdYZWc4bGFpdEszS05uNzhndG9nZUtneUxFTmtBVFBVclZOck9ScTZIZCt2TUtYcnMKVmVIYjJOQTJQRzIyTDdSTmxHdFdNKzF1Tm1wMUNnVT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
- try: { spec: { signerName: example.com/own } }
  ignore: [spec.username, spec.uid, spec.groups, spec.extra]
  because: the two servers have different users

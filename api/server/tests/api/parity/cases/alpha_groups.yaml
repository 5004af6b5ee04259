# Versions and kinds that are off by default: devices, certificates, pod groups, lease candidates and storage versions.
- create:
    apiVersion: resource.k8s.io/v1beta1
    kind: ResourceClaim
    metadata: { name: a }
    spec: &claim { devices: { requests: [{ name: a, deviceClassName: a }, { name: b, firstAvailable: [{ name: c, deviceClassName: a }] }] } }
- try: { spec: { devices: { requests: [{ name: a }, { name: b, deviceClassName: A, count: -1 }] } } }
- { get: {}, version: resource.k8s.io/v1 }
- { put: { metadata: { labels: { a: b } } }, version: resource.k8s.io/v1beta2 }
- create: { apiVersion: resource.k8s.io/v1beta1, kind: ResourceClaimTemplate, metadata: { name: a }, spec: { spec: *claim } }
- { get: {}, version: resource.k8s.io/v1 }
- create:
    apiVersion: resource.k8s.io/v1beta1
    kind: ResourceSlice
    metadata: { name: a }
    spec: { driver: a, nodeName: "", allNodes: true, pool: { name: a, resourceSliceCount: 1 }, devices: [{ name: a }, { name: b, basic: { attributes: { a: { int: 1 } } } }] }
- { get: {}, version: resource.k8s.io/v1 }
- create: { apiVersion: resource.k8s.io/v1beta2, kind: DeviceTaintRule, metadata: { name: a }, spec: { taint: { key: a, effect: None, timeAdded: "2020-01-01T00:00:00Z" } } }
- try: { spec: { taint: null, deviceSelector: { driver: "", pool: "", device: "" } } }
- { patch: { spec: { taint: { effect: NoExecute } } }, version: resource.k8s.io/v1alpha3 }
- table: {}
- create: { apiVersion: resource.k8s.io/v1alpha3, kind: ResourcePoolStatusRequest, metadata: { name: a }, spec: { driver: Example.com } }
- try: { spec: { driver: null, limit: 0 } }
- try: { spec: { driver: a_b, poolName: a//B, limit: 1001 } }
- patch: { spec: { limit: 5 } }
- table: {}
- { patch: { status: { pools: [{ totalDevices: -1 }] } }, part: status }
- part: status
  patch:
    status:
      poolCount: 2
      pools: [{ driver: a, poolName: a, generation: 1, totalDevices: 3 }]
      conditions: [{ type: Complete, status: "True", reason: A, lastTransitionTime: &time "2020-01-01T00:00:00Z" }]
- { patch: { status: { poolCount: 3 } }, part: status, wording: the message prints a Go struct }
- table: {}

- create: { apiVersion: admissionregistration.k8s.io/v1alpha1, kind: MutatingAdmissionPolicyBinding, metadata: { name: a }, spec: { policyName: a, paramRef: { name: a } } }
- { get: {}, version: admissionregistration.k8s.io/v1 }

- create: { apiVersion: certificates.k8s.io/v1beta1, kind: ClusterTrustBundle, metadata: { name: "example.com:a:b" }, spec: { signerName: example.com/a, trustBundle: &ca "-----BEGIN CERTIFICATE-----\nMIIBbzCCARWgAwIBAgIUcXuxQFZpEE8J3dxTYzE+bQjm/nswCgYIKoZIzj0EAwIw\nDTELMAkGA1UEAwwCY2EwHhcNMjYxMjI1MDQxODAwWhcNMjcwMTI0MDQxODAwWjAN\nMQswCQYDVQQDDAJjYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABHccBOyOv/uG\naXYpGJftSeq6JiLZuw7MU4P5fQ7QshL1nSA3kgXQyfs3xtCLMmMBHEOAIBPd7tjd\n677gBOnH0qmjUzBRMB0GA1UdDgQWBBRjjtYNMIF7pFapV5BZXx6gDigA+TAfBgNV\nHSMEGDAWgBRjjtYNMIF7pFapV5BZXx6gDigA+TAPBgNVHRMBAf8EBTADAQH/MAoG\nCCqGSM49BAMCA0gAMEUCIQCruv/Tzwkx5chL7JFrlboGIAhrObWDQyRkoM3g/IZn\nmQIgILkEjIo8Nn1WGVLq94cvEcyBgFTxJEVKMwzTImOtsCo=\n-----END CERTIFICATE-----\n" } }
- try: { spec: { trustBundle: text } }
- try: { spec: { signerName: null, trustBundle: &leaf "-----BEGIN CERTIFICATE-----\nMIIB7zCCAVCgAwIBAgIUFRvVcJ1QXdVAGSDC3KAUSR4fuqQwCgYIKoZIzj0EAwIw\nDDEKMAgGA1UEAwwBeDAeFw0yNjEyMjUwNDE4MDBaFw0yNzAxMjQwNDE4MDBaMAwx\nCjAIBgNVBAMMAXgwgZswEAYHKoZIzj0CAQYFK4EEACMDgYYABAG34skuIOsZ9yTk\nzHsUBNKvYUiU88Q3Oitk18psbPBUG0DS2RWtdGNh1IPcjzBUEKw+3RwojlDXDegE\nyNX8mzgcLgCpV988i4FqqRw/5kbbW4Ii5sfdCPBd7ec5+BX06H1o8v/Qu/zDN5bh\n53BfqeCszFDq8njEJNsUZVKJMvkrrNaEUaNNMEswHQYDVR0OBBYEFBToVdXrLOAA\nxIaIpvcszxB4rYZ8MB8GA1UdIwQYMBaAFBToVdXrLOAAxIaIpvcszxB4rYZ8MAkG\nA1UdEwQCMAAwCgYIKoZIzj0EAwIDgYwAMIGIAkIBaqyssRxrou3m/xc9ycc1m0eq\nxv7lX0Czul6sYFHwpDglzB4b64ZKZYtQYGykq8Glae2nDHLykBAPSPRGFCYoELAC\nQgGgUX9dQqudRVW2nLzAn7zFT7s8rWnQte8wBr8K0ujctmJENBG2C8OoW/ZiCQC3\nERsXPWf73sy20f+Jpz/0p2ZEnA==\n-----END CERTIFICATE-----\n" } }
- patch: { spec: { signerName: example.com/b } }
- { table: {}, version: certificates.k8s.io/v1alpha1 }
- create:
    apiVersion: certificates.k8s.io/v1beta1
    kind: PodCertificateRequest
    metadata: { name: a }
    spec: { signerName: example.com/a, podName: a, podUID: p, serviceAccountName: a, serviceAccountUID: s, nodeName: a, nodeUID: u, stubPKCS10Request: MIHIMHACAQAwDjEMMAoGA1UEAwwDYW5uMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEdxwE7I6/+4ZpdikYl+1J6romItm7DsxTg/l9DtCyEvWdIDeSBdDJ+zfG0IsyYwEcQ4AgE93u2N3rvuAE6cfSqaAAMAoGCCqGSM49BAMCA0gAMEUCIDCGiVKP6hgJjX3EXepZaLwA9m1HcEj5sWsJpIwRk+RxAiEAj5GjS9DNWw59EPywku/FoHpiIIl74pFh1JerQXbyc7E= }
- try: { spec: null }
- try: { spec: { signerName: kubernetes.io/a, maxExpirationSeconds: 90000, unverifiedUserAnnotations: { a: b }, stubPKCS10Request: YQ== } }
- try: { spec: { stubPKCS10Request: null, pkixPublicKey: &key MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEdxwE7I6/+4ZpdikYl+1J6romItm7DsxTg/l9DtCyEvWdIDeSBdDJ+zfG0IsyYwEcQ4AgE93u2N3rvuAE6cfSqQ==, proofOfPossession: &proof MEYCIQCxH2bEsB4BSoIlv4rtiscAucVurwHSdv/RQn/majiGJQIhANdo5gkF/S9oTurKEXPqhBq6wcJp0pFkU2xgaOPeXqb4 } }
- try: { spec: { stubPKCS10Request: null, pkixPublicKey: *key, proofOfPossession: *proof, podUID: other } }
- patch: { spec: { podName: b } }
  wording: the message prints a Go struct
- { patch: { status: { certificateChain: a } }, part: status }
- { patch: { status: { conditions: [&issued { type: Issued, status: "True", reason: A, lastTransitionTime: *time }] } }, part: status }
- { patch: { status: { conditions: [*issued, { type: Denied, status: "False" }, { type: Other, status: "True" }] } }, part: status }
- { patch: { status: { conditions: [*issued], certificateChain: *leaf } }, part: status }
- { patch: { status: { conditions: [*issued], certificateChain: *ca } }, part: status }
- { patch: { status: { conditions: [*issued], certificateChain: *ca, notBefore: *time, notAfter: *time, beginRefreshAt: *time } }, part: status }
- { patch: { status: { conditions: [&failed { type: Failed, status: "True", reason: A, lastTransitionTime: *time }], notAfter: *time } }, part: status }
- { patch: { status: { conditions: [*failed] } }, part: status }
- { patch: { status: null }, part: status }
- table: {}

- create:
    apiVersion: scheduling.k8s.io/v1alpha2
    kind: Workload
    metadata: { name: a }
    spec: { podGroupTemplates: [&template { name: a, schedulingPolicy: { gang: { minCount: 2 } } }] }
- try: { spec: { podGroupTemplates: null, controllerRef: { apiGroup: A, name: a/b } } }
- try: { spec: { podGroupTemplates: [{}, { name: A, schedulingPolicy: { basic: {}, gang: { minCount: -1 } } }] } }
- try: { spec: { podGroupTemplates: [*template, *template] } }
  wording: the message prints a Go struct
- patch: { spec: { controllerRef: { kind: Job, name: a } } }
- table: {}
- create: { apiVersion: scheduling.k8s.io/v1alpha2, kind: PodGroup, metadata: { name: a }, spec: { schedulingPolicy: { basic: {} } } }
  ignore: [metadata.finalizers]
  because: no controller would remove the finalizer
- try: { spec: { schedulingPolicy: null, podGroupTemplateRef: {} } }
- patch: { spec: { schedulingPolicy: { basic: null, gang: { minCount: 1 } } } }
- { patch: { status: { conditions: [{ type: PodGroupScheduled, status: "False", reason: A, lastTransitionTime: *time }] } }, part: status, ignore: [metadata.finalizers], because: no controller would remove the finalizer }
- table: {}

- create:
    apiVersion: coordination.k8s.io/v1beta1
    kind: LeaseCandidate
    metadata: { name: Any_Name }
    spec: { leaseName: a, binaryVersion: 1.36.0, emulationVersion: 1.9.0, strategy: OldestEmulationVersion }
- try: { spec: null }
- try: { spec: { binaryVersion: v1, emulationVersion: v1 } }
- patch: { spec: { leaseName: b, binaryVersion: 1.9.0-rc.1, strategy: x } }
- { table: {}, version: coordination.k8s.io/v1alpha2 }

- create: { apiVersion: internal.apiserver.k8s.io/v1alpha1, kind: StorageVersion, metadata: { name: example.com.things } }
- try: { metadata: { name: things } }
- try: { metadata: { name: A.1 } }
- { patch: { status: { storageVersions: [{ encodingVersion: /, decodableVersions: [V1], servedVersions: [v2] }], conditions: [{ type: A }, { type: A }] } }, part: status }
- { patch: { status: { commonEncodingVersion: v1 } }, part: status }
- { patch: { status: { commonEncodingVersion: v1, storageVersions: [{ apiServerID: a, encodingVersion: v1, decodableVersions: [v1] }] } }, part: status }
- table: {}
- create: { apiVersion: storagemigration.k8s.io/v1beta1, kind: StorageVersionMigration, metadata: { name: a }, spec: { resource: { group: apps, resource: deployments } } }
- try: { spec: { resource: { group: A, resource: null } } }
- patch: { spec: { resource: { resource: replicasets } } }
  wording: the message prints a Go struct
- { patch: { status: { resourceVersion: "5", conditions: [*failed] } }, part: status }
- { patch: { status: { resourceVersion: x, conditions: null } }, part: status }
- table: {}

# Device classes, resource claims and resource slices.
- create: { apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: { name: a }, spec: { selectors: [{ cel: { expression: "false" } }] } }
- try: { spec: { selectors: [{}], extendedResourceName: cpu, config: [{}, { opaque: {} }, { opaque: { driver: a_b, parameters: [1] } }] } }
- try: { spec: { selectors: [{ cel: { expression: "(" } }] } }
- try: { spec: { extendedResourceName: example.com/gpu, config: [{ opaque: { driver: a, parameters: { any: [1] } } }] } }
- strategic: { spec: { selectors: [{ cel: { expression: "cel.bind(a, device.attributes['example.com'], a.model == 'x')" } }] } }
- table: {}
- delete: {}

- create:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: { name: a, finalizers: [example.com/a] }
    spec: &claim
      devices:
        requests: [{ name: a, exactly: { deviceClassName: a, tolerations: [{ key: a }] } }, { name: b, firstAvailable: [{ name: c, deviceClassName: a }] }]
- try: { spec: null }
- try: { spec: { devices: { requests: [{}, { name: a, exactly: {}, firstAvailable: [{}] }, { name: a, firstAvailable: [{}, {}] }] } } }
- try: { spec: { devices: { requests: [{ name: a, firstAvailable: [{}, {}, {}, {}, {}, {}, {}, {}, {}] }] } } }
- try: { spec: { devices: { requests: [{ name: a, exactly: { allocationMode: All, count: 1 } }, { name: b, exactly: { count: -1 } }, { name: c, exactly: { allocationMode: x } }] } } }
- try: { spec: { devices: { requests: [{ name: a, exactly: { deviceClassName: A, tolerations: [{ key: "a b", operator: Exists, value: a, effect: x }, { operator: x }] } }] } } }
- try: { spec: { devices: { constraints: [{ requests: [a, a, b/c, b/D, a/b/c] }, { matchAttribute: a-b }, { distinctAttribute: / }], config: [{ requests: [x] }] } } }
- try: { spec: &admin { devices: { requests: [{ name: a, exactly: { deviceClassName: a, adminAccess: true } }] } } }
- patch: { spec: { devices: { requests: null } } }
  wording: the message prints a Go struct
- table: {}
- { patch: { status: { reservedFor: [{}, {}] } }, part: status }
- { patch: { status: { allocation: {} } }, part: status, query: dryRun=All }
- { apply: { status: { allocation: {} } }, part: status, query: dryRun=All }
- { patch: { status: { allocation: { nodeSelector: {}, devices: { results: [{ shareID: a, bindingConditions: [a, a] }], config: [{}, { source: x }] } } } }, part: status }
- { patch: { status: { allocation: { devices: { results: [{ request: a, driver: a, pool: a, device: a, adminAccess: true }] } } } }, part: status }
- { patch: { status: { allocation: { devices: { results: [{ request: b/c, driver: a, pool: a/b, device: a }] } }, reservedFor: [{ resource: pods, name: a, uid: a }] } }, part: status }
- { patch: { status: { allocation: { devices: null } } }, part: status, wording: the message prints a Go struct }
- { patch: { status: { devices: [{ driver: a, pool: a, device: b }] } }, part: status, wording: the message prints a Go struct }
- { patch: { status: { devices: [{ driver: a, pool: a/b, device: a, data: 1, networkData: { ips: [a, a, "FD00::1/64", 10.0.0.1/33] } }] } }, part: status }
- { patch: { status: { devices: [{ driver: a, pool: a/b, device: a, networkData: { ips: [10.0.0.1/24] } }] } }, part: status }
- delete: {}
- table: {}
- { patch: { status: { reservedFor: [{ resource: pods, name: b, uid: b }] } }, part: status }
- { patch: { status: { allocation: null, reservedFor: null } }, part: status }
- create: { apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: { name: a }, spec: { spec: *claim } }
- try: { spec: { metadata: { name: a, labels: { "a b": c } }, spec: { devices: { requests: [{ name: a }] } } } }
- try: { spec: { spec: *admin } }
- request: PATCH /api/v1/namespaces/parity
  type: application/merge-patch+json
  body: { metadata: { labels: { resource.kubernetes.io/admin-access: "true" } } }
- try: { spec: { spec: *admin } }
- patch: { spec: { metadata: { labels: { a: b } } } }
  wording: the message prints a Go struct
- strategic: { metadata: { labels: { a: b } } }
- table: {}

- create: { apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: { name: a }, spec: { driver: a, nodeName: a, pool: { name: a, resourceSliceCount: 1 } } }
- try: { spec: null }
- try: { spec: { nodeName: "", allNodes: false, perDeviceNodeSelection: false, pool: { name: a//B, generation: -1 } } }
- try: { spec: { allNodes: true, nodeSelector: {} } }
- try: { spec: { devices: [{ name: a, allNodes: true }, { name: a, consumesCounters: [{}, {}] }], sharedCounters: [{}, { name: A, counters: { B: { value: "1" } } }] } }
- try: { spec: { nodeName: null, perDeviceNodeSelection: true, devices: [{ name: a, nodeName: "" }, { name: b, nodeName: a, allNodes: true }] } }
- try: { spec: { devices: [{ name: a, attributes: { a-b: {}, a_b/c: { version: "1.0" }, d: { ints: [1] } }, taints: [{}, { key: a, value: "a b", effect: x }] }] } }
- try: { spec: { devices: [{ name: a, attributes: { a: { int: 1, bool: true } } }] } }
  wording: the message prints a Go struct
- try: { spec: { devices: [{ name: a, bindingFailureConditions: [a, b, c, d, e] }, { name: b, bindingConditions: [a], bindingFailureConditions: [a] }] } }
- try: { spec: { devices: [{ name: a, capacity: { a: { value: "1", requestPolicy: {} } } }] } }
- try:
    spec:
      devices:
        - name: a
          allowMultipleAllocations: true
          capacity:
            a: { value: "4", requestPolicy: { validValues: ["1"], validRange: {} } }
            b: { value: "4", requestPolicy: { validValues: ["1"] } }
            c: { value: "4", requestPolicy: { default: "3", validValues: ["5", "1", "1"] } }
            d: { value: "4", requestPolicy: { default: "3", validRange: {} } }
            e: { value: "4", requestPolicy: { default: "7", validRange: { min: "8", max: "6", step: "3" } } }
- strategic: { spec: { devices: [{ name: a, attributes: { a: { version: 1.0.0-rc.1 }, b: { bool: false } }, taints: [{ key: a, effect: None }] }] } }
- patch: { spec: { driver: b, nodeName: b, pool: { name: b } } }
- { list: {}, query: "fieldSelector=spec.nodeName=a,spec.driver=a" }
- table: {}
- delete: {}

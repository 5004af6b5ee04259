# The life of a pod: updates, subresources, rows and deletion.
- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: a }
    spec:
      restartPolicy: OnFailure
      schedulingGates: [{ name: g }]
      nodeSelector: { a: b }
      readinessGates: [{ conditionType: a.io/b }]
      initContainers: [{ name: i, image: i }, { name: s, image: i, restartPolicy: Always }]
      containers: [{ name: c, image: i, resources: { requests: { cpu: 1, memory: 1Ki } } }, { name: d, image: i }]
- table: {}
- { part: binding, post: &binding { apiVersion: v1, kind: Binding, metadata: { name: a, annotations: { k: v } }, target: { name: node } } }
- strategic: { spec: { activeDeadlineSeconds: 9, containers: [{ name: c, image: j, resources: { requests: { memory: 1024 } } }] } }
- patch: { spec: { activeDeadlineSeconds: 10 } }
- patch: { spec: { activeDeadlineSeconds: -1 } }
- patch: { spec: { activeDeadlineSeconds: null, tolerations: null, schedulingGates: [{ name: h }], nodeSelector: { a: c } } }
- patch: { spec: { containers: null } }
- { patch: { spec: { restartPolicy: Never } }, wording: &struct Kubernetes prints its internal struct }
- patch: { metadata: { annotations: { kubernetes.io/config.mirror: a, container.apparmor.security.beta.kubernetes.io/c: unconfined } } }
- patch:
    spec:
      nodeSelector: { c: d }
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [{ key: a, operator: Exists }] }] }
- patch: { spec: { affinity: null } }
- patch: { spec: { affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{}] } } } } }
  wording: *struct
- patch: { spec: { schedulingGates: null }, status: { phase: Failed } }
- { patch: { spec: { nodeSelector: { e: f } } }, wording: *struct }

# Resize
- { part: resize, strategic: { metadata: { labels: { a: b } }, spec: { containers: [{ name: c, image: k, resources: { requests: { cpu: 2 } } }] } } }
- { part: resize, strategic: { spec: { containers: [{ name: c, resources: null }] } } }
- { part: resize, strategic: { spec: { containers: [{ name: c, resources: &disk { requests: { ephemeral-storage: 1 } } }] } } }
- { part: resize, strategic: { spec: { initContainers: [{ name: i, resources: *disk }] } } }
- { part: resize, strategic: { spec: { containers: [{ name: c, resizePolicy: [{ resourceName: cpu, restartPolicy: NotRequired }] }] } } }
- { part: resize, json: [{ op: replace, path: /spec/containers/0/name, value: z }, { op: remove, path: /spec/initContainers/0 }] }
- { part: resize, patch: { spec: { resources: { requests: { cpu: 3 } } } } }
- { part: resize, patch: { spec: { resources: null } } }
- { part: resize, patch: { spec: { resources: { requests: { cpu: null, memory: 1Gi } } } } }

# Binding
- { part: status, patch: { status: { nominatedNodeName: other, observedGeneration: 2 } } }
- { part: binding, post: *binding }
- { part: binding, post: *binding }
- get: {}

# Ephemeral containers
- { part: ephemeralcontainers, patch: { spec: { hostname: h, ephemeralContainers: [{ name: e, image: i, targetContainerName: c }] } } }
- { part: ephemeralcontainers, patch: { spec: { ephemeralContainers: [{ name: e, image: j }] } }, wording: *struct }
- part: ephemeralcontainers
  patch:
    spec:
      ephemeralContainers:
        - { name: c, image: " ", targetContainerName: z, lifecycle: {}, resources: *disk, volumeMounts: [{ name: v, mountPath: /, subPath: s }] }

# Status
- { part: status, patch: { status: { nominatedNodeName: A, observedGeneration: -1, qosClass: Guaranteed, conditions: [{ type: "a b", observedGeneration: -1 }] } } }
- { part: status, patch: { status: { podIP: nowhere, hostIPs: [{ ip: 1.1.1.1 }] } } }
- { part: status, patch: { status: { podIPs: [{ ip: 1.1.1.1 }, { ip: 1.1.1.2 }] } }, wording: *struct }
- part: status
  patch:
    status:
      resourceClaimStatuses: [{ name: a, resourceClaimName: A }, { name: a }]
      extendedResourceClaimStatus: { requestMappings: [&m { containerName: c, resourceName: r, requestName: r }, *m, {}] }
      ephemeralContainerStatuses: [{ name: e, allocatedResourcesStatus: [{ name: a }] }]
      containerStatuses:
        - name: c
          user: { linux: { uid: -1, supplementalGroups: [-1] } }
          allocatedResourcesStatus: [{ name: "claim:a" }, { name: b, resources: [{ resourceID: a, message: "" }, { resourceID: a }] }]
- part: status
  patch:
    spec: { hostname: h }
    status:
      qosClass: null
      observedGeneration: null
      hostIP: 2.2.2.2
      podIPs: [{ ip: 1.1.1.1 }, { ip: "fd00::1" }]
      conditions: [{ type: a.io/b, status: "True", observedGeneration: 3 }]
      initContainerStatuses: [{ name: i, restartCount: 2, state: &failed { terminated: { exitCode: 1 } } }]
- table: {}
- part: status
  patch:
    status:
      phase: Running
      podIP: 1.1.1.2
      conditions: [{ type: a.io/b, status: "False" }]
      initContainerStatuses: [{ name: i, state: &done { terminated: { reason: Completed } } }, { name: s, started: true, ready: true, restartCount: 1 }]
      containerStatuses: [{ name: c, state: *done }, { name: d, ready: true, state: { running: {} } }]
      ephemeralContainerStatuses: [{ name: e, state: *failed }]
- table: {}
- { part: status, patch: { status: { initContainerStatuses: [{ name: i }], containerStatuses: [{ name: c }], ephemeralContainerStatuses: [{ name: e }] } } }
- { part: resize, patch: { spec: { resources: { requests: { cpu: 4 } } } } }
- { list: {}, query: "fieldSelector=spec.host=node,status.podIP=1.1.1.2,spec.hostNetwork=false,status.podIPs=,status.phase=Running" }
- { list: {}, query: fieldSelector=spec.nodeName= }
- { list: {}, query: fieldSelector=spec.hostname=a }

# Deletion
- delete: {}
- table: {}
- { part: status, patch: { metadata: { deletionTimestamp: null }, status: { phase: Failed, containerStatuses: [{ name: c, state: *done }, { name: d, state: *failed }] } } }
- table: {}
- delete: {}
- get: {}

- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: mirror, annotations: { kubernetes.io/config.mirror: a } }
    spec: { nodeName: node, containers: [{ name: c, image: i }] }
- patch: { metadata: { annotations: null } }
- { part: resize, patch: {} }
- { part: ephemeralcontainers, patch: {} }
- delete: { gracePeriodSeconds: 0 }

# The kinds that keep pods running.
- create:
    apiVersion: apps/v1
    kind: Deployment
    metadata: { name: a }
    spec: &spec
      selector: { matchLabels: { app: a } }
      template: &template { metadata: { labels: { app: a } }, spec: { containers: [{ name: c, image: i }] } }
- try: { spec: null }
- try: &empty { spec: { selector: { matchLabels: null } } }
- try: &broken { spec: { selector: { matchLabels: null, matchExpressions: [{ key: a, operator: Is }] } } }
- try: &ending { spec: { minReadySeconds: -1, template: { metadata: { labels: { app: b } }, spec: { restartPolicy: Never, activeDeadlineSeconds: 1 } } } }
- try: { spec: { replicas: -1, revisionHistoryLimit: -1, progressDeadlineSeconds: -1 } }
- try: { spec: { strategy: { type: Recreate } } }
- try: { spec: { strategy: { type: Recreate, rollingUpdate: {} } } }
- { try: { spec: { strategy: { type: Slowly } } }, wording: &struct Kubernetes prints its internal struct }
- try: { spec: { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 0% } } } }
- try: { spec: { strategy: { rollingUpdate: { maxSurge: many, maxUnavailable: 101% } } } }
- patch: &reselect { spec: { selector: { matchLabels: { app: b } } } }
- patch: { metadata: { annotations: { a: b } } }
- { part: status, patch: { metadata: { labels: { a: b } }, status: { replicas: 2, readyReplicas: 1, collisionCount: 1 } } }
- { part: status, patch: &counts { status: { replicas: -1, availableReplicas: 2, observedGeneration: -1, collisionCount: null } } }
- { part: scale, put: { spec: { replicas: 3 } } }
- { part: scale, patch: { spec: { replicas: -1 } } }
- table: {}
- delete: {}

- create: { apiVersion: apps/v1, kind: ReplicaSet, metadata: { name: a }, spec: *spec }
- try: *empty
- try: *broken
- try: *ending
- patch: *reselect
- { part: status, patch: *counts }
- { part: scale, patch: { spec: { replicas: 0 } } }
- { list: {}, query: fieldSelector=status.replicas=0 }
- table: {}
- delete: {}

- create: { apiVersion: v1, kind: ReplicationController, metadata: { name: a }, spec: { template: *template } }
- try: { spec: { template: null, replicas: -1 } }
- try: { metadata: { name: A } }
- patch: *ending
- patch: { spec: { selector: { app: b }, template: { metadata: { labels: { app: b } } } } }
- { part: status, patch: *counts }
- { part: scale, get: {} }
- { list: {}, query: fieldSelector=status.replicas=1 }
- table: {}
- delete: {}

- create: { apiVersion: apps/v1, kind: DaemonSet, metadata: { name: a }, spec: *spec }
- try: { spec: null }
- try: *empty
- try: *broken
- try: *ending
- try: { spec: { updateStrategy: { type: OnDelete, rollingUpdate: {} } } }
- { try: { spec: { updateStrategy: { type: Slowly } } }, wording: *struct }
- try: { spec: { updateStrategy: { rollingUpdate: { maxUnavailable: 0 } }, revisionHistoryLimit: -1 } }
- try: { spec: { updateStrategy: { rollingUpdate: { maxSurge: 101%, maxUnavailable: -1 } } } }
- patch: *reselect
- patch: { spec: { template: { spec: { nodeSelector: { a: b } } } } }
- put: { metadata: { annotations: null }, spec: { minReadySeconds: 1 } }
- { part: status, patch: { status: { numberReady: -1 } } }
- { part: status, patch: { status: { numberReady: 1, desiredNumberScheduled: 2 } } }
- table: {}
- delete: {}

- create: { apiVersion: apps/v1, kind: StatefulSet, metadata: { name: a }, spec: *spec }
- try: { metadata: { name: a.b }, spec: null }
- try: *empty
- try: *broken
- try: *ending
- try: { spec: { podManagementPolicy: Any, serviceName: A, ordinals: { start: -1 }, persistentVolumeClaimRetentionPolicy: { whenScaled: Keep } } }
- try: { spec: { updateStrategy: { type: RollingUpdate } } }
- try: { spec: { updateStrategy: { rollingUpdate: { partition: -1, maxUnavailable: 0 } } } }
- { try: { spec: { updateStrategy: { type: OnDelete, rollingUpdate: {} } } }, wording: *struct }
- { try: { spec: { updateStrategy: { type: Slowly } } }, wording: *struct }
- try: { spec: { volumeClaimTemplates: [{}] } }
- try:
    spec:
      volumeClaimTemplates: [{ metadata: { name: v }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1 } } } }]
      template: { spec: { hostname: A, containers: [{ name: c, image: i, volumeMounts: [{ name: v, mountPath: /v }] }] } }
- patch: { spec: { serviceName: other } }
- patch: { spec: { replicas: 2, revisionHistoryLimit: -1 } }
- { part: status, patch: *counts }
- { part: scale, get: {} }
- table: {}
- delete: {}

- create:
    apiVersion: apps/v1
    kind: ControllerRevision
    metadata: { name: a, ownerReferences: [{ apiVersion: apps/v1, kind: DaemonSet, name: d, uid: u, controller: true }] }
    data: { a: 1 }
- try: { data: null, revision: -1 }
- try: { data: [1] }
- patch: { data: { a: 2 } }
- patch: { revision: 2 }
- table: {}
- delete: {}

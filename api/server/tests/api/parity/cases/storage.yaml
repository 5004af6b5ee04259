# Volumes, claims and the group storage.k8s.io.
- create: { apiVersion: v1, kind: PersistentVolume, metadata: { name: a, finalizers: [kubernetes.io/pv-protection] }, spec: { accessModes: [ReadWriteMany, ReadWriteOnce], capacity: { storage: 1024Mi }, csi: { driver: A.b, volumeHandle: h } } }
- table: {}
- try: { spec: null }
- try: { spec: { accessModes: [X, ReadWriteOncePod, ReadOnlyMany], capacity: { storage: -1, cpu: 0 }, persistentVolumeReclaimPolicy: X, volumeMode: X, storageClassName: A, nodeAffinity: {} } }
- try: { spec: { csi: { driver: "a b", volumeHandle: null, nodePublishSecretRef: { name: A } }, volumeAttributesClassName: "" } }
- try: { spec: { hostPath: { path: /. }, cephfs: {}, persistentVolumeReclaimPolicy: Recycle } }
- try: { spec: { csi: null, local: { path: a/../b }, volumeAttributesClassName: A }, metadata: { annotations: { volume.beta.kubernetes.io/mount-options: ro } } }
- try: { spec: { csi: null, gcePersistentDisk: { partition: 300 }, nodeAffinity: { required: {} } } }
- try: { spec: { csi: null, hostPath: { path: /a } } }
- try: { spec: { csi: null, rbd: { monitors: [m], image: i } } }
- try: { spec: { csi: null, scaleIO: { gateway: g, system: s, volumeName: v } } }
- try: { spec: { csi: null, iscsi: { targetPortal: p, iqn: "iqn.2020-01.a.b:c" } } }
- try: { spec: { csi: null, iscsi: { iqn: x, lun: 300, chapAuthSession: true } } }
- try: { spec: { csi: null, cinder: { secretRef: {} } } }
- try: { spec: { csi: null, nfs: { path: a } } }
- patch: { spec: { volumeMode: Block } }
- patch: { spec: { csi: { volumeHandle: other } } }
  wording: Kubernetes appends a diff of Go structs
- patch: { spec: { csi: { controllerExpandSecretRef: { name: a, namespace: a } }, volumeAttributesClassName: a, claimRef: { name: c, namespace: d } } }
- patch: { spec: { volumeAttributesClassName: null } }
- patch: { spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: beta.kubernetes.io/os, operator: Exists }] }] } } } }
- patch: { spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } } } }
- patch: { spec: { nodeAffinity: null } }
- { patch: { status: { phase: Available, lastPhaseTransitionTime: "2020-01-01T00:00:00Z" } }, part: status }
- { patch: { status: { reason: R, lastPhaseTransitionTime: null } }, part: status }
- { patch: { status: { phase: Bound } }, part: status }
- { list: {}, query: fieldSelector=name=a }
- delete: {}
- table: {}

- create: { apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: a, finalizers: [kubernetes.io/pvc-protection] }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 2Gi } } }, status: { phase: Bound } }
- table: {}
- try: { spec: null }
- try: { spec: { resources: { requests: { storage: 0 } }, storageClassName: A, volumeMode: X, volumeAttributesClassName: A, selector: { matchExpressions: [{}] } } }
- try: { spec: { dataSource: { kind: PersistentVolumeClaim, name: b }, storageClassName: "" } }
- try: { spec: { dataSource: { apiGroup: a.b, kind: Other, name: b } } }
- try: { spec: { dataSourceRef: { apiGroup: a.b, kind: Other, name: b } } }
- try: { spec: { dataSourceRef: { kind: PersistentVolumeClaim, name: b, namespace: other } } }
- try: { spec: { dataSourceRef: { kind: Other }, dataSource: { apiGroup: A, name: b } } }
- patch: { spec: { resources: { requests: { storage: 3Gi } }, volumeMode: Block } }
  wording: Kubernetes appends a diff of Go structs
- patch: { metadata: { annotations: { volume.beta.kubernetes.io/storage-class: a } } }
- patch: { spec: { volumeName: v, storageClassName: a } }
- table: {}
- patch: { spec: { storageClassName: b } }
  wording: Kubernetes appends a diff of Go structs
- { patch: { status: { capacity: { storage: -1 }, allocatedResources: { cpu: 1, storage: -1 }, allocatedResourceStatuses: { "a b": X, a.b/c: NodeResizePending } } }, part: status }
- { patch: { status: { phase: Bound, accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, currentVolumeAttributesClassName: a } }, part: status }
- patch: { spec: { resources: { requests: { storage: 1500Mi } }, volumeAttributesClassName: a } }
- patch: { spec: { resources: { requests: { storage: 1Gi } }, volumeAttributesClassName: "" } }
- table: {}
- create: { apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: b, finalizers: [kubernetes.io/pvc-protection], annotations: { volume.beta.kubernetes.io/storage-class: a } }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1 } } } }
- patch: { metadata: { annotations: null } }
- patch: { metadata: { annotations: null }, spec: { storageClassName: a } }

- create: { apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: a, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }, provisioner: A.b/c }
- table: {}
- try: { provisioner: "A b", parameters: { "": a }, reclaimPolicy: Recycle, volumeBindingMode: "" }
- try: { provisioner: null, allowedTopologies: [{}, { matchLabelExpressions: [{ key: a }, { key: a, values: [b, b] }] }, { matchLabelExpressions: [{ key: a, values: [b] }] }] }
- patch: { provisioner: b, parameters: { a: b }, reclaimPolicy: Retain, volumeBindingMode: WaitForFirstConsumer }
- patch: { allowVolumeExpansion: true, mountOptions: [ro] }
- delete: {}

- create: { apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: { name: a, finalizers: [kubernetes.io/vac-protection] }, driverName: d, parameters: { a: b } }
- table: {}
- patch: { driverName: null, parameters: null }

- create: { apiVersion: storage.k8s.io/v1, kind: VolumeAttachment, metadata: { name: a }, spec: { attacher: d, nodeName: a, source: { persistentVolumeName: v } }, status: { attached: true } }
- table: {}
- try: { spec: null }
- try: { spec: { source: { persistentVolumeName: "" } } }
- try: { spec: { source: { inlineVolumeSpec: {} } } }
- try: { spec: { source: { persistentVolumeName: null, inlineVolumeSpec: { claimRef: {}, capacity: { storage: 1 }, storageClassName: a, volumeMode: Block, persistentVolumeReclaimPolicy: Delete } } } }
- try: { spec: { source: { persistentVolumeName: null, inlineVolumeSpec: { accessModes: [ReadWriteOnce], csi: { driver: d, volumeHandle: h } } } } }
- patch: { spec: { nodeName: b } }
  wording: Kubernetes prints a Go struct
- { patch: { status: { attachError: { errorCode: -1 } } }, part: status }
- { patch: { metadata: { labels: { a: b } }, status: { attached: true } }, part: status }
- delete: {}

- create: { apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: { name: a }, spec: { preventPodSchedulingIfMissing: true } }
- table: {}
- try: { spec: { fsGroupPolicy: X, volumeLifecycleModes: [X], nodeAllocatableUpdatePeriodSeconds: 1, serviceAccountTokenInSecrets: false } }
- try: { spec: { tokenRequests: [{ expirationSeconds: 1 }, {}, { audience: a, expirationSeconds: 5000000000 }] } }
- patch: { spec: { attachRequired: false, volumeLifecycleModes: [Ephemeral] } }
- patch: { spec: { tokenRequests: [{ audience: a }, { audience: b }] } }
- table: {}
- delete: {}

- create: { apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: { name: a }, spec: { drivers: [{ name: d, nodeID: i }] } }
- table: {}
- try: { spec: null }
- try: { spec: { drivers: [{ name: d, topologyKeys: ["", a, a], allocatable: { count: -1 } }, { name: d, nodeID: i }] } }
- patch: { spec: { drivers: [{ name: d, nodeID: j }] } }
  wording: Kubernetes prints a Go struct
- patch: { spec: { drivers: [{ name: d, nodeID: i, allocatable: { count: 1 } }] } }
- delete: {}

- create: { apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: { name: a }, storageClassName: a, capacity: 1024Mi }
- table: {}
- try: { storageClassName: null, capacity: -1, nodeTopology: { matchLabels: { "a b": c } } }
- patch: { storageClassName: b, nodeTopology: {} }
- delete: {}

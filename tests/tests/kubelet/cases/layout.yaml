# The kubelet's directory, in which backup tools, drivers and exporters look for volumes.

layout-of-volumes-without-claims:
  slow: true
  objects:
    - { kind: ConfigMap, metadata: { name: settings }, data: { key: value } }
    - { kind: Secret, metadata: { name: login }, stringData: { key: value } }
  pod:
    volumes:
      - { name: scratch, emptyDir: {} }
      - { name: memory, emptyDir: { medium: Memory } }
      - { name: config, configMap: { name: settings } }
      - { name: secret, secret: { secretName: login } }
      - { name: facts, downwardAPI: { items: [{ path: name, fieldRef: { fieldPath: metadata.name } }] } }
      - { name: mixed, projected: { sources: [{ configMap: { name: settings } }] } }
      - { name: host, hostPath: { path: $FOLDER } }
  container:
    volumeMounts:
      - { name: scratch, mountPath: /scratch, subPath: part }
      - { name: memory, mountPath: /memory }
      - { name: config, mountPath: /config, subPath: key }
      - { name: secret, mountPath: /secret }
      - { name: facts, mountPath: /facts }
      - { name: mixed, mountPath: /mixed }
      - { name: host, mountPath: /host, subPath: part }
  run: exec pause
  steps: &trees
    - until: "pod: Running"
    - node: bash $TOOLS/tree.sh
    - delete: {}
    - until: gone
    - node: bash $TOOLS/tree.sh --gone
  show: []
layout-of-a-local-directory:
  slow: true
  prepare: mkdir disk
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE.new }
      spec: &volume
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        local: { path: $FOLDER/disk }
        nodeAffinity: &here
          required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [$NODE] }] }] }
    - &claim
      kind: PersistentVolumeClaim
      metadata: { name: disk }
      spec: { accessModes: [ReadWriteOnce], storageClassName: $CASE, resources: { requests: { storage: 1Gi } } }
  pod: &claimed { nodeName: null, volumes: [{ name: data, persistentVolumeClaim: { claimName: disk } }] }
  container: &mounts { volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /part, subPath: part }] }
  run: exec pause
  steps: *trees
  show: []
layout-of-a-host-path-claim:
  slow: true
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec: { capacity: { storage: 1Gi }, accessModes: [ReadWriteOnce], storageClassName: $CASE, hostPath: { path: $FOLDER } }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: *trees
  show: []
layout-of-a-local-disk:
  slow: true
  needs: [loop-devices]
  server: &disk exec bash $TOOLS/disk.sh
  objects:
    - { kind: PersistentVolume, metadata: { name: $CASE }, spec: *volume }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: *trees
  show: []
layout-of-a-raw-local-disk:
  slow: true
  needs: [loop-devices]
  server: *disk
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        volumeMode: Block
        local: { path: $FOLDER/disk }
        nodeAffinity: *here
    - &raw-claim
      kind: PersistentVolumeClaim
      metadata: { name: disk }
      spec: { accessModes: [ReadWriteOnce], storageClassName: $CASE, volumeMode: Block, resources: { requests: { storage: 1Gi } } }
  pod: *claimed
  container: &device { volumeDevices: [{ name: data, devicePath: /dev/disk }] }
  run: exec pause
  steps: *trees
  show: []
layout-of-nfs:
  slow: true
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        nfs: { server: this-node, path: $FOLDER }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: *trees
  show: []
layout-of-flex-volume:
  slow: true
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        flexVolume: { driver: example/memory }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: *trees
  show: []
layout-of-csi:
  slow: true
  server: inside_node "$PYTHON" -B $TOOLS/csi_driver.py STAGE_UNSTAGE_VOLUME
  objects:
    - &driver
      apiVersion: storage.k8s.io/v1
      kind: CSIDriver
      metadata: { name: $CASE }
      spec: { attachRequired: false, volumeLifecycleModes: [Persistent, Ephemeral] }
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        csi: { driver: $CASE, volumeHandle: handle }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: *trees
  show: []
layout-of-unstaged-csi:
  slow: true
  server: inside_node "$PYTHON" -B $TOOLS/csi_driver.py
  objects:
    - *driver
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        csi: { driver: $CASE, volumeHandle: handle }
    - *claim
  pod: *claimed
  container: *mounts
  run: exec pause
  steps: [{ until: "pod: Running" }, { node: bash $TOOLS/tree.sh }]
  show: []
  differs:
    because: The kubelet creates a staging directory that the driver never gets, and does not remove it.
    kubelet:
      - "node: plugins/kubernetes.io/csi/layout-of-unstaged-csi/HASH/globalmount: directory"
layout-of-raw-csi:
  slow: true
  needs: [loop-devices]
  server: inside_node "$PYTHON" -B $TOOLS/csi_driver.py STAGE_UNSTAGE_VOLUME & exec bash $TOOLS/disk.sh
  objects:
    - *driver
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        volumeMode: Block
        csi: { driver: $CASE, volumeHandle: handle }
    - *raw-claim
  pod: *claimed
  container: *device
  run: exec pause
  steps: *trees
  show: []
layout-of-inline-drivers:
  slow: true
  server: inside_node "$PYTHON" -B $TOOLS/csi_driver.py
  objects:
    - *driver
  pod:
    volumes:
      - { name: csi, csi: { driver: $CASE } }
      - { name: nfs, nfs: { server: this-node, path: $FOLDER } }
      - { name: flex, flexVolume: { driver: example/memory } }
  container: { volumeMounts: [{ name: csi, mountPath: /csi }, { name: nfs, mountPath: /nfs }, { name: flex, mountPath: /flex }] }
  run: exec pause
  steps: *trees
  show: []

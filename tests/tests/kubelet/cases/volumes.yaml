# Volumes and their mounts: pkg/volume, and makeMounts in pkg/kubelet/kubelet_pods.go.

empty-dir:
  pod: { volumes: &empty [{ name: data, emptyDir: {} }] }
  container: { volumeMounts: &data [{ name: data, mountPath: /data }] }
  run: modes /data; cp /bin/busybox /data/true; can /data/true
  show: [status, logs, status.containerStatuses.0.volumeMounts]
empty-dir-is-shared:
  pod: { volumes: *empty, initContainers: [{ name: init, run: echo text > /data/file, volumeMounts: *data }] }
  container: { volumeMounts: [{ name: data, mountPath: /other, readOnly: true }] }
  run: cat /other/file; can touch /other/new
empty-dir-in-memory:
  pod: { volumes: [{ name: data, emptyDir: { medium: Memory, sizeLimit: 1Mi } }] }
  container: { volumeMounts: *data }
  run: modes /data; mounts /data; stat -f -c %T /data; df -k /data | awk '{ print $2 }'
  differs:
    because: a volume keeps the flags that it has on the node; runc clears them
    only: embedded
    kubelet:
      - "main logs: /data rw"
    trireme:
      - "main logs: /data rw,nosuid,nodev"
empty-dir-in-memory-has-the-pods-limit:
  pod: { volumes: [{ name: data, emptyDir: { medium: Memory, sizeLimit: 1Gi } }] }
  container: { volumeMounts: *data, resources: { limits: { memory: 64Mi } } }
  run: df -k /data | awk '{ print $2 }'
empty-dir-as-shared-memory:
  pod: { volumes: [{ name: data, emptyDir: { medium: Memory, sizeLimit: 128Mi } }] }
  container: { volumeMounts: [{ name: data, mountPath: /dev/shm }] }
  run: df -k /dev/shm | awk '{ print $2 }'
empty-dir-unknown-medium:
  pod: { volumes: [{ name: data, emptyDir: { medium: Tape } }] }
  container: { volumeMounts: *data }
empty-dir-survives-a-restart:
  pod: { volumes: *empty, restartPolicy: OnFailure }
  container: { volumeMounts: *data }
  run: ls /data /tmp; test -e /data/file || { touch /data/file /tmp/file; exit 1; }
  steps: [{ until: "pod: Succeeded" }]
  show: [logs]
fs-group-empty-dirs:
  pod:
    securityContext: { runAsUser: 1000, fsGroup: 5 }
    volumes: [{ name: data, emptyDir: {} }, { name: memory, emptyDir: { medium: Memory } }]
  container:
    volumeMounts:
      - { name: data, mountPath: /data }
      - { name: data, mountPath: /data-part, subPath: part }
      - { name: memory, mountPath: /memory }
      - { name: memory, mountPath: /memory-part, subPath: part }
  run: touch /data/file; modes /data /data/file /data-part /memory /memory-part
fs-group-secret:
  objects: [&login { kind: Secret, metadata: { name: login }, stringData: { user: "ann\n", word: "hidden\n" } }]
  pod:
    securityContext: { runAsUser: 1000, fsGroup: 5 }
    volumes: [{ name: data, secret: { secretName: login, defaultMode: 0o400, items: [{ key: word, path: deep/word }] } }]
  container: { volumeMounts: *data }
  run: modes /data /data/..data /data/deep /data/deep/word; cat /data/deep/word
fs-group-config-map:
  objects: [&settings { kind: ConfigMap, metadata: { name: settings }, data: { a: "one\n", b: "two\n" } }]
  pod: { securityContext: { fsGroup: 5 }, volumes: &config [{ name: data, configMap: { name: settings } }] }
  container: { volumeMounts: *data }
  run: modes /data /data/a
fs-group-leaves-host-path:
  shared: true
  pod: { securityContext: { fsGroup: 5 } }
  run: modes /shared
fs-group-local-volume:
  prepare: &tree mkdir -m 700 disk disk/folder; touch disk/folder/file; chmod 600 disk/folder/file; ln -s absent disk/link
  objects: &claim
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Gi }
        accessModes: [ReadWriteOnce]
        storageClassName: $CASE
        local: { path: $FOLDER/disk }
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } }
    - kind: PersistentVolumeClaim
      metadata: { name: disk }
      spec: { accessModes: [ReadWriteOnce], storageClassName: $CASE, resources: { requests: { storage: 1Gi } } }
  pod: { nodeName: null, securityContext: { fsGroup: 5 }, volumes: &claimed [{ name: data, persistentVolumeClaim: { claimName: disk } }] }
  container: { volumeMounts: *data }
  run: &tree-modes modes /data /data/folder /data/folder/file
  steps: &succeeds [{ until: "pod: Succeeded" }]
  show: &no-events [status, logs]
fs-group-only-if-the-root-differs:
  prepare: mkdir -m 700 disk disk/folder; touch disk/folder/file; chmod 600 disk/folder/file; chgrp 5 disk; chmod 2770 disk
  objects: *claim
  pod: { nodeName: null, securityContext: { fsGroup: 5, fsGroupChangePolicy: OnRootMismatch }, volumes: *claimed }
  container: { volumeMounts: *data }
  run: *tree-modes
  steps: *succeeds
  show: *no-events
claim-read-only:
  prepare: *tree
  objects: *claim
  pod: { nodeName: null, securityContext: { fsGroup: 5 }, volumes: [{ name: data, persistentVolumeClaim: { claimName: disk, readOnly: true } }] }
  container: { volumeMounts: *data }
  run: can touch /data/new; modes /data
  steps: *succeeds
  show: *no-events
claim-of-a-host-path:
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec: { capacity: { storage: 1Gi }, accessModes: [ReadWriteOnce], storageClassName: $CASE, hostPath: { path: $FOLDER/new } }
  pod:
    nodeName: null
    volumes:
      - name: data
        ephemeral:
          volumeClaimTemplate: { spec: { accessModes: [ReadWriteOnce], storageClassName: $CASE, resources: { requests: { storage: 1Gi } } } }
  container: { volumeMounts: *data }
  run: echo text > /data/file; modes /data
  steps: [{ until: "pod: Succeeded" }, { node: cat new/file }]
  show: *no-events
claim-of-a-missing-folder:
  objects: *claim
  pod: { nodeName: null, volumes: *claimed }
  container: { volumeMounts: *data }
  mentions: [/disk]
  ignore: [FailedScheduling]
claim-as-a-block-device:
  slow: true
  prepare: echo content > file; truncate -s 1M file; ln -s $(losetup --find --show file) disk
  objects:
    - kind: PersistentVolume
      metadata: { name: $CASE }
      spec:
        capacity: { storage: 1Mi }
        accessModes: [ReadWriteOnce]
        volumeMode: Block
        storageClassName: $CASE
        local: { path: $FOLDER/disk }
        nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } }
    - kind: PersistentVolumeClaim
      metadata: { name: disk }
      spec: { accessModes: [ReadWriteOnce], volumeMode: Block, storageClassName: $CASE, resources: { requests: { storage: 1Mi } } }
  pod: { nodeName: null, volumes: *claimed }
  container: { volumeDevices: [{ name: data, devicePath: /dev/data }] }
  run: stat -c %F /dev/data; head -n 1 /dev/data; can 'echo > /dev/data'
  steps: [{ until: "pod: Succeeded" }, { show: [status, logs] }, { delete: {} }, { until: gone }, { node: losetup --detach $(readlink disk) }]
  show: []
config-map:
  objects: [{ kind: ConfigMap, metadata: { name: settings }, data: { a: "one\n", .hidden: "" }, binaryData: { blob: AP8K } }]
  pod: { volumes: *config }
  container: { volumeMounts: *data }
  run: cd /data; ls -A | sed 's/^\.\.2.*/..TIME/'; readlink a; modes . ..data a; od -An -tx1 blob; can touch new
config-map-items:
  objects: [*settings]
  pod:
    volumes:
      - name: data
        configMap: { name: settings, defaultMode: 0o440, items: [{ key: a, path: x/y/a, mode: 0o755 }, { key: a, path: again }] }
  container: { volumeMounts: *data }
  run: cd /data; ls; readlink x; modes x x/y x/y/a again
config-map-mode-zero:
  objects: [*settings]
  pod: { volumes: [{ name: data, configMap: { name: settings, defaultMode: 0 } }] }
  container: { volumeMounts: *data }
  run: modes /data/a
config-map-script:
  objects: [{ kind: ConfigMap, metadata: { name: settings }, data: { start: "#!/bin/sh\necho started\n" } }]
  pod: { volumes: [{ name: data, configMap: { name: settings, defaultMode: 0o555 } }] }
  container: { volumeMounts: *data, command: [/data/start] }
config-map-missing:
  pod: { volumes: *config }
  container: { volumeMounts: *data }
  show: [status, warnings, conditions]
  differs:
    because: the node makes the sandbox before the volumes
    kubelet:
      - "condition PodReadyToStartContainers: False"
    trireme:
      - "condition PodReadyToStartContainers: True"
config-map-missing-key:
  objects: [*settings]
  pod: { volumes: [{ name: data, configMap: { name: settings, items: [{ key: absent, path: a }] } }] }
  container: { volumeMounts: *data }
config-map-optional:
  objects: [*settings]
  pod:
    volumes:
      - { name: data, configMap: { name: absent, optional: true } }
      - { name: other, configMap: { name: settings, optional: true, items: [{ key: absent, path: x }, { key: a, path: a }] } }
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: other, mountPath: /other }] }
  run: ls /data /other
config-map-missing-but-not-mounted:
  pod: { volumes: *config }
  run: echo runs
config-map-arrives-later:
  pod: { volumes: *config }
  container: { volumeMounts: *data }
  run: cat /data/a
  steps: [{ until: FailedMount }, { apply: *settings }, { until: "pod: Succeeded" }]
config-map-changes:
  objects: [*settings]
  pod: { volumes: *config }
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /fixed, subPath: a }] }
  run: echo waiting; until [ -e /data/c ]; do sleep 0.3; done; sleep 0.5; ls /data; cat /data/a /fixed
  steps:
    - logged: waiting
    - apply: { kind: ConfigMap, metadata: { name: settings }, data: { a: "changed\n", c: "" } }
    - until: settled
config-map-deleted-before-a-restart:
  slow: true
  objects: [*settings]
  shared: true
  pod: { volumes: *config, restartPolicy: OnFailure }
  container: { volumeMounts: *data }
  run: cat /data/a; [ -e /shared/go ] && exit; until [ -e /shared/go ]; do sleep 0.3; done; exit 1
  steps: [{ logged: one }, { remove: *settings }, { sleep: 2 }, { node: touch go }, { until: "pod: Succeeded" }]
  show: [logs]
secret:
  objects: [*login]
  pod: { volumes: &secret [{ name: data, secret: { secretName: login } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data, readOnly: false }] }
  run: cat /data/*; modes /data /data/word; stat -f -c %T /data; mounts /data
  differs:
    because: a volume keeps the flags that it has on the node; runc clears them
    only: embedded
    kubelet:
      - "main logs: /data ro"
    trireme:
      - "main logs: /data ro,nosuid,nodev"
secret-missing:
  pod: { volumes: *secret }
  container: { volumeMounts: *data }
secret-missing-key:
  objects: [*login]
  pod: { volumes: [{ name: data, secret: { secretName: login, items: [{ key: absent, path: a }] } }] }
  container: { volumeMounts: *data }
secret-optional-arrives-later:
  pod: { volumes: [{ name: data, secret: { secretName: login, optional: true } }] }
  container: { volumeMounts: *data }
  run: ls /data; echo waiting; until [ -e /data/word ]; do sleep 0.3; done; cat /data/word
  steps: [{ logged: waiting }, { apply: *login }, { until: settled }]
downward-api:
  metadata: { labels: { b: two, a: one }, annotations: { note: "say \"é\"\n\ttab \\ \u0007" } }
  pod:
    volumes:
      - name: data
        downwardAPI:
          defaultMode: 0o440
          items:
            - { path: labels, fieldRef: { fieldPath: metadata.labels } }
            - { path: notes, fieldRef: { fieldPath: metadata.annotations } }
            - { path: deep/name, fieldRef: { fieldPath: metadata.name }, mode: 0o400 }
            - { path: memory, resourceFieldRef: { containerName: main, resource: limits.memory, divisor: 1Mi } }
  container: { volumeMounts: *data, resources: { limits: { memory: 64Mi } } }
  run: cd /data; for file in labels deep/name memory; do echo "[$(cat $file; echo ])"; done; grep ^note notes; modes . labels deep/name
downward-api-changes:
  metadata: { labels: { a: one } }
  pod: { volumes: [{ name: data, downwardAPI: { items: [{ path: label, fieldRef: { fieldPath: "metadata.labels['a']" } }] } }] }
  container: { volumeMounts: *data }
  run: echo waiting; until grep two /data/label; do sleep 0.3; done
  steps: [{ logged: waiting }, { patch: { metadata: { labels: { a: two } } } }, { until: settled }]
projected:
  objects: [*settings, *login]
  pod:
    volumes:
      - name: data
        projected:
          defaultMode: 0o444
          sources:
            - configMap: { name: settings, items: [{ key: a, path: conf/a, mode: 0o600 }] }
            - secret: { name: login, items: [{ key: word, path: conf/word }] }
            - downwardAPI: { items: [{ path: name, fieldRef: { fieldPath: metadata.name } }] }
            - configMap: { name: absent, optional: true }
            - secret: { name: absent, optional: true }
  container: { volumeMounts: *data }
  run: cd /data; ls; modes . name conf/*; cat conf/*
projected-last-source-wins:
  objects: [*settings, { kind: Secret, metadata: { name: login }, stringData: { a: "secret\n" } }]
  pod: { volumes: [{ name: data, projected: { sources: [{ configMap: { name: settings } }, { secret: { name: login } }] } }] }
  container: { volumeMounts: *data }
  run: cat /data/a
projected-missing-sources:
  pod: { volumes: [{ name: data, projected: { sources: [{ configMap: { name: absent } }, { secret: { name: gone } }] } }] }
  container: { volumeMounts: *data }
projected-without-sources:
  pod: { volumes: [{ name: data, projected: {} }] }
  container: { volumeMounts: *data }
  run: ls /data
token-default:
  pod: { automountServiceAccountToken: true }
  run: cd /var/run/secrets/kubernetes.io/serviceaccount; modes . *; cat namespace; echo
  steps: *succeeds
  show: *no-events
token-with-audience:
  objects: [{ kind: ServiceAccount, metadata: { name: robot } }]
  pod:
    serviceAccountName: robot
    volumes: &token [{ name: data, projected: { sources: [{ serviceAccountToken: { path: token, audience: vault, expirationSeconds: 700 } }] } }]
  container: { volumeMounts: *data }
  run: |
    claims=$(cut -d . -f 2 /data/token | tr _- /+ | sed 's/$/==/' | base64 -d 2> /dev/null)
    echo "$claims" | grep -oE '"(aud|sub)":[^,}]*|"pod"' | sort
    number() { echo "$claims" | sed "s/.*\"$1\":\([0-9]*\).*/\1/"; }
    expr $(number exp) - $(number iat)
token-of-one-user:
  pod: { securityContext: { runAsUser: 1000 }, volumes: *token }
  container: { volumeMounts: *data }
  run: modes /data/token
token-of-two-users:
  pod: { securityContext: { runAsUser: 1000 }, volumes: *token, initContainers: [{ name: init, run: "true", securityContext: { runAsUser: 7 } }] }
  container: { volumeMounts: *data }
  run: modes /data/token
token-with-fs-group:
  pod: { securityContext: { fsGroup: 5 }, volumes: *token }
  container: { volumeMounts: *data }
  run: modes /data/token
nested-secret-in-config-map:
  objects: [*settings, *login]
  pod: { volumes: [{ name: conf, configMap: { name: settings } }, { name: login, secret: { secretName: login } }] }
  container: { volumeMounts: [{ name: login, mountPath: /etc/app/deep/tls }, { name: conf, mountPath: /etc/app }] }
  run: cat /etc/app/a /etc/app/deep/tls/word; modes /etc/app/deep
nested-token-in-secret:
  objects: [*login]
  pod: { automountServiceAccountToken: true, volumes: *secret }
  container: { volumeMounts: [{ name: data, mountPath: /var/run/secrets }] }
  run: ls /var/run/secrets /var/run/secrets/kubernetes.io/serviceaccount
  steps: *succeeds
  show: *no-events
nested-file-in-empty-dir:
  objects: [*settings]
  pod: { volumes: [{ name: conf, configMap: { name: settings } }, { name: data, emptyDir: {} }] }
  container: { volumeMounts: [{ name: conf, mountPath: /data/deep/a, subPath: a }, { name: data, mountPath: /data }] }
  run: cat /data/deep/a
nested-in-read-only-empty-dir:
  pod: { volumes: [{ name: outer, emptyDir: {} }, { name: inner, emptyDir: {} }] }
  container: { volumeMounts: [{ name: outer, mountPath: /data, readOnly: true }, { name: inner, mountPath: /data/inner }] }
  run: can touch /data/inner/file
  mentions: [/data/inner, read-only file system]
mount-path-relative:
  pod: { volumes: *empty }
  container: { workingDir: /tmp, volumeMounts: [{ name: data, mountPath: config }] }
  run: modes /config
mount-path-untidy:
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: "//a b/./c:d/" }] }
  run: modes '/a b' '/a b/c:d'
mount-path-through-a-link:
  image: { layers: [[{ path: real/ }, { path: link, link: /real }]] }
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: /link/data }] }
  run: modes /real/data
mount-path-hides-the-image:
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: /etc }] }
  run: ls /etc; id
mount-path-folder-on-a-file:
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: /bin/pause }] }
  mentions: [/bin/pause, not a directory]
mount-path-file-on-a-folder:
  objects: [*settings]
  pod: { volumes: *config }
  container: { volumeMounts: [{ name: data, mountPath: /users, subPath: a }] }
  mentions: [/users, not a directory]
mount-path-with-read-only-root:
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: /new/data }], securityContext: { readOnlyRootFilesystem: true } }
  run: can touch /new/data/file
mount-path-of-the-nodes-files:
  objects: [*settings]
  pod: { volumes: *config, hostAliases: [{ ip: 192.0.2.9, hostnames: [db] }] }
  container:
    volumeMounts: [{ name: data, mountPath: /etc/hosts, subPath: a }, { name: data, mountPath: /etc/resolv.conf, subPath: b }]
  run: cat /etc/hosts /etc/resolv.conf
mount-path-own-passwd:
  objects: [{ kind: ConfigMap, metadata: { name: settings }, data: { passwd: "app:x:1234:77::/srv:/bin/sh\n" } }]
  pod: { volumes: *config, securityContext: { runAsUser: 1234 } }
  container: { volumeMounts: [{ name: data, mountPath: /etc/passwd, subPath: passwd }] }
  run: id; echo $HOME
sub-path-folders:
  pod: { volumes: *empty }
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /part, subPath: a/b/ }] }
  run: touch /part/file; find /data; modes /data/a /data/a/b
sub-path-file:
  objects: [*settings]
  pod: { volumes: *config }
  container: { volumeMounts: [{ name: data, mountPath: /etc/app.conf, subPath: a }] }
  run: cat /etc/app.conf; can 'echo > /etc/app.conf'; can test -e /etc/passwd
sub-path-missing-key:
  objects: [*settings]
  pod: { volumes: *config }
  container: { volumeMounts: [{ name: data, mountPath: /etc/app.conf, subPath: absent }] }
  run: stat -c %F /etc/app.conf
sub-path-link-inside:
  pod: { volumes: *empty, initContainers: [{ name: init, volumeMounts: *data, run: "cd /data; mkdir real; touch real/file; ln -s real link" }] }
  container: { volumeMounts: [{ name: data, mountPath: /part, subPath: link }] }
  run: ls /part
sub-path-link-outside:
  pod: { volumes: *empty, initContainers: [{ name: init, volumeMounts: *data, run: ln -s $FOLDER /data/link }] }
  container: { volumeMounts: [{ name: data, mountPath: /part, subPath: link }] }
  mentions: [subPath, data]
sub-path-expression:
  pod: { volumes: *empty }
  container:
    env: [{ name: NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }]
    volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /part, subPathExpr: logs/$(NAME) }]
  run: find /data
sub-path-expression-without-value:
  pod: { volumes: *empty }
  container: { env: [{ name: EMPTY }], volumeMounts: [{ name: data, mountPath: /part, subPathExpr: $(ABSENT)/$(EMPTY) }] }
sub-path-expression-absolute:
  pod: { volumes: *empty }
  container: { env: [{ name: A, value: $FOLDER }], volumeMounts: &expression [{ name: data, mountPath: /part, subPathExpr: $(A) }] }
sub-path-expression-leaves-the-volume:
  pod: { volumes: *empty }
  container: { env: [{ name: A, value: a/../../b }], volumeMounts: *expression }
host-path-without-type:
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/new/folder } }] }
  container: { volumeMounts: *data }
  run: modes /data; mounts /data
host-path-created:
  pod:
    volumes:
      - { name: data, hostPath: { path: $FOLDER/new/folder, type: DirectoryOrCreate } }
      - { name: file, hostPath: { path: $FOLDER/file, type: FileOrCreate } }
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: file, mountPath: /file }] }
  run: stat -c '%n %F %a' /data /file
host-path-file-without-its-folder:
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/absent/file, type: FileOrCreate } }] }
  container: { volumeMounts: *data }
  mentions: [absent/file, no such file]
host-path-missing-folder:
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/absent, type: Directory } }] }
  container: { volumeMounts: *data }
host-path-is-no-file:
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER, type: File } }] }
  container: { volumeMounts: *data }
host-path-is-no-socket:
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER, type: Socket } }] }
  container: { volumeMounts: *data }
host-path-is-no-block-device:
  pod: { volumes: [{ name: data, hostPath: { path: /dev/null, type: BlockDevice } }] }
  container: { volumeMounts: *data }
host-path-link:
  prepare: mkdir real; touch real/file; ln -s real link
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/link, type: Directory } }] }
  container: { volumeMounts: *data }
  run: ls /data
host-path-keeps-its-flags:
  prepare: mkdir disk; mount -t tmpfs -o nosuid,nodev,noexec disk disk
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/disk } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: data, mountPath: /read-only, readOnly: true }] }
  run: mounts /data /read-only
  differs:
    because: a volume keeps the flags that it has on the node; runc clears them
    only: embedded
    kubelet:
      - "main logs: /data rw"
      - "main logs: /read-only ro"
    trireme:
      - "main logs: /data rw,nosuid,nodev,noexec"
      - "main logs: /read-only ro,nosuid,nodev,noexec"
host-path-null-device:
  pod: { volumes: [{ name: data, hostPath: { path: /dev/null, type: CharDevice } }] }
  container: { volumeMounts: [{ name: data, mountPath: /etc/group }] }
  run: can cat /etc/group
host-path-on-a-default-device:
  pod: { volumes: [{ name: data, hostPath: { path: /dev/urandom } }] }
  container: { volumeMounts: [{ name: data, mountPath: /dev/random }] }
  run: stat -c %t:%T /dev/random; head -c 3 /dev/random | wc -c
host-path-device-is-filtered:
  prepare: mknod tunnel c 10 200; mknod loop-control c 10 237
  shared: true
  run: can 'true < /shared/tunnel'; can 'true < /shared/loop-control'
host-path-device-in-privileged-container:
  pod: { volumes: [{ name: data, hostPath: { path: /dev/kmsg } }] }
  container: { volumeMounts: [{ name: data, mountPath: /dev/kmsg }], securityContext: { privileged: true } }
  run: stat -c %t:%T /dev/kmsg
host-path-whole-dev:
  prepare: mkdir dev dev/pts dev/shm dev/mqueue; mknod -m 666 dev/null c 1 3
  pod: { volumes: [{ name: data, hostPath: { path: $FOLDER/dev } }] }
  container: { volumeMounts: [{ name: data, mountPath: /dev }], securityContext: { privileged: true } }
  run: stat -c %t:%T /dev/null
read-only-is-not-recursive:
  prepare: &below mkdir below; mount -t tmpfs below below
  pod: { volumes: &folder [{ name: data, hostPath: { path: $FOLDER } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data, readOnly: true }] }
  run: &write-below can touch /data/file; can touch /data/below/file
  show: &with-mounts [status, logs, status.containerStatuses.0.volumeMounts]
read-only-recursive:
  prepare: *below
  pod: { volumes: *folder }
  container: { volumeMounts: [{ name: data, mountPath: /data, readOnly: true, recursiveReadOnly: Enabled }] }
  run: *write-below
  show: *with-mounts
read-only-recursive-if-possible:
  prepare: *below
  pod: { volumes: *folder }
  container: { volumeMounts: [{ name: data, mountPath: /data, readOnly: true, recursiveReadOnly: IfPossible }] }
  run: *write-below
  show: *with-mounts
propagation-none:
  pod: { volumes: *folder }
  container: { volumeMounts: [{ name: data, mountPath: /data, mountPropagation: None }] }
  run: &receives mounts /data; until [ -e /data/go ]; do sleep 0.2; done; mounts /data/late
  steps: &mount-late [{ logged: /data }, { node: mkdir late; mount -t tmpfs late late; touch go }, { until: settled }]
propagation-from-the-node:
  pod: { volumes: *folder }
  container: { volumeMounts: [{ name: data, mountPath: /data, mountPropagation: HostToContainer }] }
  run: *receives
  steps: *mount-late
propagation-both-ways:
  pod: { volumes: *folder }
  container: { volumeMounts: &both-ways [{ name: data, mountPath: /data, mountPropagation: Bidirectional }], securityContext: { privileged: true } }
  run: mkdir /data/new; mount -t tmpfs new /data/new; touch /data/new/file
  steps: [{ until: settled }, { node: ls new; mountpoint new }]
propagation-between-containers:
  pod:
    volumes: *empty
    initContainers:
      - name: mounter
        restartPolicy: Always
        securityContext: { privileged: true }
        volumeMounts: *both-ways
        run: |
          until [ -e /data/go ]; do sleep 0.2; done
          mkdir /data/new; mount -t tmpfs new /data/new; touch /data/new/file
          until [ -e /data/seen ]; do sleep 0.2; done
          umount /data/new; touch /data/end; exec pause
  container: { volumeMounts: [{ name: data, mountPath: /data, mountPropagation: HostToContainer }] }
  run: cd /data; touch go; for try in $(seq 50); do [ -e new/file ] || sleep 0.2; done; ls new; touch seen; until [ -e end ]; do sleep 0.2; done
  show: [logs]
volume-of-an-image:
  image: &models { scratch: true, layers: [[{ path: models/ }, { path: models/small, text: "weights\n" }, { path: old }], [{ path: .wh.old }]] }
  pod: { volumes: &image [{ name: data, image: { reference: $IMAGE, pullPolicy: IfNotPresent } }] }
  container: { image: $BASE, volumeMounts: *data }
  run: find /data; cat /data/models/small; can touch /data/new
volume-of-an-image-with-sub-path:
  image: *models
  pod: { volumes: *image }
  container: { image: $BASE, volumeMounts: [{ name: data, mountPath: /part, subPath: models }] }
  run: cat /part/small
  show: [logs]
  upstream:
    source: pkg/kubelet/kubelet_pods.go, makeMounts; containerd 2.1 ignores the sub path
    answer: ["main logs: weights"]
volume-of-a-missing-image:
  pod: { volumes: [{ name: data, image: { reference: "127.0.0.1:5000/absent:5", pullPolicy: Never } }] }
  container: { volumeMounts: *data }
  mentions: [absent:5]
  ignore: ["Failed: mentions []"]
  differs:
    because: the event also names the container that mounts the volume
    kubelet:
      - "Warning, ErrImageNeverPull: mentions [absent:5]"
    trireme:
      - "Warning of spec.containers{main}, ErrImageNeverPull: mentions [absent:5]"

# Variables: pkg/kubelet/kubelet_pods.go, makeEnvironmentVariables.

env-defaults:
  container: { command: [sh, -c, "tr '\\0' '\\n' < /proc/1/environ | sort; true"] }
env-values:
  run: vars
  container:
    env: [{ name: PLAIN, value: text }, { name: EMPTY }, { name: LINES, value: "a\nb" }, { name: SIGNS, value: "a=b 'é' \"c\" \\" }]
env-last-duplicate-wins:
  run: vars
  container:
    env: [{ name: A, value: first }, { name: B, value: $(A) }, { name: A, value: $(A)-second }]
env-unusual-names:
  container:
    command: [vars]
    env: [{ name: 1st, value: a }, { name: with.dot-dash, value: b }, { name: "with space", value: c }, { name: "A:B", value: d }]
env-expansion:
  run: vars
  container:
    env:
      - { name: A, value: a }
      - { name: EARLIER, value: x$(A)y$(A) }
      - { name: LATER, value: $(Z) }
      - { name: ESCAPED, value: $$(A) $$$(A) $$ $ $A }
      - { name: BROKEN, value: $(A $() $(A$(A)) }
      - { name: SERVICE, value: $(KUBERNETES_SERVICE_PORT) }
      - { name: OF_IMAGE, value: $(PATH) $(HOSTNAME) }
      - { name: Z, value: z }
env-expands-once:
  run: vars
  container:
    env: [{ name: A, value: a }, { name: B, value: $$(A) }, { name: C, value: $(B) }]
env-in-command-and-args:
  objects: [{ kind: Secret, metadata: { name: login }, stringData: { word: hidden } }]
  container:
    command: [echo, $(A), $$(A)]
    args: [$(WORD), $(MISSING), $(KUBERNETES_SERVICE_HOST), "", end]
    env: [{ name: A, value: a }, { name: WORD, valueFrom: { secretKeyRef: { name: login, key: word } } }]
env-overrides-defaults:
  run: echo $HOME $HOSTNAME $PATH $KUBERNETES_SERVICE_HOST
  container:
    env:
      - { name: HOME, value: /tmp }
      - { name: HOSTNAME, value: other }
      - { name: PATH, value: /bin:/opt }
      - { name: KUBERNETES_SERVICE_HOST, value: api.test }
env-empty-home:
  run: echo "[$HOME]"
  container: { env: [{ name: HOME, value: "" }] }
env-path-without-the-program:
  container: { command: [echo], env: [{ name: PATH, value: /opt }] }
  mentions: [echo, not found]
env-large-value:
  prepare: head -c 100000 /dev/zero | tr '\0' x > big
  steps: [{ node: kubectl create configmap settings --from-file=BIG=big }, { until: "pod: Succeeded" }]
  slow: true
  run: echo ${#BIG}
  container: { envFrom: [{ configMapRef: { name: settings } }] }
  show: [status, logs]
env-config-map-key:
  objects: [{ kind: ConfigMap, metadata: { name: settings }, data: { mode: fast, empty: "", reference: $(MODE) } }]
  run: vars
  container:
    env:
      - { name: MODE, valueFrom: { configMapKeyRef: { name: settings, key: mode } } }
      - { name: EMPTY, valueFrom: { configMapKeyRef: { name: settings, key: empty } } }
      - { name: REFERENCE, valueFrom: { configMapKeyRef: { name: settings, key: reference } } }
env-optional-sources:
  objects: [{ kind: ConfigMap, metadata: { name: settings } }, { kind: Secret, metadata: { name: login } }]
  run: vars
  container:
    envFrom: [{ configMapRef: { name: absent, optional: true } }, { secretRef: { name: absent, optional: true } }]
    env:
      - { name: KEPT, value: earlier }
      - { name: KEPT, valueFrom: { configMapKeyRef: { name: settings, key: absent, optional: true } } }
      - { name: B, valueFrom: { configMapKeyRef: { name: absent, key: a, optional: true } } }
      - { name: C, valueFrom: { secretKeyRef: { name: login, key: absent, optional: true } } }
      - { name: D, valueFrom: { secretKeyRef: { name: absent, key: a, optional: true } } }
      - { name: USES_B, value: $(B) }
env-missing-config-map:
  container: { env: [{ name: A, valueFrom: { configMapKeyRef: { name: absent, key: a } } }] }
env-missing-config-map-key:
  objects: [{ kind: ConfigMap, metadata: { name: settings } }]
  container: { env: [{ name: A, valueFrom: { configMapKeyRef: { name: settings, key: absent } } }] }
env-binary-data-is-no-key:
  objects: [{ kind: ConfigMap, metadata: { name: settings }, binaryData: { blob: YQ== } }]
  container: { env: [{ name: A, valueFrom: { configMapKeyRef: { name: settings, key: blob } } }] }
env-missing-secret:
  container: { env: [{ name: A, valueFrom: { secretKeyRef: { name: absent, key: a } } }] }
env-missing-secret-key:
  objects: [{ kind: Secret, metadata: { name: login } }]
  container: { env: [{ name: A, valueFrom: { secretKeyRef: { name: login, key: absent } } }] }
env-secret-with-zero-byte:
  objects: [{ kind: Secret, metadata: { name: login }, data: { word: YQBi } }]
  container: { env: [{ name: PASSWORD, valueFrom: { secretKeyRef: { name: login, key: word } } }] }
  mentions: [PASSWORD]
env-from-order-and-prefix:
  objects:
    - { kind: ConfigMap, metadata: { name: settings }, data: { A: map, B: map, C: map, 1.odd-key: map }, binaryData: { BLOB: YQ== } }
    - { kind: Secret, metadata: { name: login }, stringData: { B: "secret\n", C: secret } }
  container:
    command: [vars]
    envFrom: [{ configMapRef: { name: settings } }, { secretRef: { name: login } }, { prefix: P_, secretRef: { name: login } }]
    env: [{ name: C, value: own-$(A)-$(C) }]
env-from-missing-config-map:
  container: { envFrom: [{ configMapRef: { name: absent } }] }
env-from-missing-secret:
  container: { envFrom: [{ secretRef: { name: absent } }] }
env-source-arrives-later:
  slow: true
  run: vars
  container: { envFrom: [{ secretRef: { name: late } }] }
  steps:
    - until: CreateContainerConfigError
    - apply: { kind: Secret, metadata: { name: late }, stringData: { A: a } }
    - until: "pod: Succeeded"
env-pod-fields:
  metadata: { labels: { app: web }, annotations: { note: "two words" } }
  run: vars
  container:
    env:
      - { name: NAME, valueFrom: { fieldRef: { apiVersion: v1, fieldPath: metadata.name } } }
      - { name: SPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
      - { name: ID, valueFrom: { fieldRef: { fieldPath: metadata.uid } } }
      - { name: LABEL, valueFrom: { fieldRef: { fieldPath: "metadata.labels['app']" } } }
      - { name: NO_LABEL, valueFrom: { fieldRef: { fieldPath: "metadata.labels['absent']" } } }
      - { name: NOTE, valueFrom: { fieldRef: { fieldPath: "metadata.annotations['note']" } } }
      - { name: WHERE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
      - { name: ACCOUNT, valueFrom: { fieldRef: { fieldPath: spec.serviceAccountName } } }
env-addresses:
  run: vars
  container:
    env: &addresses
      - { name: HOST, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
      - { name: HOSTS, valueFrom: { fieldRef: { fieldPath: status.hostIPs } } }
      - { name: POD, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
      - { name: PODS, valueFrom: { fieldRef: { fieldPath: status.podIPs } } }
env-addresses-in-host-network:
  run: vars
  pod: { hostNetwork: true }
  container: { env: *addresses }
env-zone-and-region:
  pod: { nodeName: null }
  run: vars
  container:
    env:
      - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
      - { name: REGION, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/region']" } } }
  upstream:
    source: plugin/pkg/admission/podtopologylabels/admission.go; the masters do this, whatever the node is
    answer: ["pod: Succeeded", "main: exited with 0, Completed", "main logs: REGION=north", "main logs: ZONE=zone-a"]
env-resources:
  run: vars
  container:
    resources: { requests: { cpu: 15m, memory: 20M, ephemeral-storage: 1Mi }, limits: { cpu: 1500m, memory: 64Mi, ephemeral-storage: 1Gi } }
    env:
      - { name: CPU, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
      - { name: MILLI, valueFrom: { resourceFieldRef: { resource: requests.cpu, divisor: 1m } } }
      - { name: BYTES, valueFrom: { resourceFieldRef: { resource: limits.memory } } }
      - { name: ROUNDED_UP, valueFrom: { resourceFieldRef: { resource: requests.memory, divisor: 1Mi } } }
      - { name: DISK, valueFrom: { resourceFieldRef: { resource: limits.ephemeral-storage, divisor: 1M } } }
      - { name: HUGE, valueFrom: { resourceFieldRef: { resource: limits.hugepages-2Mi } } }
env-resources-without-limits:
  run: echo $REQUEST; can test $CPU -gt 0 | cut -d ' ' -f 1; can test $MEMORY -gt 100 | cut -d ' ' -f 1
  container:
    env:
      - { name: REQUEST, valueFrom: { resourceFieldRef: { resource: requests.cpu } } }
      - { name: CPU, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
      - { name: MEMORY, valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: 1Mi } } }
env-resources-of-another-container:
  run: vars
  pod: { initContainers: [{ name: init, run: "true", resources: { limits: { memory: 32Mi } } }] }
  container: { env: [{ name: OTHER, valueFrom: { resourceFieldRef: { containerName: init, resource: limits.memory } } }] }
env-resources-of-unknown-container:
  container: { env: [{ name: A, valueFrom: { resourceFieldRef: { containerName: absent, resource: limits.memory } } }] }
env-resources-of-the-pod:
  run: vars
  pod: { resources: { requests: { cpu: 10m }, limits: { memory: 96Mi, cpu: 700m } } }
  container:
    env:
      - { name: MEMORY, valueFrom: { resourceFieldRef: { resource: limits.memory, divisor: 1Mi } } }
      - { name: CPU, valueFrom: { resourceFieldRef: { resource: limits.cpu, divisor: 1m } } }
env-service-links:
  objects:
    - kind: Service
      metadata: { name: my-db }
      spec: { clusterIP: 10.96.0.50, ports: [{ name: main-port, port: 5432 }, { name: dns, port: 53, protocol: UDP }] }
    - { kind: Service, metadata: { name: headless }, spec: { clusterIP: None, ports: [{ port: 80 }] } }
    - { kind: Service, metadata: { name: outside }, spec: { type: ExternalName, externalName: example.test } }
  pod: { initContainers: [{ name: wait, run: sleep 1 }] }
  run: vars
env-service-links-off:
  objects: [{ kind: Service, metadata: { name: db }, spec: { clusterIP: 10.96.0.51, ports: [{ port: 5432 }] } }]
  pod: { enableServiceLinks: false }
  run: vars; echo $KUBERNETES_PORT
env-file-key:
  pod:
    volumes: &files [{ name: files, emptyDir: {} }]
    initContainers:
      - name: write
        volumeMounts: &mounted [{ name: files, mountPath: /files }]
        run: |
          printf '%s\n' '# note' '' "A='one two'" "B='x=y'" "A='second'" > /files/vars
  run: vars
  container:
    env:
      - { name: A, valueFrom: { fileKeyRef: { volumeName: files, path: vars, key: A } } }
      - { name: OTHER, valueFrom: { fileKeyRef: { volumeName: files, path: vars, key: B } } }
      - { name: C, valueFrom: { fileKeyRef: { volumeName: files, path: vars, key: C, optional: true } } }
  upstream:
    source: pkg/kubelet/util/env/env_util.go; 1.34 has another syntax
    answer: ["pod: Succeeded", "write: exited with 0, Completed", "main: exited with 0, Completed", "main logs: A=one two", "main logs: OTHER=x=y"]
env-file-key-missing:
  pod:
    volumes: *files
    initContainers: [{ name: write, volumeMounts: *mounted, run: touch /files/vars }]
  container: { env: [{ name: A, valueFrom: { fileKeyRef: { volumeName: files, path: vars, key: ABSENT } } }] }
  mentions: [ABSENT, not found, vars]
env-file-missing:
  pod: { volumes: *files }
  container: { env: [{ name: A, valueFrom: { fileKeyRef: { volumeName: files, path: vars, key: A, optional: true } } }] }
  mentions: [env file]
  upstream:
    source: pkg/kubelet/kubelet_pods.go, makeEnvironmentVariables; 1.34 words it differently
    answer:
      - "pod: Pending"
      - "main: waiting, CreateContainerConfigError: mentions [env file]"
      - "Warning of spec.containers{main}, Failed: mentions [env file]"

# The defaults and the validation of a pod's spec.
- create: { apiVersion: v1, kind: Pod, metadata: { name: a }, spec: { containers: [&c { name: c, image: "i:1" }] } }
- try: { spec: null }
- try: { spec: { restartPolicy: Often, dnsPolicy: Mine, nodeSelector: { "a b": "c d" }, nodeName: A, activeDeadlineSeconds: 0 } }
- try: { spec: { hostname: a.b, subdomain: A, hostAliases: [{ ip: 01.2.3.4, hostnames: [A] }, {}], readinessGates: [{}] } }
- try: { spec: { terminationGracePeriodSeconds: -5, schedulingGroup: { podGroupName: g } }, status: { phase: Running } }

# Containers
- try: { spec: { containers: [{}, { name: A, image: " i", imagePullPolicy: Once, terminationMessagePolicy: Mail }, *c, *c] } }
- try:
    spec:
      containers:
        - { name: a, image: nginx }
        - { name: b, image: "registry:5000/nginx" }
        - { name: c, image: "registry:5000/a/nginx:latest" }
        - { name: d, image: "nginx@sha256:00" }
        - { name: e, image: "nginx:1@sha256:00" }
        - { name: f, image: Upper }
- try: { spec: { initContainers: [*c, { name: i, image: i, lifecycle: {}, startupProbe: {}, restartPolicy: Often }] } }
- try: { spec: { ephemeralContainers: [{ name: e, image: i }] } }
- try:
    spec:
      containers:
        - { name: a, image: i, restartPolicyRules: [{ action: Stop }, { action: Restart, exitCodes: { operator: Is } }] }
        - { name: b, image: i, restartPolicy: Never, restartPolicyRules: [{ action: Restart, exitCodes: { operator: In } }] }
- try:
    spec:
      initContainers: [{ name: h, image: i }, { name: i, image: i, ports: [&p { containerPort: 1, hostPort: 1 }, *p] }]
      containers:
        - { name: a, image: i, ports: [{}, { name: A_, containerPort: 70000, hostPort: -1, protocol: tcp }, *p] }
        - { name: b, image: i, ports: [*p, { name: p, containerPort: 2 }, { name: p, containerPort: 3 }] }
- try: { spec: { hostNetwork: true, containers: [{ name: c, image: i, ports: [{ containerPort: 1 }] }] } }
- try: { spec: { hostNetwork: true, containers: [{ name: c, image: i, ports: [{ containerPort: 1, hostPort: 2 }] }] } }
- try:
    spec:
      containers:
        - name: c
          image: i
          livenessProbe: { httpGet: { port: web } }
          readinessProbe: { grpc: { port: 1 } }
          lifecycle: { preStop: { sleep: { seconds: 0 } }, stopSignal: SIGHUP }
          env: [{ name: 1 a, valueFrom: { fieldRef: { fieldPath: spec.host } } }, { name: b, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }]
- try:
    spec:
      containers:
        - name: a
          image: i
          livenessProbe: { successThreshold: 2, periodSeconds: -1, terminationGracePeriodSeconds: 0 }
          readinessProbe: { exec: {}, tcpSocket: { port: 1 }, terminationGracePeriodSeconds: 1 }
          startupProbe: { httpGet: { port: "1", scheme: FTP, httpHeaders: [{ name: "a b" }] } }
          lifecycle: { postStart: { tcpSocket: {} }, preStop: { sleep: { seconds: 31 } } }
- try:
    spec:
      volumes: [{ name: h, hostPath: { path: / } }]
      containers:
        - name: c
          image: i
          envFrom: [{}, { prefix: "=", configMapRef: { name: a- }, secretRef: {} }, { secretRef: { name: A } }]
          env:
            - { valueFrom: {} }
            - { name: a=b, value: v, valueFrom: { secretKeyRef: {} } }
            - { name: a, valueFrom: { fieldRef: {}, configMapKeyRef: { name: m, key: a/b } } }
            - { name: a, valueFrom: { fieldRef: { apiVersion: v2, fieldPath: metadata.name } } }
            - { name: a, valueFrom: { fieldRef: { fieldPath: metadata.labels } } }
            - { name: a, valueFrom: { fieldRef: { fieldPath: "metadata.labels['a b']" } } }
            - { name: a, valueFrom: { fieldRef: { fieldPath: "spec['a']" } } }
            - { name: a, valueFrom: { fieldRef: { fieldPath: spec } } }
            - { name: a, valueFrom: { resourceFieldRef: { resource: cpu } } }
            - { name: a, valueFrom: { resourceFieldRef: { resource: limits.cpu, divisor: 1k } } }
            - { name: a, valueFrom: { resourceFieldRef: { resource: requests.hugepages-2Mi, divisor: 3 } } }
            - { name: a, valueFrom: { fileKeyRef: {} } }
            - { name: a, valueFrom: { fileKeyRef: { key: k, volumeName: h, path: ../p } } }

# Resources
- try: { spec: { containers: [{ name: c, image: i, resources: { limits: { cpu: 100u, memory: 1024Mi, a.io/gpu: 1, ephemeral-storage: 1Ei } } }] } }
- try:
    spec:
      containers:
        - { name: a, image: i, resources: { limits: { cpu: 1, pods: 0.5 }, requests: { cpu: 2, memory: -1, disk: 1 } } }
        - { name: b, image: i, resources: { limits: { a.io/b: 0.5, requests.a/b: 1 }, requests: { a.io/b: 1, a.io/c: 1 } } }
        - { name: c, image: i, resources: { limits: { hugepages-2Mi: 3Mi, hugepages-0: 1 } } }
        - { name: d, image: i, resources: { claims: [{ name: a }] } }
- try:
    spec:
      resourceClaims: [&claim { name: a, resourceClaimName: A }, *claim, { name: B, resourceClaimTemplateName: b }]
      containers: [{ name: c, image: i, resources: { claims: [{}, &r { name: a, request: R }, *r, { name: a }, { name: z }] } }]
- try: { spec: { resourceClaims: [{ name: a }, { name: b, resourceClaimName: a, resourceClaimTemplateName: b }] } }
  wording: &struct Kubernetes prints its internal struct
- try:
    spec:
      restartPolicy: Never
      initContainers: [{ name: i, image: i, resizePolicy: [&z { resourceName: cpu, restartPolicy: RestartContainer }, *z] }]
      containers: [{ name: c, image: i, resizePolicy: [{}, { resourceName: disk, restartPolicy: Later }] }]
- try:
    spec:
      resources: { limits: { cpu: 4, memory: 1Gi } }
      initContainers:
        - { name: s, image: i, restartPolicy: Always, resources: { requests: { cpu: 500m } } }
        - { name: i, image: i, resources: { requests: { cpu: 2 } } }
      containers: [&large { name: c, image: i, resources: { limits: { cpu: 1, hugepages-2Mi: 4Mi } } }]
- try: { spec: { resources: { limits: { cpu: 1, memory: 1Gi } } } }
- try: { spec: { containers: [*large], resources: { limits: { cpu: 1m, hugepages-2Mi: 2Mi, storage: 1 }, claims: [{ name: a }] } } }

# Volumes
- try:
    spec:
      volumes:
        - { name: a }
        - { name: b, secret: { secretName: s } }
        - { name: c, hostPath: { path: / } }
        - { name: d, downwardAPI: { items: [{ path: p, fieldRef: { fieldPath: metadata.labels } }] } }
        - { name: e, projected: { sources: [{ serviceAccountToken: { path: t } }, { clusterTrustBundle: { path: b } }] } }
        - { name: f, image: { reference: data } }
        - { name: g, rbd: { monitors: [m], image: i } }
        - { name: h, azureDisk: { diskName: d, diskURI: "https://d" } }
        - { name: i, iscsi: { targetPortal: p, iqn: "iqn.2020-01.a.b:c" } }
        - { name: j, ephemeral: &e { volumeClaimTemplate: { spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1 } } } } } }
- try: { spec: { volumes: [{}, { name: v }, { name: v }, { name: V, emptyDir: { sizeLimit: -1 }, secret: {}, cephfs: {}, downwardAPI: {} }] } }
- try: { spec: { volumes: [{ name: v, secret: {}, emptyDir: {} }, { name: v, hostPath: { path: /a/../b, type: Pipe } }] } }
- try:
    spec:
      volumes:
        - { name: a, gitRepo: { directory: /.. } }
        - { name: a, gcePersistentDisk: { partition: 256 } }
        - { name: a, awsElasticBlockStore: {} }
        - { name: a, nfs: {} }
        - { name: a, iscsi: { iqn: a, lun: -1, chapAuthSession: true, initiatorName: eui.1 } }
        - { name: a, glusterfs: {} }
        - { name: a, flocker: { datasetName: a/b, datasetUUID: u } }
        - { name: a, persistentVolumeClaim: {} }
        - { name: a, rbd: {} }
        - { name: a, cinder: { secretRef: {} } }
        - { name: a, cephfs: {} }
        - { name: a, quobyte: { registry: host } }
        - { name: a, fc: { targetWWNs: [a], wwids: [b] } }
        - { name: a, flexVolume: { options: { a.k8s.io/b: c } } }
        - { name: a, azureFile: {} }
        - { name: a, vsphereVolume: {} }
        - { name: a, photonPersistentDisk: {} }
        - { name: a, portworxVolume: {} }
        - { name: a, azureDisk: { kind: Own, cachingMode: All } }
        - { name: a, storageos: { volumeNamespace: A, secretRef: {} } }
        - { name: a, scaleIO: {} }
        - { name: a, csi: { nodePublishSecretRef: { name: A } } }
        - { name: a, image: { pullPolicy: Once } }
- try:
    spec:
      volumes:
        - { name: a, ephemeral: {} }
        - { name: b, ephemeral: { volumeClaimTemplate: { metadata: { name: mine } } } }
        - { name: C, ephemeral: *e }
        - { name: d, persistentVolumeClaim: { claimName: try-a-b } }
- try:
    spec:
      volumes:
        - { name: a, configMap: { defaultMode: 512, items: [{}, { key: k, path: ..data, mode: -1 }] } }
        - { name: b, downwardAPI: { items: [{}, { path: p, resourceFieldRef: {} }, { path: /q, fieldRef: { fieldPath: status.podIP }, resourceFieldRef: {} }] } }
        - name: c
          projected:
            sources:
              - { secret: &keys { name: s, items: [{ key: k, path: p }] }, configMap: *keys }
              - downwardAPI: { items: [{ path: p, fieldRef: { fieldPath: metadata.name } }] }
              - serviceAccountToken: { expirationSeconds: 1 }
              - serviceAccountToken: { expirationSeconds: 5000000000, path: ../t }
- try:
    spec:
      volumes: [{ name: v }, { name: w }]
      containers:
        - name: c
          image: i
          volumeDevices: [{}, { name: w, devicePath: /b }, { name: w, devicePath: /.. }]
          volumeMounts:
            - { name: v, mountPath: /a, subPath: /s, subPathExpr: .., mountPropagation: Bidirectional, recursiveReadOnly: Enabled }
            - { name: x, mountPath: /a, mountPropagation: Up, recursiveReadOnly: Maybe }
            - { name: w, mountPath: /b }

# Scheduling
- try: { spec: { tolerations: [{ key: "a b", operator: Near, effect: Bad }, { value: "a b", tolerationSeconds: 1 }] } }
- try: { spec: { tolerations: [{ operator: Exists, value: v }, { key: k, operator: Gt, value: "1" }] } }
- try: { spec: { nodeName: node, schedulingGates: [{ name: a }, { name: a }, { name: "a b" }] } }
- try: { spec: { affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: {} } } } }
- try:
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - &term
                matchExpressions: [{ key: a, operator: Gt }, { key: a, operator: Exists, values: ["a b"] }, { operator: Is }]
                matchFields: [{ key: a, operator: In }, { key: metadata.name, operator: Exists, values: [A] }]
          preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 101, preference: *term }]
- try:
    metadata: { labels: { a: b } }
    spec:
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: k, namespaces: [A], matchLabelKeys: [a], namespaceSelector: { matchExpressions: [{ key: a, operator: In }] } }
            - { topologyKey: k, labelSelector: { matchLabels: { a: b } }, matchLabelKeys: [a, c], mismatchLabelKeys: [c, "d e"] }
        podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{}] }
- try:
    metadata: { labels: { a: b, c: d } }
    spec:
      topologySpreadConstraints: [&spread { maxSkew: 1, topologyKey: k, whenUnsatisfiable: DoNotSchedule, labelSelector: {}, matchLabelKeys: [a, z] }]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 1, podAffinityTerm: { topologyKey: k, labelSelector: {}, matchLabelKeys: [a], mismatchLabelKeys: [c] } }
- try: { spec: { topologySpreadConstraints: [*spread, *spread, { minDomains: 0, nodeTaintsPolicy: Obey, matchLabelKeys: [a] }] } }

# DNS
- try: { spec: { dnsPolicy: None } }
- try: { spec: { dnsPolicy: None, dnsConfig: {} } }
- try: { spec: { dnsConfig: { nameservers: [a, 1.1.1.1, "::1", 1.1.1.2], searches: [., _a.b., A.], options: [{}] } } }
- try: { spec: { hostnameOverride: A, setHostnameAsFQDN: true, hostNetwork: true } }

# Security
- try: { spec: { securityContext: { fsGroup: -1, runAsUser: 2147483648, supplementalGroups: [-1], fsGroupChangePolicy: A } } }
- try: { spec: { securityContext: { supplementalGroupsPolicy: A, seLinuxChangePolicy: MountOption, seccompProfile: {}, appArmorProfile: {} } } }
- try: { spec: { securityContext: { seccompProfile: { type: Localhost }, appArmorProfile: { type: Localhost, localhostProfile: " a" } } } }
- try: { spec: { securityContext: { seccompProfile: { type: A }, appArmorProfile: &extra { type: Unconfined, localhostProfile: a } } } }
- { try: { spec: { securityContext: { seccompProfile: *extra } } }, wording: *struct }
- try:
    spec:
      hostUsers: false
      hostNetwork: true
      hostIPC: true
      hostPID: true
      shareProcessNamespace: true
      securityContext: { sysctls: [{}, { name: A }, { name: net/core/a }, { name: kernel.sem }, { name: kernel.sem }, { name: fs.mqueue.a }] }
- try: { spec: { containers: [{ name: c, image: i, securityContext: { procMount: Unmasked, runAsGroup: -1 } }] } }
- try: { spec: { containers: [{ name: c, image: i, securityContext: { privileged: true, allowPrivilegeEscalation: false } }] } }
  wording: *struct
- try: { spec: { os: {} } }
- try: { spec: { os: { name: plan9 } } }
- try: { spec: { os: { name: linux }, securityContext: { windowsOptions: { gmsaCredentialSpec: "", gmsaCredentialSpecName: A, runAsUserName: "" } } } }
- try:
    spec:
      os: { name: windows }
      hostUsers: true
      resources: {}
      securityContext: { runAsUser: 0, windowsOptions: { hostProcess: true, runAsUserName: '.a\..' } }
      containers: [*c, { name: d, image: i, securityContext: { privileged: false, windowsOptions: { hostProcess: false, runAsUserName: "a:b" } } }]

# Annotations
- try:
    metadata:
      annotations:
        kubernetes.io/config.mirror: a
        controller.kubernetes.io/pod-deletion-cost: "+1"
        scheduler.alpha.kubernetes.io/tolerations: '[{"key":"a","operator":"Near"}]'
        seccomp.security.alpha.kubernetes.io/pod: mine
        container.seccomp.security.alpha.kubernetes.io/c: localhost//a
        container.apparmor.security.beta.kubernetes.io/z: mine
- try: { metadata: { annotations: { container.apparmor.security.beta.kubernetes.io/c: localhost/a, pod.beta.kubernetes.io/init-containers: "[]" } } }
- try:
    metadata:
      annotations: { container.apparmor.security.beta.kubernetes.io/c: localhost/a, seccomp.security.alpha.kubernetes.io/pod: unconfined }
    spec:
      securityContext: { seccompProfile: { type: RuntimeDefault } }
      containers: [{ name: c, image: i, securityContext: { appArmorProfile: { type: Localhost, localhostProfile: b } } }]

# Templates are not changed by admission, and need not be complete.
- create: { apiVersion: v1, kind: PodTemplate, metadata: { name: t }, template: { metadata: { labels: { a: b } }, spec: { containers: [*large] } } }
- try: { template: { spec: { serviceAccount: old, hostNetwork: true, containers: [{ name: c, image: " ", ports: [{ containerPort: 1 }] }] } } }
- try: { template: { spec: { serviceAccountName: A, priorityClassName: A, runtimeClassName: "", preemptionPolicy: A, overhead: { cpu: -1 } } } }
- try: { template: { metadata: { labels: { "a b": c }, annotations: { "a b": c } }, spec: { ephemeralContainers: [{ name: e, image: i }] } } }
- patch: { template: { spec: { restartPolicy: Never } } }
- patch: { template: { spec: { restartPolicy: Often } } }
- table: {}
- delete: {}

# The PodSecurity admission plug-in. Each `try` of the pod `rough` breaks almost every rule.
- use: { apiVersion: v1, kind: Namespace, metadata: { name: parity } }
- try: { metadata: { labels: { pod-security.kubernetes.io/enforce: strict, pod-security.kubernetes.io/warn-version: v1.01 } } }
- patch: { metadata: { labels: { pod-security.kubernetes.io/audit: "", pod-security.kubernetes.io/enforce-version: "1.30" } } }
- try: { metadata: { labels: { pod-security.kubernetes.io/other: x, pod-security.kubernetes.io/audit-version: v1.99 } } }

- create: &old { apiVersion: v1, kind: Pod, metadata: { name: old }, spec: &shared { hostPID: true, containers: [&plain { name: c, image: i }] } }
- create: { apiVersion: v1, kind: Pod, metadata: { name: older }, spec: *shared }
- create: &simple { apiVersion: v1, kind: Pod, metadata: { name: simple }, spec: { containers: [*plain] } }
- use:
    apiVersion: v1
    kind: Pod
    metadata:
      name: rough
      annotations:
        container.apparmor.security.beta.kubernetes.io/z: unconfined
        seccomp.security.alpha.kubernetes.io/pod: unconfined
        container.seccomp.security.alpha.kubernetes.io/a: docker/default
    spec:
      hostUsers: false
      securityContext:
        runAsUser: 0
        runAsNonRoot: false
        seccompProfile: { type: Unconfined }
        seLinuxOptions: { type: container_engine_t }
        sysctls:
          - { name: net.ipv4.tcp_wmem, value: "1" }
          - { name: kernel.msgmax, value: "1" }
          - { name: net.ipv4.tcp_syncookies, value: "1" }
          - { name: net.ipv4.tcp_fin_timeout, value: "1" }
          - { name: net.ipv4.ip_local_reserved_ports, value: "1" }
      volumes: [{ name: root, hostPath: { path: / } }, { name: far, nfs: { server: s, path: / } }, { name: scratch }]
      initContainers:
        - name: z
          image: i
          restartPolicy: Always
          lifecycle: { preStop: { httpGet: { host: h2, port: 1 } } }
          securityContext: { privileged: true, runAsUser: 0, capabilities: { add: [SYS_TIME, CHOWN] }, seccompProfile: { type: Unconfined } }
      containers:
        - name: a
          image: i
          ports: [{ containerPort: 1, hostPort: 90 }, { containerPort: 2, hostPort: 100 }, { containerPort: 3 }]
          startupProbe: { tcpSocket: { host: h1, port: 1 } }
          securityContext:
            procMount: Unmasked
            seLinuxOptions: { type: spc_t, user: u, role: r }
            capabilities: { add: [NET_RAW, NET_BIND_SERVICE], drop: [ALL] }
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/enforce-version: v1.18 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/enforce-version: v1.27 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/enforce-version: v1.31 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/enforce-version: latest } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: v1.7 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: v1.22 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: v1.34 } } } }
- try: {}
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: latest } } } }
- try: {}

- use: *simple
- try: {}
- try: { spec: { os: { name: windows }, hostNetwork: true, securityContext: { windowsOptions: { hostProcess: true } } } }
- try: { spec: { hostIPC: true, hostPID: true, securityContext: { appArmorProfile: { type: Unconfined } } } }
- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: safe }
    spec:
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers: [{ name: c, image: i, securityContext: &safe { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } } }]
- { strategic: { spec: { ephemeralContainers: [{ name: e, image: i }] } }, part: ephemeralcontainers }
- { strategic: { spec: { ephemeralContainers: [{ name: e, image: i, securityContext: *safe }] } }, part: ephemeralcontainers }

# Only a new image or container checks an existing pod again.
- use: *old
- patch: { metadata: { labels: { a: b } }, spec: { activeDeadlineSeconds: 5 } }
- { patch: { status: { phase: Running } }, part: status }
- strategic: { spec: { containers: [{ name: c, image: new }] } }

# Templates only get warnings.
- create: { apiVersion: v1, kind: PodTemplate, metadata: { name: t }, template: { spec: *shared } }
- create:
    apiVersion: batch/v1
    kind: CronJob
    metadata: { name: c }
    spec: { schedule: "@daily", jobTemplate: { spec: { template: { spec: { restartPolicy: Never, containers: [*plain] } } } } }
- create:
    apiVersion: apps/v1
    kind: Deployment
    metadata: { name: d }
    spec: { selector: { matchLabels: { a: b } }, template: { metadata: { labels: { a: b } }, spec: *shared } }
- patch: { spec: { paused: true } }
- { patch: { spec: { replicas: 2 } }, part: scale }
- { patch: { status: { replicas: 1 } }, part: status }
- { request: PATCH /api/v1/namespaces/parity, type: application/merge-patch+json,
    body: { metadata: { labels: { pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/warn: restricted, pod-security.kubernetes.io/warn-version: v1.20 } } } }
- use: *simple
- try: {}
- try: { spec: { hostNetwork: true } }

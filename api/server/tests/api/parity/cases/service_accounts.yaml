# What a pod gets from its account
- create: &robot { apiVersion: v1, kind: ServiceAccount, metadata: { name: robot }, imagePullSecrets: [{ name: registry }] }
- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: p }
    spec: { serviceAccountName: robot, initContainers: [{ name: i, image: i }], containers: [&plain { name: c, image: i }] }
- try: { spec: { automountServiceAccountToken: false, imagePullSecrets: [{ name: own }] } }
- try: { spec: { serviceAccountName: null } }
- try: { spec: { serviceAccountName: null, automountServiceAccountToken: true } }
- try: { spec: { serviceAccountName: null, serviceAccount: robot } }
- try: { spec: { serviceAccountName: missing } }
- try: { spec: { volumes: [{ name: kube-api-access-own }] } }
- try:
    spec:
      volumes: [{ name: own }]
      containers: [&mounting { name: c, image: i, volumeMounts: [{ name: own, mountPath: /var/run/secrets/kubernetes.io/serviceaccount }] }]
- try: { spec: { volumes: [{ name: own }], initContainers: null, containers: [*mounting] } }

# Mirror pods
- use:
    apiVersion: v1
    kind: Pod
    metadata: { name: mirror, annotations: { kubernetes.io/config.mirror: a } }
    spec: { nodeName: node, containers: [*plain] }
- try: { spec: { serviceAccountName: robot } }
- try: { spec: { imagePullSecrets: [{ name: a }] } }
- try: { spec: { volumes: [{ name: v, projected: { sources: [{ serviceAccountToken: { path: t } }] } }] } }

# Mountable secrets
- create:
    apiVersion: v1
    kind: ServiceAccount
    metadata: { name: strict, annotations: { kubernetes.io/enforce-mountable-secrets: "True" } }
    secrets: [{ name: listed }]
    imagePullSecrets: [{ name: registry }]
- create:
    apiVersion: v1
    kind: Pod
    metadata: { name: strict }
    spec: { serviceAccountName: strict, containers: [*plain], volumes: [{ name: v, secret: { secretName: listed } }] }
- try: { spec: { volumes: [{ name: v, secret: { secretName: registry } }] } }
- try: { spec: { imagePullSecrets: [{ name: registry }, { name: listed }] } }
- try: { spec: { containers: [{ name: c, image: i, env: [{ name: A, valueFrom: { secretKeyRef: { name: other, key: k } } }] }] } }
- try: { spec: { initContainers: [&reading { name: r, image: i, envFrom: [{ secretRef: { name: other } }] }] } }
- { part: ephemeralcontainers, patch: { spec: { ephemeralContainers: [*reading] } }, differs: Kubernetes refuses it with 500 instead of 403 }
- { part: ephemeralcontainers, patch: { spec: { ephemeralContainers: [{ name: e, image: i }] } } }

# Token requests
- create: { apiVersion: v1, kind: Secret, metadata: { name: s } }
- use: *robot
- { part: token, post: {} }
- { part: token, post: {}, query: dryRun=All }
- { part: token, post: { metadata: { name: robot, labels: { a: b } }, spec: { audiences: [a, b], expirationSeconds: 600 } } }
- { part: token, post: { spec: { expirationSeconds: 599 } } }
- { part: token, post: { spec: { expirationSeconds: 0 } } }
- { part: token, post: { spec: { expirationSeconds: 4294967297 } } }
- { part: token, post: { metadata: { name: other } } }
- { part: token, post: { metadata: { namespace: other } } }
- { part: token, post: { metadata: { uid: other } } }
- { part: token, post: { spec: { boundObjectRef: { apiVersion: v1, kind: Pod, name: p }, expirationSeconds: 3607 } } }
- { part: token, post: { spec: { boundObjectRef: { kind: Secret, name: s } } } }
- { part: token, post: { spec: { boundObjectRef: { kind: Pod, name: p, uid: other } } } }
- { part: token, post: { spec: { boundObjectRef: { kind: Pod, name: strict } } } }
- { part: token, post: { spec: { boundObjectRef: { kind: Pod } } } }
- { part: token, post: { spec: { boundObjectRef: { kind: Node, name: missing } } } }
- { part: token, post: { spec: { boundObjectRef: { apiVersion: v1, kind: ConfigMap, name: a } } } }
- { part: token, post: { spec: { boundObjectRef: { apiVersion: apps/v1, kind: Pod, name: p } } } }
- { part: token, get: {} }
- { request: POST /api/v1/namespaces/parity/serviceaccounts/missing/token, body: {} }

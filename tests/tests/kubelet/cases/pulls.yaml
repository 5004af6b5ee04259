# Pulling: pkg/kubelet/images/image_manager.go and pkg/credentialprovider. The private registry's login is user:right.

pull-events:
  image: {}
  run: "true"
  show: [events, status.containerStatuses.0.image, status.containerStatuses.0.imageID]
pull-if-not-present:
  run: "true"
  container: { imagePullPolicy: IfNotPresent }
  mentions: [already present on machine, base:1]
  show: [events]
pull-always:
  run: "true"
  container: { imagePullPolicy: Always }
  show: [events]
pull-never-present:
  run: "true"
  container: { imagePullPolicy: Never }
pull-never-absent:
  container: { image: "127.0.0.1:5000/absent:1", imagePullPolicy: Never }
pull-without-tag:
  image: {}
  run: "true"
  container: { image: "127.0.0.1:5000/$CASE" }
  show: [events, status.containerStatuses.0.image]
  differs:
    because: the status has the image as the pod names it; the kubelet's has the runtime's name for it
    kubelet:
      - "status.containerStatuses.0.image: \"127.0.0.1:5000/pull-without-tag:latest\""
    trireme:
      - "status.containerStatuses.0.image: \"127.0.0.1:5000/pull-without-tag\""
pull-by-digest:
  image: {}
  run: "true"
  container: { image: "127.0.0.1:5000/$CASE@$DIGEST" }
  show: [status, status.containerStatuses.0.imageID]
pull-digest-wins-over-tag:
  image: {}
  run: "true"
  container: { image: "127.0.0.1:5000/$CASE:absent@$DIGEST" }
pull-unknown-tag:
  container: { image: "127.0.0.1:5000/base:absent" }
  mentions: [base:absent, not found]
  ignore: &back-off ["Failed: mentions []"]
  steps: [{ until: Failed to pull }, { until: the pull failed }]
pull-unknown-repository:
  container: { image: "127.0.0.1:5000/absent:1" }
  mentions: [absent:1, not found]
  ignore: *back-off
pull-registry-down:
  container: { image: "127.0.0.1:5002/base:1" }
  mentions: ["127.0.0.1:5002", connection refused]
  ignore: *back-off
  differs:
    because: the kubelet has this reason for an unreachable registry, and reports it with CRI-O
    only: embedded
    kubelet:
      - "main: waiting, the pull failed"
    trireme:
      - "main: waiting, RegistryUnavailable: mentions [127.0.0.1:5002, connection refused]"
pull-back-off:
  slow: true
  container: { image: "127.0.0.1:5000/absent:2" }
  steps: [{ until: "Error: ImagePullBackOff" }]
  ignore: [Failed to pull]
  show: [events]
pull-invalid-name:
  container: { image: "127.0.0.1:5000/Upper:1" }
  mentions: [Upper]
pull-fixed-by-a-new-image:
  run: echo runs
  container: { image: "127.0.0.1:5000/absent:3" }
  steps:
    - until: the pull failed
    - patch: { spec: { containers: [{ name: main, image: $BASE }] } }
    - until: "pod: Succeeded"
  show: [status, logs]
pull-failure-of-one-container:
  run: exec pause
  pod: { containers: [{ name: other, image: "127.0.0.1:5000/absent:4" }] }
  steps: [{ until: "main: running, started, ready" }, { until: the pull failed }]
  show: [status, conditions]
pull-platform:
  image: { platforms: [{ os: windows }, { architecture: s390x }, { os: unknown, architecture: unknown }, {}] }
  run: echo $ENTRY
pull-platform-variant:
  needs: [x86-kernel]
  image: { platforms: [{ variant: v4 }, {}] }
  run: echo $ENTRY
pull-platform-not-given:
  image: { platforms: [null] }
  run: echo $ENTRY
pull-platform-missing:
  image: { platforms: [{ architecture: s390x }] }
  mentions: [platform]
  ignore: *back-off
pull-private-without-secret:
  image: {}
  container: { image: $PRIVATE }
  mentions: [Failed to pull, "127.0.0.1:5001"]
  ignore: *back-off
pull-secret:
  <<: &private
    image: {}
    run: echo runs
    container: { image: $PRIVATE }
    pod: { imagePullSecrets: [{ name: login }] }
  objects:
    - &right
      kind: Secret
      metadata: { name: login }
      type: kubernetes.io/dockerconfigjson
      stringData: { .dockerconfigjson: '{"auths": {"127.0.0.1:5001": {"username": "user", "password": "right"}}}' }
pull-secret-auth-field:
  <<: *private
  objects:
    - <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"127.0.0.1:5001": {"username": "x", "password": "y", "auth": "dXNlcjpyaWdodA"}}}' }
pull-secret-old-format:
  <<: *private
  objects:
    - <<: *right
      type: kubernetes.io/dockercfg
      stringData: { .dockercfg: '{"127.0.0.1:5001": {"auth": "dXNlcjpyaWdodA==", "email": "a@example.test"}}' }
pull-secret-with-url:
  <<: *private
  objects:
    - <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"https://127.0.0.1:5001/v1/": {"auth": "dXNlcjpyaWdodA=="}}}' }
pull-secret-with-wildcard-and-path:
  <<: *private
  objects:
    - <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"*.0.0.1:5001/pull-secret": {"auth": "dXNlcjpyaWdodA=="}}}' }
pull-secret-with-capital-keys:
  <<: *private
  objects:
    - <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"127.0.0.1:5001": {"Username": "user", "Password": "right"}}}' }
pull-secret-for-another-port:
  <<: *private
  objects:
    - <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"127.0.0.1": {"auth": "dXNlcjpyaWdodA=="}}}' }
  show: [status]
pull-secret-of-wrong-type:
  <<: *private
  objects: [{ <<: *right, type: Opaque }]
  show: [status]
  differs:
    because: the pod names the Secret, so its type is no reason to skip it without a word
    kubelet:
      - "pod: Pending"
      - "main: waiting, the pull failed"
    trireme:
      - "pod: Succeeded"
      - "main: exited with 0, Completed"
pull-secret-wrong-password:
  <<: *private
  objects:
    - &wrong
      <<: *right
      stringData: { .dockerconfigjson: '{"auths": {"127.0.0.1:5001": {"username": "user", "password": "wrong"}}}' }
  mentions: [Failed to pull, "401"]
  ignore: *back-off
pull-secrets-are-tried-in-turn:
  <<: *private
  objects: [*right, { <<: *wrong, metadata: { name: old } }]
  pod: { imagePullSecrets: [{ name: absent }, { name: old }, { name: "" }, { name: login }] }
pull-secret-of-the-service-account:
  <<: *private
  objects: [*right, { kind: ServiceAccount, metadata: { name: puller }, imagePullSecrets: [{ name: login }] }]
  pod: { serviceAccountName: puller }

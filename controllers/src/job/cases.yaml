# Each case is a Job and steps. A step does one thing, and a second later the Job must look like `then`.
#
# exit: [POD, CODE]   evict: POD   pod: [POD, PATCH]   spec: PATCH   wait: SECONDS   stop: all (terminating pods end)
# POD counts the active pods, ordered by index and age. `then` has their indexes, the status, and the conditions that are true.

- name: the pause doubles after each failure and ends with a success
  spec: { completions: 2 }
  steps:
    - { exit: [0, 1], then: "[] failed=1" }
    - { wait: 10, then: "[_] failed=1" }
    - { exit: [0, 1] }
    - { wait: 15, then: "[] failed=2" }
    - { wait: 5, then: "[_] failed=2" }
    - { exit: [0, 0], then: "[_] succeeded=1 failed=2" }
    - { exit: [0, 0], then: "[] succeeded=2 failed=2 SuccessCriteriaMet Complete (CompletionsReached)" }

- name: a work queue ends with its last pod
  spec: { parallelism: 2 }
  steps:
    - { exit: [0, 0], then: "[_] succeeded=1" }
    - { exit: [0, 1], then: "[] succeeded=1 failed=1 SuccessCriteriaMet Complete (CompletionsReached)" }

- name: a Job has failed only when its pods have ended
  spec: { parallelism: 2, backoffLimit: 0 }
  steps:
    - { exit: [0, 1], then: "[] terminating=1 failed=2 FailureTarget (BackoffLimitExceeded)" }
    - { stop: all, then: "[] failed=2 FailureTarget Failed (BackoffLimitExceeded)" }

- name: restarts count with OnFailure
  spec: { backoffLimit: 2, template: { spec: { restartPolicy: OnFailure } } }
  steps:
    - { pod: [0, { status: { containerStatuses: [{ restartCount: 1 }] } }], then: "[_]" }
    - pod: [0, { status: { initContainerStatuses: [{ restartCount: 1 }] } }]
      then: "[] terminating=1 failed=1 FailureTarget (BackoffLimitExceeded)"

- name: a suspension fails no pod and restarts the deadline
  spec: { activeDeadlineSeconds: 60 }
  steps:
    - { spec: { suspend: true }, then: "[] terminating=1 Suspended (JobSuspended)" }
    - { stop: all }
    - { wait: 100 }
    - { spec: { suspend: false } }
    - { wait: 55, then: "[_]" }
    - { wait: 5, then: "[] terminating=1 failed=1 FailureTarget (DeadlineExceeded)" }

- name: a Job fails while it is suspended
  spec: { backoffLimit: 0, podReplacementPolicy: Failed }
  steps:
    - { evict: 0 }
    - { wait: 20, then: "[] terminating=1" }
    - { spec: { suspend: true } }
    - { stop: all, then: "[] failed=1 Suspended FailureTarget Failed (BackoffLimitExceeded)" }

- name: by default a terminating pod has failed
  spec: { activeDeadlineSeconds: 9223372036854775807 }
  steps:
    - { evict: 0 }
    - { wait: 10, then: "[_] terminating=1 failed=1" }
    - { stop: all, then: "[_] failed=1" }

- name: pod failure policy
  spec:
    parallelism: 3
    podFailurePolicy:
      rules:
        - { action: Ignore, onPodConditions: [{ type: DisruptionTarget, status: "True" }] }
        - { action: FailJob, onExitCodes: { operator: In, values: [1], containerName: other } }
        - { action: FailJob, onExitCodes: { operator: NotIn, values: [1] } }
  steps:
    - { pod: [0, { status: { phase: Failed, conditions: [{ type: DisruptionTarget, status: "True" }] } }], then: "[_ _]" }
    - { exit: [0, 1], then: "[_] failed=1" }
    - { exit: [0, 2], then: "[] failed=2 FailureTarget Failed (PodFailurePolicy)" }

- name: an elastic Job forgets the indexes that it loses
  spec: { completionMode: Indexed, completions: 5, parallelism: 5 }
  steps:
    - { exit: [1, 0] }
    - { exit: [2, 0], then: "[0 2 4] succeeded=2 completedIndexes=1,3" }
    - { exit: [1, 0], then: "[0 4] succeeded=3 completedIndexes=1-3" }
    - { spec: { completions: 3, parallelism: 3 }, then: "[0] terminating=1 succeeded=2 completedIndexes=1,2" }
    - { spec: { completions: 4, parallelism: 4 }, then: "[0 3] terminating=1 succeeded=2 completedIndexes=1,2" }

- name: one pod for each index
  spec: { completionMode: Indexed, completions: 2147483647, parallelism: 2 }
  steps:
    - { pod: [1, { metadata: { annotations: { batch.kubernetes.io/job-completion-index: "0" } } }], then: "[0 1] terminating=1" }

- name: success policy
  spec: { completionMode: Indexed, completions: 4, parallelism: 4, successPolicy: { rules: [{ succeededIndexes: 1-3, succeededCount: 2 }] } }
  steps:
    - { exit: [0, 0] }
    - { exit: [0, 0], then: "[2 3] succeeded=2 completedIndexes=0,1" }
    - { exit: [0, 0], then: "[] terminating=1 succeeded=3 completedIndexes=0-2 SuccessCriteriaMet (SuccessPolicy)" }
    - { stop: all, then: "[] succeeded=3 completedIndexes=0-2 SuccessCriteriaMet Complete (SuccessPolicy)" }

- name: limits for each index
  spec:
    { completionMode: Indexed, completions: 3, parallelism: 2, backoffLimitPerIndex: 1, maxFailedIndexes: 1,
      podFailurePolicy: { rules: [{ action: FailIndex, onExitCodes: { operator: In, values: [42] } }] } }
  steps:
    - { exit: [0, 1], then: "[1]" }
    - { wait: 10, then: "[0 1] failed=1" }
    - { exit: [0, 1], then: "[1 2] failed=2 failedIndexes=0" }
    - { exit: [1, 42], then: "[] terminating=1 failed=4 failedIndexes=0,2 FailureTarget (MaxFailedIndexesExceeded)" }

- name: adoption and release
  spec: {}
  steps:
    - { pod: [0, { metadata: { labels: { job: other } } }], then: "[_]" }
    - pod: [0, { metadata: { ownerReferences: [], finalizers: [] }, status: { phase: Succeeded } }]
      then: "[] succeeded=1 SuccessCriteriaMet Complete (CompletionsReached)"

- name: managed by another controller
  spec: { managedBy: example.com/queue }
  steps: [{ then: "[]" }]

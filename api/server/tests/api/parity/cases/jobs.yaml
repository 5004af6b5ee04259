# Job and CronJob.
- create:
    apiVersion: batch/v1
    kind: Job
    metadata: { name: a }
    spec: { template: &template { spec: { restartPolicy: Never, containers: [{ name: c, image: i }] } } }
- try: { spec: null }
- try: { spec: { parallelism: 2, template: { metadata: { labels: { a: b } } } } }
  ignore: [metadata.managedFields]
  because: the labels that a job inherits from its template have no owner
- try: { metadata: { labels: { a: b } }, spec: { template: { metadata: { labels: { a: b } } } } }
- try: { spec: { selector: { matchLabels: { a: b } }, template: { metadata: { labels: { job-name: other } } } } }
- try: { spec: { manualSelector: true } }
- try: { spec: { manualSelector: true, selector: {} } }
- try: { spec: { parallelism: -1, completions: -1, backoffLimit: -1, ttlSecondsAfterFinished: -1, maxFailedIndexes: -1 } }
- try: { spec: { managedBy: me, completionMode: Some, podReplacementPolicy: Soon, template: { spec: { restartPolicy: Often } } } }
- try: { spec: { completionMode: Indexed, parallelism: 100001 } }
- try: { metadata: { name: a.b }, spec: { completionMode: Indexed, completions: 100001, parallelism: 10001, backoffLimitPerIndex: 1 } }
- try: { spec: { completionMode: Indexed, completions: 100001, maxFailedIndexes: 100002, backoffLimitPerIndex: 1 } }
- try: { spec: { podFailurePolicy: { rules: [{ action: Ignore, onPodConditions: [{ type: DisruptionTarget }] }] } } }
- try:
    spec:
      podReplacementPolicy: TerminatingOrFailed
      template: { spec: { restartPolicy: OnFailure } }
      podFailurePolicy:
        rules:
          - {}
          - { action: FailIndex, onExitCodes: {}, onPodConditions: [{ type: "a b", status: Maybe }] }
          - { action: Stop, onExitCodes: { operator: In, containerName: z, values: [2, 2, 0] } }
- { try: { spec: { successPolicy: {} } }, wording: &struct Kubernetes prints its internal struct }
- try: { spec: { completionMode: Indexed, successPolicy: {} } }
- try:
    spec:
      completionMode: Indexed
      completions: 5
      successPolicy:
        rules:
          - {}
          - { succeededIndexes: "0,2-3", succeededCount: 6 }
          - { succeededIndexes: "2,1" }
          - { succeededIndexes: 1-2-3 }
          - { succeededIndexes: 1-5 }
          - { succeededIndexes: "1,", succeededCount: -1 }
- patch: { spec: { completions: 2, managedBy: a.io/b } }
- { patch: &move { spec: { template: { spec: { nodeSelector: { a: b } } } } }, wording: *struct }
- patch: { spec: { suspend: true, parallelism: 2 } }
- patch: *move
- strategic: { spec: { template: { spec: { containers: [{ name: c, resources: { requests: { cpu: 1 } } }] } } } }
- { patch: { spec: { template: { spec: { hostname: h } } } }, wording: *struct }
- patch: { spec: { template: { metadata: { labels: { job-name: null } } } } }
- table: {}
- { part: status, patch: { status: { failed: -1, ready: 1, completedIndexes: "0", failedIndexes: "", uncountedTerminatedPods: { succeeded: [a, ""], failed: [a] } } } }
- { part: status, patch: { status: { active: 1, terminating: 1, conditions: [&complete { type: Complete, status: "True" }, { type: Failed, status: "True" }] } } }
- { part: status, patch: { status: { startTime: &late "2020-01-01T00:05:00Z", completionTime: &early "2020-01-01T00:00:00Z" } } }
- { part: status, patch: { status: { succeeded: 1, startTime: *early, completionTime: *late, conditions: [*complete, { type: SuccessCriteriaMet, status: "True" }] } } }
- { part: status, patch: { status: { succeeded: 0, completionTime: *early, conditions: null } } }
- { list: {}, query: fieldSelector=status.successful=1 }
- table: {}
- delete: {}

- create:
    apiVersion: batch/v1
    kind: Job
    metadata: { name: indexed }
    spec: { completionMode: Indexed, completions: 5, backoffLimitPerIndex: 1, template: *template }
- patch: { spec: { completions: 9 } }
- patch: { spec: { completions: 9, parallelism: 9 } }
- { part: status, patch: { status: { completedIndexes: "0,3-6", failedIndexes: "1,5-7" } } }
- { part: status, patch: { status: { completedIndexes: "9", failedIndexes: a } } }
- { part: status, patch: { status: { completedIndexes: "0,3-4", failedIndexes: "1,5-7", succeeded: 3, startTime: *early } } }
- { part: status, patch: { status: { succeeded: 2, startTime: *late } } }

- create:
    apiVersion: batch/v1
    kind: CronJob
    metadata: { name: a }
    spec: { schedule: "*/5 1-3,7 ? JAN-mar sun", timeZone: Europe/Athens, jobTemplate: { spec: { template: *template } } }
- try: { metadata: { name: a-name-that-leaves-no-room-for-the-time-of-the-job-in-it }, spec: null }
- try: { spec: { concurrencyPolicy: Queue, startingDeadlineSeconds: -1, failedJobsHistoryLimit: -1 } }
- try: { spec: { jobTemplate: { spec: { selector: {}, manualSelector: true, backoffLimitPerIndex: 1 } } } }
- try: { spec: { schedule: "@every 1h30m", timeZone: UTC } }
- try: { spec: { schedule: "@daily", timeZone: europe/athens } }
- try: { spec: { schedule: "@often", timeZone: "" } }
- try: { spec: { schedule: "@every day", timeZone: Local } }
- try: { spec: { schedule: "* * * *", timeZone: ../etc } }
- try: { spec: { schedule: "TZ=UTC * * * * *", timeZone: Etc/GMT+1 } }
- try: { spec: { schedule: "60 * * * *" } }
- try: { spec: { schedule: "60/2 * * * *" } }
- try: { spec: { schedule: "* * 0 * *" } }
- try: { spec: { schedule: "* * * * 7" } }
- try: { spec: { schedule: "* * * mon *" } }
- try: { spec: { schedule: "*/0 * * * *" } }
- try: { spec: { schedule: "*/-1 * * * *" } }
- try: { spec: { schedule: "1/2/3 * * * *" } }
- try: { spec: { schedule: "1-2-3 * * * *" } }
- patch: { spec: { schedule: "-1 * * * *" } }
- patch: { spec: { suspend: true } }
- { part: status, patch: { status: { active: [{ name: a }], lastScheduleTime: *early } } }
- table: {}
- delete: {}

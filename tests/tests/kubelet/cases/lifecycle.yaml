# Hooks, init containers, restarts and the end of a pod: pkg/kubelet/kuberuntime and pkg/kubelet/lifecycle/handlers.go.

post-start-comes-before-the-next-container:
  shared: true
  run: exec pause
  container: { lifecycle: { postStart: { exec: { command: [sh, -c, "sleep 1; echo hook >> /shared/log"] } } } }
  pod: { containers: [{ name: second, run: echo second >> /shared/log }] }
  steps: [{ until: "second: exited" }, { node: cat log }]
post-start-fails:
  container: { command: [sleep, "1000"], lifecycle: { postStart: { exec: { command: [sh, -c, "echo hidden; exit 3"] } } } }
  steps: &failed [{ until: "pod: Failed" }]
  show: [status, events]
  ignore: &start [Pulled, Created, "Started:"]
post-start-missing-program:
  container: { command: [sleep, "1000"], lifecycle: { postStart: { exec: { command: [absent] } } } }
  steps: *failed
post-start-is-not-expanded:
  shared: true
  run: exec pause
  container: { env: [{ name: A, value: a }], lifecycle: { postStart: { exec: { command: [sh, -c, "echo '$(A)' $A > /shared/log"] } } } }
  steps: [{ until: running }, { node: cat log }]
post-start-http:
  shared: true
  run: exec pause
  pod: { initContainers: &server [{ name: server, restartPolicy: Always, run: exec serve, startupProbe: { periodSeconds: 1, failureThreshold: 60, tcpSocket: { port: 8080 } } }] }
  container: { lifecycle: { postStart: { httpGet: { port: 8080, path: /status/500, httpHeaders: [{ name: x-a, value: b }] } } } }
  steps: [{ until: "main: running" }, { node: kubectl exec app -c server -- sh -c 'sort /tmp/request' }]
  ignore: [Unhealthy, "Connection: close"]
  differs:
    because: a hook uses its connection once, and has no use for a compressed answer
    kubelet:
      - "node: Accept-Encoding: gzip"
post-start-http-follows-redirects:
  shared: true
  run: exec pause
  pod: { initContainers: *server }
  container: { lifecycle: { postStart: { httpGet: { port: 8080, path: /to/other } } } }
  steps: [{ until: "main: running" }, { node: cat log }]
  ignore: [Unhealthy]
post-start-http-refused:
  container: { command: [sleep, "1000"], lifecycle: { postStart: { httpGet: { port: 8080 } } } }
  steps: *failed
post-start-https-falls-back-to-http:
  run: exec pause
  pod:
    initContainers:
      - name: server
        restartPolicy: Always
        run: printf 'HTTP/1.1 200 OK\r\nContent-Length:0\r\n\r\n' > /tmp/raw; exec nc -ll -p 8080 -e sh -c 'head -c 5 > /dev/null; cat /tmp/raw; sleep 1'
        startupProbe: { periodSeconds: 1, failureThreshold: 60, tcpSocket: { port: 8080 } }
  container: { lifecycle: { postStart: { httpGet: { scheme: HTTPS, port: 8080 } } } }
  steps: [{ until: "main: running" }]
  ignore: [Unhealthy, server logs]
  differs:
    because: upstream's source has this event, although the recorded kubelet did not send it
    trireme:
      - "Warning, LifecycleHTTPFallback: request to HTTPS lifecycle hook POD_IP:8080 got HTTP response, retry with HTTP succeeded"
post-start-sleep:
  run: exec pause
  container: { lifecycle: { postStart: { sleep: { seconds: 1 } } } }
  steps: [{ until: running }]
post-start-tcp:
  container: { command: [sleep, "1000"], lifecycle: { postStart: { tcpSocket: { port: 8080 } } } }
  steps: *failed
pre-stop-comes-before-the-signal:
  <<: &stopped
    shared: true
    run: exec signals main
    pod: { terminationGracePeriodSeconds: 20 }
    steps: [{ logged: listening }, { delete: {} }, { until: gone }, { node: cat log }]
    show: [status, warnings]
  container: { lifecycle: { preStop: { exec: { command: [sh, -c, "sleep 1; echo hook >> /shared/log"] } } } }
pre-stop-fails:
  <<: *stopped
  container: { lifecycle: { preStop: { exec: { command: ["false"] } } } }
pre-stop-outlasts-the-grace-period:
  <<: *stopped
  pod: { terminationGracePeriodSeconds: 2 }
  container: { lifecycle: { preStop: { exec: { command: [sleep, "1000"] } } } }
  show: [status]
pre-stop-sleep:
  <<: *stopped
  pod: { terminationGracePeriodSeconds: 20, containers: [{ name: other, run: exec signals other }] }
  container: { lifecycle: { preStop: { sleep: { seconds: 3 } } } }
  steps: &both-stop [{ logged: listening }, { until: "Ready: True" }, { sleep: 1 }, { delete: {} }, { until: gone }, { node: cat log }]
pre-stop-sleep-zero:
  <<: *stopped
  container: { lifecycle: { preStop: { sleep: { seconds: 0 } } } }
pre-stop-http:
  <<: *stopped
  run: serve & exec signals main
  container: { ports: [{ name: web, containerPort: 8080 }], lifecycle: { preStop: { httpGet: { port: web, path: /drain } } } }
  steps: *both-stop
pre-stop-not-after-an-exit:
  shared: true
  run: echo main > /shared/log
  container: { lifecycle: { preStop: { exec: { command: [sh, -c, echo hook >> /shared/log] } } } }
  steps: [{ until: settled }, { delete: {} }, { until: gone }, { node: cat log }]
  show: [warnings]
stop-kills-after-the-grace-period:
  container: { command: [sleep, "1000"] }
  steps: [{ until: running }, { delete: {} }, { until: Killing }, { until: gone }]
  show: [status, conditions, events]
  ignore: *start
stop-by-force:
  <<: *stopped
  steps: [{ logged: listening }, { delete: { gracePeriodSeconds: 0 } }, { node: "until cat log 2> /dev/null; do sleep 0.2; done" }]
  show: []
stop-signals-only-the-first-process:
  <<: *stopped
  run: signals child & trap 'sleep 1; echo main got TERM >> /shared/log; exit 0' TERM; wait
stop-a-pod-that-never-started:
  container: { envFrom: [{ secretRef: { name: absent } }] }
  steps: [{ until: settled }, { delete: {} }, { until: gone }]
  show: [status]
stop-during-an-init-container:
  <<: *stopped
  run: echo main >> /shared/log
  pod: { terminationGracePeriodSeconds: 20, initContainers: [{ name: init, run: exec signals init }] }
  steps: [{ until: "init: running" }, { sleep: 1 }, { delete: {} }, { until: gone }, { node: cat log }]
deadline:
  run: "trap 'exit 0' TERM; echo ready; pause & wait"
  pod: { activeDeadlineSeconds: 600, restartPolicy: Always }
  steps: [{ until: running }, { logged: ready }, { patch: { spec: { activeDeadlineSeconds: 1 } } }, { until: "pod: Failed" }, { until: "main: exited" }]
  show: [status, events]
  ignore: *start
init-containers-run-in-turn:
  shared: true
  run: cat /shared/log
  pod: { initContainers: [{ name: b, run: "sleep 0.5; echo b >> /shared/log" }, { name: a, run: echo a >> /shared/log }] }
  show: [status, conditions, logs, status.initContainerStatuses.0.ready, status.initContainerStatuses.0.started]
init-container-runs:
  pod: { initContainers: [{ name: first, run: exec pause }, { name: second, run: "true" }] }
  steps: [{ until: "first: running" }]
  show: [status, conditions]
init-container-fails:
  pod: { initContainers: [{ name: init, run: exit 3 }] }
  show: [status, conditions, warnings]
init-container-is-retried:
  shared: true
  run: echo runs
  pod: { restartPolicy: OnFailure, initContainers: [{ name: init, run: "! mkdir /shared/once 2> /dev/null" }] }
  steps: &succeeds [{ until: "pod: Succeeded" }]
  show: [logs, status.initContainerStatuses.0.restartCount]
init-container-does-not-run-again:
  shared: true
  run: cat /shared/log; ! mkdir /shared/once 2> /dev/null
  pod: { restartPolicy: OnFailure, initContainers: [{ name: init, run: echo init >> /shared/log }] }
  steps: *succeeds
  show: [logs]
sidecar-starts-first-and-stops-last:
  shared: true
  run: echo main >> /shared/log
  pod:
    terminationGracePeriodSeconds: 20
    initContainers:
      - { name: first, restartPolicy: Always, run: exec signals first, startupProbe: &listens { periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 60, exec: { command: [test, -e, /tmp/listening] } } }
      - { name: second, restartPolicy: Always, run: exec signals second, startupProbe: *listens }
  steps: [{ until: settled }, { until: "first: exited" }, { node: cat log }]
  show: [status]
sidecar-pre-stop-runs-at-once:
  <<: *stopped
  run: trap 'sleep 3; echo main ends >> /shared/log; exit 0' TERM; echo listening; sleep 1000 & wait
  pod:
    terminationGracePeriodSeconds: 20
    initContainers:
      - { name: side, restartPolicy: Always, run: exec signals side, lifecycle: { preStop: { exec: { command: [sh, -c, echo hook >> /shared/log] } } } }
sidecar-holds-back-the-pod:
  pod: { initContainers: [{ name: side, restartPolicy: Always, run: exec pause, startupProbe: { initialDelaySeconds: 600, exec: { command: ["true"] } } }] }
  steps: [{ until: "side: running" }, { sleep: 1 }]
  show: [status, conditions]
sidecar-is-not-ready:
  run: exec pause
  pod: { initContainers: [{ name: side, restartPolicy: Always, run: exec pause, readinessProbe: { initialDelaySeconds: 600, exec: { command: ["true"] } } }] }
  steps: [{ until: "main: running" }]
  show: [status, conditions]
sidecar-restarts-in-a-pod-that-does-not:
  shared: true
  run: touch /shared/go; exec pause
  pod: { initContainers: [{ name: side, restartPolicy: Always, run: "[ -e /shared/go ] && exec pause; until [ -e /shared/go ]; do sleep 0.2; done" }] }
  steps: [{ until: "ready, restarts: 1" }]
  show: [status]
sidecar-exit-code-does-not-count:
  run: sleep 1
  pod: { initContainers: [{ name: side, restartPolicy: Always, run: "trap 'exit 3' TERM; sleep 1000 & wait" }] }
  steps: [{ until: settled }, { until: "side: exited" }]
exit-with-0:
  run: "true"
  show: [status, conditions, status.containerStatuses.0.ready, status.containerStatuses.0.started]
exit-with-an-error:
  run: exit 255
  show: [status, conditions]
  ignore: [PodReadyToStartContainers]
exit-by-a-signal:
  run: sh -c 'kill -SEGV $PPID'; sleep 5
  pod: { shareProcessNamespace: true }
exit-of-one-of-two:
  run: exit 1
  pod: { containers: [{ name: other, run: exec pause }] }
  steps: [{ until: "main: exited" }, { until: "other: running" }]
  show: [status, conditions]
restart-always-after-success:
  shared: true
  run: mkdir /shared/once 2> /dev/null || exec pause
  pod: { restartPolicy: Always }
  steps: &restarted [{ until: "ready, restarts: 1" }]
  show: [status]
restart-backs-off:
  slow: true
  run: exit 3
  pod: { restartPolicy: Always }
  steps: [{ until: CrashLoopBackOff }, { show: [status] }, { until: "Warning" }]
  show: [warnings]
restart-after-a-new-image:
  image: { config: { Env: [PATH=/bin, VERSION=2] } }
  run: echo version $VERSION; exec pause
  pod: { restartPolicy: Always }
  container: { image: $BASE }
  steps: [{ logged: version }, { patch: { spec: { containers: [{ name: main, image: $IMAGE }] } } }, { until: "ready, restarts: 1" }]
  show: [status, logs, events]
  ignore: [Pull, Created, "Started:"]
restart-policy-of-a-container-never:
  run: exit 3
  pod: { restartPolicy: Always }
  container: { restartPolicy: Never }
  steps: *failed
restart-policy-of-a-container-on-failure:
  shared: true
  run: "! mkdir /shared/once 2> /dev/null"
  container: { restartPolicy: OnFailure }
  steps: *succeeds
  show: &restarts [status.phase, status.containerStatuses.0.restartCount]
restart-policy-of-an-init-container:
  pod: { restartPolicy: Always, initContainers: [{ name: init, restartPolicy: Never, run: exit 3 }] }
  steps: *failed
restart-rule-matches:
  shared: true
  run: mkdir /shared/once 2> /dev/null && exit 42; exit 1
  container: { restartPolicy: Never, restartPolicyRules: [{ action: Restart, exitCodes: { operator: In, values: [42] } }] }
  steps: *failed
  show: *restarts
restart-rule-not-in:
  shared: true
  run: mkdir /shared/once 2> /dev/null && exit 0; exit 1
  container: { restartPolicy: Never, restartPolicyRules: [{ action: Restart, exitCodes: { operator: NotIn, values: [1] } }] }
  steps: *failed
  show: *restarts
restart-rule-for-all-containers:
  shared: true
  run: mkdir /shared/once 2> /dev/null && exit 42; cat /shared/log
  pod: { initContainers: [{ name: init, run: echo init >> /shared/log }] }
  container: { restartPolicy: Never, restartPolicyRules: [{ action: RestartAllContainers, exitCodes: { operator: In, values: [42] } }] }
  steps: *succeeds
  show: [logs]
  upstream:
    source: pkg/kubelet/kuberuntime/kuberuntime_manager.go, computePodActions; new in 1.35
    answer: ["main logs: init", "main logs: init"]
termination-message:
  run: printf 'two\nlines' > /dev/termination-log
termination-message-own-path:
  run: echo failed > /new/message; exit 1
  container: { terminationMessagePath: /new/message, securityContext: { runAsUser: 1000, readOnlyRootFilesystem: true } }
termination-message-too-long:
  run: seq 2000 > /dev/termination-log
termination-message-of-many-containers:
  run: &long seq 2000 > /dev/termination-log
  pod: { containers: [{ name: b, run: *long }, { name: c, run: *long }, { name: d, run: *long }] }
termination-message-from-the-log:
  run: seq 100; exit 1
  container: &fallback { terminationMessagePolicy: FallbackToLogsOnError }
  show: [status]
termination-message-from-a-long-log:
  run: seq 1000 | xargs -n 100; exit 1
  container: *fallback
  show: [status]
termination-message-not-from-the-log:
  run: echo log
  container: *fallback
  pod: { containers: [{ name: other, run: "echo log; echo file > /dev/termination-log; exit 1", terminationMessagePolicy: FallbackToLogsOnError }] }
  show: [status]
status-of-a-running-pod:
  run: exec pause
  objects: [{ apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: { name: $CASE }, value: 7 }]
  pod: { priorityClassName: $CASE, priority: 7 }
  steps: [{ until: "condition Ready: True" }]
  show: [conditions, status.hostIP, status.hostIPs, status.podIP, status.podIPs, status.startTime, status.observedGeneration, status.containerStatuses.0.state, status.containerStatuses.0.containerID]
status-of-an-ended-pod:
  run: "true"
  show: [status.podIP, status.containerStatuses.0.state]
ephemeral-container:
  run: exec pause
  pod: { volumes: [{ name: data, emptyDir: {} }], securityContext: { runAsUser: 1000 } }
  steps:
    - until: running
    - part: ephemeralcontainers
      patch:
        spec:
          ephemeralContainers:
            - { name: debug, run: "id; echo $A; modes /data; pidof pause; exit 3", env: [{ name: A, value: a }], volumeMounts: [{ name: data, mountPath: /data }] }
    - until: "debug: exited"
  show: [status, conditions, logs]
ephemeral-container-with-a-target:
  run: exec pause
  steps:
    - until: running
    - { part: ephemeralcontainers, patch: { spec: { ephemeralContainers: [{ name: debug, targetContainerName: main, run: cat /proc/1/comm }] } } }
    - until: "debug: exited"

# Probes: pkg/kubelet/prober and pkg/probe. `serve` answers /status/CODE with that code, and /to/PATH with a redirect to /PATH.

probe-exec-ready:
  run: exec pause
  container: { readinessProbe: { <<: &often { periodSeconds: 1, timeoutSeconds: 20 }, exec: { command: ["true"] } } }
  steps: &ready [{ until: "Ready: True" }, { until: "started, ready" }]
  show: [status, conditions, warnings]
probe-exec-fails:
  run: exec pause
  container: { readinessProbe: { <<: *often, exec: { command: [sh, -c, "echo out; echo error >&2; exit 3"] } } }
  steps: &unhealthy [{ until: probe failed }]
  show: [status, conditions, warnings]
probe-exec-long-output:
  run: exec pause
  container: { readinessProbe: { <<: *often, exec: { command: [sh, -c, "seq 10000; false"] } } }
  steps: *unhealthy
probe-exec-missing-program:
  run: exec pause
  container: { livenessProbe: { <<: *often, failureThreshold: 1, exec: { command: [absent] } } }
  steps: [{ until: Unhealthy }, { sleep: 3 }]
  mentions: [probe errored, probe failed, absent, not found]
probe-exec-timeout:
  run: exec pause
  container: { readinessProbe: { periodSeconds: 1, timeoutSeconds: 1, exec: { command: [sleep, "30"] } } }
  steps: *unhealthy
probe-exec-expands-plain-variables:
  run: exec pause
  container:
    env: [{ name: A, value: a }, { name: B, value: $(A) }, { name: C, valueFrom: { fieldRef: { fieldPath: metadata.name } } }]
    readinessProbe: { <<: *often, exec: { command: [sh, -c, "echo '$(A) $(B) [$(C)] $(D) $$(A)' $C; false"] } }
  steps: *unhealthy
probe-exec-as-the-containers-user:
  run: exec pause
  container:
    workingDir: /tmp
    securityContext: { runAsUser: 1000 }
    readinessProbe: { <<: *often, exec: { command: [sh, -c, "id; pwd; false"] } }
  steps: *unhealthy
probe-http-request:
  <<: &request { run: exec request, show: [logs] }
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080 } } }
probe-http-headers:
  <<: *request
  container:
    readinessProbe:
      <<: *often
      httpGet:
        port: 8080
        httpHeaders:
          - { name: host, value: web.test }
          - { name: x-twice, value: a }
          - { name: X-Twice, value: b }
          - { name: User-Agent, value: mine }
          - { name: Accept, value: text/plain }
probe-http-empty-headers:
  <<: *request
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, httpHeaders: [{ name: Accept, value: "" }, { name: User-Agent, value: "" }] } } }
probe-http-path-is-escaped:
  <<: *request
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: '/a b/é/%41?q="x"&r=%20#part' } } }
probe-http-path-without-slash:
  <<: *request
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: "health?full" } } }
probe-http-path-with-bad-escape:
  <<: *request
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: "/100%?a" } } }
probe-http-path-is-not-tidied:
  <<: *request
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: "/a/../b//c/$(A)" } }, env: [{ name: A, value: a }] }
probe-http-named-port:
  <<: &served { run: exec serve, ignore: [refused] }
  container: { ports: [{ name: web, containerPort: 8080 }], readinessProbe: { <<: *often, httpGet: { port: web, path: /status/204 } } }
  steps: *ready
probe-http-unknown-port-name:
  <<: *served
  container: { livenessProbe: { <<: *often, failureThreshold: 1, httpGet: { port: absent } } }
  steps: [{ until: Unhealthy }, { sleep: 2 }]
  mentions: [probe errored, probe failed, absent]
probe-http-status-400:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /status/400 } } }
  steps: &bad-status [{ until: statuscode }]
probe-http-status-304:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /status/304 } } }
  steps: &warned [{ until: ProbeWarning }, { until: "started, ready" }]
probe-http-redirect-without-location:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /status/302 } } }
  steps: *warned
probe-http-redirect-to-success:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /to/to/status/200 } } }
  steps: *ready
probe-http-redirect-to-failure:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /to/status/503 } } }
  steps: *bad-status
probe-http-redirect-to-another-host:
  <<: *served
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /away } } }
  steps: *warned
probe-http-redirect-loop:
  <<: *served
  container: { readinessProbe: { <<: *often, periodSeconds: 2, httpGet: { port: 8080, path: /loop } } }
  steps: [{ until: redirects }]
probe-http-refused:
  run: exec pause
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /health } } }
  steps: *unhealthy
  mentions: [probe failed, ":8080", connection refused]
probe-http-timeout:
  run: exec serve
  container: { readinessProbe: { periodSeconds: 1, initialDelaySeconds: 2, httpGet: { port: 8080, path: /slow } } }
  steps: [{ until: deadline exceeded }]
  ignore: ["mentions []"]
  mentions: [deadline exceeded]
probe-http-odd-answer:
  run: |
    { printf 'HTTP/1.0 200\nFolded: a\n b\nSpaced : c\n'; for n in $(seq 120); do echo "H$n: v"; done; echo; seq 5000; } > /tmp/raw
    exec serve
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /raw } } }
  steps: *ready
  show: [status]
probe-http-cut-answer:
  run: |
    printf 'HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nshort' > /tmp/raw; exec serve
  container: { readinessProbe: { <<: *often, httpGet: { port: 8080, path: /raw } } }
  steps: [{ until: errored }]
  ignore: ["mentions []"]
  mentions: [probe errored]
probe-http-in-host-network:
  run: mkdir /www; touch /www/index.html; exec httpd -f -p 127.0.0.1:8101 -h /www
  pod: { hostNetwork: true }
  container: { readinessProbe: { <<: *often, httpGet: { host: localhost, port: 8101 } } }
  steps: *ready
  show: [status]
probe-https:
  prepare: openssl req -x509 -nodes -subj /CN=other -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key -out cert
  server: exec openssl s_server -quiet -www -accept 8102 -cert cert -key key
  <<: &outside { run: exec pause, steps: *ready, show: [status] }
  container: { readinessProbe: { <<: *often, httpGet: { scheme: HTTPS, host: 192.0.2.2, port: 8102 } } }
probe-https-version-1-certificate:
  prepare: openssl req -new -nodes -subj /CN=app -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key -out request && openssl x509 -req -in request -signkey key -out cert
  server: exec openssl s_server -quiet -www -accept 8103 -cert cert -key key
  <<: *outside
  container: { readinessProbe: { <<: *often, httpGet: { scheme: HTTPS, host: 192.0.2.2, port: 8103 } } }
probe-https-p-521-key:
  prepare: openssl req -x509 -nodes -subj /CN=app -newkey ec -pkeyopt ec_paramgen_curve:P-521 -keyout key -out cert
  server: exec openssl s_server -quiet -www -accept 8104 -cert cert -key key
  <<: *outside
  container: { readinessProbe: { <<: *often, httpGet: { scheme: HTTPS, host: 192.0.2.2, port: 8104 } } }
probe-https-short-rsa-key:
  prepare: openssl req -x509 -nodes -subj /CN=app -newkey rsa:1024 -keyout key -out cert
  server: exec openssl s_server -quiet -www -accept 8105 -cert cert -key key -tls1_2 -cipher DEFAULT@SECLEVEL=0
  <<: *outside
  container: { readinessProbe: { <<: *often, httpGet: { scheme: HTTPS, host: 192.0.2.2, port: 8105 } } }
probe-https-to-plain-server:
  run: mkdir /www; printf 'HTTP/1.1 400 Bad\r\n\r\n' > /tmp/raw; exec nc -ll -p 8080 -e sh -c 'cat /tmp/raw; sleep 1'
  container: { readinessProbe: { <<: *often, initialDelaySeconds: 1, httpGet: { scheme: HTTPS, port: 8080 } } }
  steps: *unhealthy
  mentions: [probe failed]
probe-tcp:
  <<: *served
  container: { ports: [{ name: web, containerPort: 8080 }], readinessProbe: { <<: *often, tcpSocket: { port: web } } }
  steps: *ready
probe-tcp-refused:
  run: exec pause
  container: { readinessProbe: { <<: *often, tcpSocket: { port: 8080 } } }
  steps: *unhealthy
  mentions: [probe failed, ":8080", connection refused]
probe-tcp-other-host:
  <<: *outside
  container: { readinessProbe: { <<: *often, tcpSocket: { host: 192.0.2.2, port: 9090 } } }
probe-grpc:
  <<: &grpc { run: exec pause, pod: { hostNetwork: true } }
  container: { readinessProbe: { <<: *often, grpc: { port: 9090 } } }
  steps: *ready
probe-grpc-not-serving:
  <<: *grpc
  container: { readinessProbe: { <<: *often, grpc: { port: 9090, service: sick } } }
  steps: *unhealthy
probe-grpc-unknown-service:
  <<: *grpc
  container: { readinessProbe: { <<: *often, grpc: { port: 9090, service: unknown } } }
  steps: *unhealthy
  mentions: [probe failed, unknown service]
probe-grpc-refused:
  run: exec pause
  container: { readinessProbe: { periodSeconds: 1, grpc: { port: 9091 } } }
  steps: *unhealthy
  mentions: [probe failed, ":9091"]
readiness-comes-and-goes:
  shared: true
  prepare: touch ready
  run: exec pause
  container: { readinessProbe: { <<: *often, failureThreshold: 1, exec: { command: [test, -e, /shared/ready] } } }
  steps: [{ until: "started, ready" }, { node: rm ready }, { until: not ready }, { show: [status] }, { node: touch ready }, { until: "started, ready" }]
readiness-needs-successes-in-a-row:
  # Every second probe succeeds.
  run: exec pause
  container: { readinessProbe: { <<: *often, successThreshold: 2, exec: { command: [sh, -c, "mkdir /tmp/odd 2> /dev/null || ! rmdir /tmp/odd"] } } }
  steps: [{ until: probe failed }, { sleep: 3 }]
readiness-waits-for-the-initial-delay:
  run: exec pause
  container: { readinessProbe: { <<: *often, initialDelaySeconds: 600, exec: { command: ["true"] } } }
  steps: [{ until: running }, { sleep: 2 }]
readiness-does-not-wait-for-a-long-period:
  run: exec pause
  slow: true
  container: { readinessProbe: { periodSeconds: 30, timeoutSeconds: 20, exec: { command: ["true"] } } }
  steps: *ready
readiness-gate:
  run: exec pause
  pod: { readinessGates: [{ conditionType: example.test/routed }] }
  steps:
    - until: "ContainersReady: True"
    - show: [conditions]
    - { patch: { status: { conditions: [{ type: example.test/routed, status: "False" }] } }, part: status }
    - until: is not "True"
    - show: [conditions]
    - { patch: { status: { conditions: [{ type: example.test/routed, status: "True" }] } }, part: status }
    - until: "condition Ready: True"
  show: [conditions]
liveness-restarts:
  shared: true
  run: "[ -e /shared/log ] && touch /shared/well; exec signals main"
  pod: { restartPolicy: Always, terminationGracePeriodSeconds: 10 }
  container:
    livenessProbe: { <<: *often, failureThreshold: 1, exec: { command: [sh, -c, "[ -e /shared/log ] || [ ! -e /tmp/listening ]"] } }
    lifecycle: { preStop: { exec: { command: [sh, -c, echo hook >> /shared/log] } } }
  steps: [{ until: "ready, restarts: 1" }, { node: cat log }]
  ignore: [Pulled, Created, Started]
  show: [status, events]
liveness-counts-failures:
  shared: true
  run: exec pause
  container: { livenessProbe: { <<: *often, failureThreshold: 3, exec: { command: [sh, -c, "echo probe >> /shared/log; false"] } } }
  steps: [{ until: settled }, { node: cat log }]
liveness-has-its-own-grace-period:
  container:
    command: [sleep, "1000"]
    livenessProbe: { <<: *often, failureThreshold: 1, terminationGracePeriodSeconds: 1, exec: { command: ["false"] } }
  pod: { terminationGracePeriodSeconds: 600, restartPolicy: Always }
  steps: [{ until: "main before: exited" }]
  show: [status.containerStatuses.0.lastState.terminated.exitCode]
liveness-restarts-on-failure-although-it-exits-with-0:
  shared: true
  run: "[ -e /shared/log ] || exec signals main"
  pod: { restartPolicy: OnFailure, terminationGracePeriodSeconds: 10 }
  container: { livenessProbe: { <<: *often, failureThreshold: 1, exec: { command: [test, "!", -e, /tmp/listening] } } }
  steps: [{ until: "pod: Succeeded" }]
  show: [status.containerStatuses.0.restartCount]
startup-holds-back-other-probes:
  shared: true
  run: exec pause
  container:
    startupProbe: { <<: *often, failureThreshold: 100, exec: { command: [test, -e, /shared/started] } }
    livenessProbe: { <<: *often, failureThreshold: 1, exec: { command: [test, -e, /shared/started] } }
    readinessProbe: { <<: *often, exec: { command: ["true"] } }
  steps: [{ until: Startup probe failed }, { sleep: 1 }, { show: [status] }, { node: touch started }, { until: ", started, ready" }]
startup-runs-only-once:
  shared: true
  run: exec pause
  container: { startupProbe: { <<: *often, exec: { command: [sh, -c, echo probe >> /shared/log] } } }
  steps: [{ until: ", started, ready" }, { sleep: 2 }, { node: cat log }]
startup-fails:
  run: exec pause
  container: { startupProbe: { <<: *often, failureThreshold: 2, exec: { command: ["false"] } } }
  steps: [{ until: Killing }, { until: settled }]
probes-while-the-pod-stops:
  # The liveness probe stops, so the container has its whole grace period.
  shared: true
  run: trap 'touch /tmp/stopping; sleep 4; echo finished >> /shared/log; exit' TERM; echo listening; sleep 1000 & wait
  pod: { terminationGracePeriodSeconds: 30 }
  container:
    livenessProbe: { <<: *often, failureThreshold: 1, terminationGracePeriodSeconds: 1, exec: { command: [test, "!", -e, /tmp/stopping] } }
    readinessProbe: { <<: *often, failureThreshold: 1, exec: { command: [test, "!", -e, /tmp/stopping] } }
  steps: [{ until: "started, ready" }, { logged: listening }, { delete: {} }, { until: "condition Ready: False" }, { until: gone }, { node: cat log }]
  show: []

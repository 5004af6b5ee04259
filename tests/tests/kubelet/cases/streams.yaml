# Logs, exec, attach and terminals: staging/src/k8s.io/cri-client/pkg/logs, and pkg/kubelet/server.

logs-both-streams:
  run: echo out; sleep 0.5; echo error >&2; sleep 0.5; echo; printf 'return\r\nno end'
logs-tail:
  run: seq 5
  steps: [{ until: settled }, { logs: tailLines=2 }, { logs: tailLines=0 }, { logs: tailLines=9 }]
  show: []
logs-tail-of-a-busy-container:
  run: echo started; while :; do seq 200; usleep 5000; done
  steps:
    - until: running
    - sleep: 1
    - node: for try in 1 2 3; do kubectl logs app --tail=1 | wc -l; done
  show: []
logs-tail-without-line-end:
  run: printf 'a\nb\nc'
  steps: [{ until: settled }, { logs: tailLines=1 }, { logs: tailLines=2 }]
  show: []
logs-limit:
  run: seq 11 15
  steps: [{ until: settled }, { logs: limitBytes=4 }, { logs: limitBytes=4&tailLines=2 }, { logs: limitBytes=2&timestamps=true }]
  show: []
logs-timestamps:
  run: echo one; echo
  steps: [{ until: settled }, { logs: timestamps=true }]
  show: []
logs-since:
  run: echo one
  steps:
    - until: settled
    - sleep: 2
    - logs: sinceSeconds=1
    - logs: sinceSeconds=600
    - logs: sinceTime=2000-01-01T00:00:00Z
    - logs: sinceTime=2200-01-01T00:00:00Z
  show: []
logs-long-line:
  run: head -c 40000 /dev/zero | tr '\0' x; echo; echo end
  steps: [{ until: settled }, { logs: timestamps=true }, { logs: tailLines=2 }]
logs-bytes-that-are-no-text:
  run: printf 'a\377\000b\033[0m\n'
  steps: [{ until: settled }, { node: kubectl logs app | od -An -tx1 }]
  show: []
logs-follow-to-the-end:
  run: echo one; sleep 2; echo two
  steps: [{ logged: one }, { logs: follow=true }, { logs: follow=true&tailLines=1 }, { logs: follow=true&limitBytes=2 }]
  show: []
logs-previous:
  shared: true
  run: mkdir /shared/once 2> /dev/null && echo first && exit 1; echo second; exec pause
  pod: { restartPolicy: Always }
  steps: [{ until: "ready, restarts: 1" }, { logs: previous=true }]
  show: [logs]
logs-previous-without-restart:
  run: echo one
  steps: [{ until: settled }, { logs: previous=true }]
  show: []
logs-before-the-start:
  pod: { initContainers: [{ name: init, run: exec pause }] }
  steps: [{ until: "init: running" }, { logs: container=main }, { logs: container=absent }]
  show: []
logs-of-a-container-that-cannot-start:
  container: { envFrom: [{ secretRef: { name: absent } }] }
  steps: [{ until: settled }, { logs: container=main }]
  show: []
logs-after-a-start-error:
  container: { command: [absent] }
  steps: [{ until: settled }, { logs: container=main }]
  show: [status.phase]
logs-much-output-before-the-end:
  run: seq 50000
  steps: [{ until: settled }, { node: kubectl logs app | wc -l }]
  show: []
logs-files-on-the-node:
  run: |
    echo one; sleep 1; cd /logs
    text=$(ls pods/${CASE_NAME}_*/main/* containers/*_${CASE_NAME}_* | sed 's/-[0-9a-f]*\.log/-ID.log/'; cut -d ' ' -f 2- pods/${CASE_NAME}_*/main/0.log)
    echo "$text"
  pod: { volumes: [{ name: logs, hostPath: { path: /var/log } }] }
  container: { env: [{ name: CASE_NAME, value: $CASE }], volumeMounts: [{ name: logs, mountPath: /var/log }, { name: logs, mountPath: /logs }] }
terminal:
  run: tty; echo $TERM; echo error >&2; modes /dev/console
  container: { tty: true, stdin: true }
terminal-of-another-user:
  run: modes /dev/pts/0; can 'echo > /dev/stdout'
  container: { tty: true, securityContext: { runAsUser: 1000 } }
stdin-closed:
  run: cat; readlink /proc/self/fd/0
stdin-stays-open:
  run: timeout 1 cat; echo $?
  container: { stdin: true }
  ignore: [Terminated]
stdin-once:
  run: cat > /tmp/input; cat /tmp/input
  container: { stdin: true, stdinOnce: true }
  steps: [{ until: running }, { node: echo typed | kubectl attach -i app > /dev/null 2>&1 }, { until: settled }]
exec-exit-code:
  run: exec pause
  steps: [{ until: running }, { exec: "echo out; exit 3" }]
exec-with-input:
  run: exec pause
  steps: [{ until: running }, { node: seq 20000 | kubectl exec -i app -- sh -c 'wc -l' }]
exec-missing-program:
  run: exec pause
  steps: [{ until: running }, { node: "kubectl exec app -- absent 2>&1 | grep -oE 'absent|not found' | sort -u" }]
exec-in-an-ended-container:
  run: "true"
  pod: { containers: [{ name: other, run: exec pause }] }
  steps: [{ until: "main: exited" }, { until: "other: running" }, { node: "kubectl exec app -c main -- true 2>&1 | grep -o 'container not found.*'" }]
  show: []
exec-has-the-containers-limits:
  run: exec pause
  container: { resources: { limits: { memory: 64Mi } } }
  steps: [{ until: running }, { exec: "cmp /proc/self/cgroup /proc/1/cgroup; cat /proc/self/oom_score_adj /proc/1/oom_score_adj | uniq | wc -l; ls /proc/self/fd | xargs" }]

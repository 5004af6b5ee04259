# Limits, classes of service, admission and resizing: pkg/kubelet/cm, pkg/kubelet/lifecycle/predicate.go, pkg/kubelet/allocation.

limits-none:
  run: limits; cat /proc/self/oom_score_adj
  show: &with-class [status, logs, status.qosClass]
limits-burstable:
  run: limits
  container: { resources: { requests: { cpu: 10m, memory: 16Mi }, limits: { cpu: 750m, memory: 64Mi } } }
  show: *with-class
limits-guaranteed:
  run: limits
  container: { resources: { limits: { cpu: 200m, memory: 50M } } }
  show: *with-class
limits-in-the-status:
  run: exec pause
  container: { resources: { requests: { cpu: 10m, memory: 16Mi }, limits: { cpu: 750m, memory: 64Mi, ephemeral-storage: 1Gi } } }
  steps: [{ until: running }]
  show: [status.containerStatuses.0.resources, status.containerStatuses.0.allocatedResources]
limits-tiny-cpu:
  slow: true
  run: exec pause
  container: { resources: { limits: { cpu: 5m } } }
  steps: [{ until: running }, { node: "cat $(find /sys/fs/cgroup -path \"*$NODE*$(kubectl get pod app -o 'jsonpath={..containerID}' | sed 's|.*/||')*\" \\( -name cpu.max -o -name cpu.cfs_quota_us \\) 2>/dev/null) | cut -d ' ' -f 1" }]
  show: []
limits-of-the-pod:
  run: limits
  pod: { resources: { requests: { cpu: 10m, memory: 16Mi }, limits: { cpu: 800m, memory: 96Mi } } }
  show: *with-class
limits-with-overhead:
  objects:
    - { apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: $CASE }, handler: runc, overhead: { podFixed: { memory: 1Pi } } }
  pod: { runtimeClassName: $CASE, overhead: { memory: 1Pi } }
  show: &refusal [status.phase, status.reason, warnings]
  mentions: [enough resource, memory]
cgroup-is-read-only:
  run: if [ -d /sys/fs/cgroup/memory ]; then cd /sys/fs/cgroup/memory; else cd /sys/fs/cgroup; fi; can mkdir new
cgroup-v1-shares:
  needs: [cgroup-v1]
  run: cat /sys/fs/cgroup/cpu/cpu.shares
  container: { resources: { requests: { cpu: 100m } } }
cgroup-v1-best-effort-shares:
  needs: [cgroup-v1]
  run: cat /sys/fs/cgroup/cpu/cpu.shares
cgroup-v2-weight:
  needs: [cgroup-v2]
  run: cat /sys/fs/cgroup/cpu.weight; echo end; exec pause
  container: { resources: { requests: { cpu: 100m } } }
  <<: &only-logs { steps: [{ logged: end }], show: [logs] }
cgroup-v2-best-effort-weight:
  needs: [cgroup-v2]
  run: cat /sys/fs/cgroup/cpu.weight; echo end; exec pause
  <<: *only-logs
cgroup-v2-swap-and-oom-group:
  needs: [cgroup-v2, swap]
  run: cd /sys/fs/cgroup; grep . memory.swap.max memory.oom.group; echo end; exec pause
  container: { resources: { limits: { memory: 64Mi } } }
  <<: *only-logs
cgroup-v2-no-swap-without-a-limit:
  needs: [cgroup-v2, swap]
  run: cd /sys/fs/cgroup; grep . memory.swap.max memory.oom.group; echo end; exec pause
  <<: *only-logs
cgroup-v2-namespace:
  needs: [cgroup-v2]
  run: cat /proc/self/cgroup; echo end; exec pause
  <<: *only-logs
cgroup-v2-privileged-sees-the-machine:
  needs: [cgroup-v2]
  run: grep -c '^0::/$' /proc/self/cgroup; mounts /sys/fs/cgroup; echo end; exec pause
  container: { securityContext: { privileged: true } }
  <<: *only-logs
cgroup-v2-weight-after-a-resize:
  needs: [cgroup-v2]
  run: exec pause
  container: { resources: { requests: { cpu: 100m }, limits: { memory: 64Mi } } }
  steps:
    - until: running
    - patch: { spec: { containers: [{ name: main, resources: { limits: { memory: 96Mi } } }] } }
      part: resize
    - exec: until limits | grep -q 100663296; do sleep 0.3; done; cd /sys/fs/cgroup; grep . cpu.weight memory.swap.max
  show: [status]
out-of-memory:
  container: { command: [sh, -c, "sleep 1; exec dd if=/dev/zero of=/dev/null bs=200M count=1"], resources: { limits: { memory: 32Mi } } }
out-of-memory-kills-all-processes:
  needs: [cgroup-v2]
  run: sleep 1; dd if=/dev/zero of=/dev/null bs=200M count=1; sleep 2; echo goes on
  container: { resources: { limits: { memory: 32Mi } } }
  show: [status]
huge-pages:
  needs: [huge-pages]
  run: grep ' /huge ' /proc/mounts | cut -d ' ' -f 3
  pod: { volumes: [{ name: huge, emptyDir: { medium: HugePages } }] }
  container: { resources: { limits: { memory: 64Mi, hugepages-2Mi: 4Mi } }, volumeMounts: [{ name: huge, mountPath: /huge }] }
  upstream:
    source: pkg/volume/emptydir/empty_dir.go; neither the machine of the recording nor the guest has huge pages
    answer: ["pod: Succeeded", "main: exited with 0, Completed", "main logs: hugetlbfs"]
admission-too-much-cpu:
  container: { resources: { requests: { cpu: "1000" } } }
  show: *refusal
  mentions: [enough resource, cpu, "requested: 1000000"]
admission-too-much-disk:
  container: { resources: { requests: { ephemeral-storage: 1Pi } } }
  show: *refusal
  mentions: [enough resource, ephemeral-storage]
admission-init-container-too-large:
  pod: { initContainers: [{ name: init, run: "true", resources: { requests: { memory: 1Pi } } }] }
  show: *refusal
  mentions: [enough resource, memory]
admission-no-huge-pages:
  needs: [no-huge-pages]
  container: { resources: { limits: { memory: 64Mi, hugepages-2Mi: 4Mi } } }
  show: *refusal
  mentions: [enough resource, hugepages-2Mi]
  differs:
    because: events have a fixed set of reasons; the pod's status has the kubelet's
    kubelet:
      - "Warning, OutOfhugepages-2Mi: mentions [enough resource, hugepages-2Mi]"
    trireme:
      - "Warning, OutOfResource: mentions [enough resource, hugepages-2Mi]"
admission-unknown-extended-resource:
  run: echo runs
  container: { resources: { limits: { example.test/widget: "1" } } }
admission-node-selector:
  pod: { nodeSelector: { disk: fast } }
  show: &whole-refusal [status.phase, status.reason, status.message, warnings]
admission-node-affinity:
  pod:
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            - matchExpressions: [{ key: topology.kubernetes.io/zone, operator: NotIn, values: [zone-a] }]
            - matchFields: [{ key: metadata.name, operator: In, values: [other] }]
  show: *whole-refusal
admission-matching-node:
  run: echo runs
  pod: { nodeSelector: { kubernetes.io/os: linux }, os: { name: linux }, tolerations: [{ operator: Exists }] }
admission-windows:
  pod: { os: { name: windows } }
  show: *whole-refusal
admission-resource-claim:
  pod: { resourceClaims: [{ name: gpu, resourceClaimName: absent }] }
  container: { resources: { claims: [{ name: gpu }] } }
  steps: [{ until: Warning }]
  mentions: [resourceClaims]
  show: [warnings]
resize-in-place:
  run: exec pause
  container: { resources: &small { requests: { cpu: 10m, memory: 16Mi }, limits: { cpu: 500m, memory: 64Mi } } }
  steps:
    - until: running
    - patch: { spec: { containers: [{ name: main, resources: { requests: { cpu: 20m }, limits: { cpu: 700m, memory: 96Mi } } }] } }
      part: resize
    - until: ResizeCompleted
    # A busy kubelet sends that event before the limits have changed.
    - node: until kubectl get pod app -o 'jsonpath={.status.containerStatuses[0].resources.limits}' | grep -q '700m.*96Mi'; do sleep 0.3; done
    - exec: limits
  show: [status, conditions, status.containerStatuses.0.resources, status.observedGeneration]
resize-with-restart:
  run: limits; exec pause
  pod: { restartPolicy: Always }
  container: { resources: *small, resizePolicy: [{ resourceName: memory, restartPolicy: RestartContainer }] }
  steps:
    - logged: memory
    - patch: { spec: { containers: [{ name: main, resources: { limits: { memory: 96Mi } } }] } }
      part: resize
    - until: "ready, restarts: 1"
resize-down:
  run: exec pause
  container: { resources: *small }
  steps:
    - until: running
    - patch: { spec: { containers: [{ name: main, resources: { limits: { cpu: 400m, memory: 48Mi } } }] } }
      part: resize
    - until: ResizeCompleted
    - node: until kubectl get pod app -o 'jsonpath={.status.containerStatuses[0].resources.limits}' | grep -q '400m.*48Mi'; do sleep 0.3; done
    - exec: limits
  show: [status]
eviction-empty-dir-too-large:
  slow: true
  run: dd if=/dev/zero of=/data/file bs=1M count=3 2> /dev/null; exec pause
  pod: { volumes: [{ name: data, emptyDir: { sizeLimit: 1Mi } }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  steps: &evicted [{ sleep: 30 }, { until: Evicted }, { until: "main: exited" }]
  show: [warnings]
  ignore: [ExceededGracePeriod]
eviction-container-writes-too-much:
  slow: true
  run: dd if=/dev/zero of=/file bs=1M count=3 2> /dev/null; exec pause
  container: { resources: { limits: { ephemeral-storage: 1Mi } } }
  steps: *evicted
  show: [warnings]
  ignore: [ExceededGracePeriod]

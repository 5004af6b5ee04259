# Users, capabilities, filters and namespaces: pkg/kubelet/kuberuntime/security_context.go, and containerd's
# internal/cri/server/container_create.go.

user-default:
  run: id; umask; status Cap NoNewPrivs Seccomp:; status SigBlk
  show: [status, logs, status.containerStatuses.0.user]
user-of-the-image-passwd:
  run: &who id; echo $HOME; status CapEff CapAmb
  pod: { securityContext: { runAsUser: 1000 } }
  show: &with-user [status, logs, status.containerStatuses.0.user]
user-unknown:
  run: *who
  pod: { securityContext: { runAsUser: 1234 } }
user-and-group:
  run: *who
  pod: { securityContext: { runAsUser: 1000, runAsGroup: 3000 } }
user-group-alone:
  run: *who
  pod: { securityContext: { runAsGroup: 3000 } }
  mentions: []
  differs:
    because: the API allows it; containerd refuses a sandbox with a group and no user
    kubelet:
      - "pod: Pending"
      - "main: waiting, ContainerCreating"
      - "Warning, FailedCreatePodSandBox: mentions []"
    trireme:
      - "pod: Succeeded"
      - "main: exited with 0, Completed"
      - "main logs: uid=0(root) gid=3000 groups=3000"
      - "main logs: /root"
      - "main logs: CapEff: 00000000a80425fb"
      - "main logs: CapAmb: 0000000000000000"
user-of-the-container-wins:
  run: *who
  pod: { securityContext: { runAsUser: 1000, runAsGroup: 1000, runAsNonRoot: true } }
  container: { securityContext: { runAsUser: 0, runAsGroup: 7, runAsNonRoot: false } }
user-largest-number:
  run: id
  pod: { securityContext: { runAsUser: 2147483647, runAsGroup: 2147483647 } }
user-writes-to-its-streams:
  run: echo out > /dev/stdout; can 'echo > /dev/stderr'; can 'echo > /dev/termination-log'
  pod: { securityContext: { runAsUser: 1000 } }
user-reads-the-files-of-the-node:
  run: modes / /etc/hosts /etc/resolv.conf /etc/hostname /dev/termination-log /dev/shm /dev /dev/pts /dev/mqueue
  pod: { securityContext: { runAsUser: 1000 } }
groups-merged:
  run: id
  pod: { securityContext: { runAsUser: 1000, supplementalGroups: [5, 4, 2000], fsGroup: 6, supplementalGroupsPolicy: Merge } }
  show: *with-user
groups-strict:
  run: id
  pod: { securityContext: { runAsUser: 1000, supplementalGroups: [5], supplementalGroupsPolicy: Strict } }
  show: *with-user
groups-in-exec:
  run: exec pause
  pod: { securityContext: { runAsUser: 1000, supplementalGroups: [5] } }
  container: { workingDir: /tmp, env: [{ name: A, value: a }], securityContext: { allowPrivilegeEscalation: false, seccompProfile: { type: RuntimeDefault } } }
  steps: [{ until: running }, { exec: "id; pwd; umask; echo $A $HOME; status Cap NoNewPrivs Seccomp:" }]
  show: []
non-root-with-root-image:
  pod: { securityContext: { runAsNonRoot: true } }
non-root-with-user-zero:
  container: { securityContext: { runAsNonRoot: true, runAsUser: 0 } }
non-root-with-user-name:
  image: { config: { User: worker } }
  pod: { securityContext: { runAsNonRoot: true } }
non-root-with-user-number:
  image: { config: { User: "1000:0" } }
  pod: { securityContext: { runAsNonRoot: true } }
  run: id -u
capabilities-added:
  run: status Cap
  container: { securityContext: { capabilities: { add: [NET_ADMIN, sys_time, BPF] } } }
capabilities-dropped:
  run: status CapEff; can chown 5 /tmp
  container: { securityContext: { capabilities: { drop: [CHOWN, NET_RAW] } } }
capabilities-drop-all-add-one:
  run: status Cap
  container: { securityContext: { capabilities: { drop: [ALL], add: [NET_BIND_SERVICE] } } }
capabilities-drop-all-in-lower-case:
  run: status CapBnd
  container: { securityContext: { capabilities: { drop: [all] } } }
capabilities-added-and-dropped:
  run: status CapBnd
  container: { securityContext: { capabilities: { drop: [NET_ADMIN], add: [NET_ADMIN] } } }
capabilities-with-prefix:
  run: status CapBnd
  container: { securityContext: { capabilities: { add: [CAP_NET_ADMIN], drop: [CAP_CHOWN] } } }
  differs:
    because: containerd ignores names with `CAP_`, so a capability that the pod drops would stay
    only: embedded
    kubelet:
      - "main logs: CapBnd: 00000000a80425fb"
    trireme:
      - "main logs: CapBnd: 00000000a80435fa"
capabilities-unknown:
  run: status CapBnd
  container: { securityContext: { capabilities: { add: [FLYING] } } }
  differs:
    because: a misspelled capability must not be dropped without a word
    only: embedded
    kubelet:
      - "pod: Succeeded"
      - "main: exited with 0, Completed"
      - "main logs: CapBnd: 00000000a80425fb"
    trireme:
      - "pod: Pending"
      - "main: waiting, CreateContainerError: unknown capability \"FLYING\""
      - "Warning of spec.containers{main}, Failed: Error: unknown capability \"FLYING\""
capabilities-add-all:
  run: can hostname other; can ip link set lo down; can chown 5 /tmp
  container: { securityContext: { capabilities: { add: [ALL], drop: [CHOWN] } } }
capabilities-of-another-user:
  run: status Cap
  container: { securityContext: { runAsUser: 1000, capabilities: { add: [NET_ADMIN] } } }
privilege-escalation-allowed:
  image: &set-user { layers: [[{ path: opt/grep, copy: /bin/busybox, mode: "755", attributes: { security.capability: [1, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0] } }]] }
  run: &escalate /opt/grep -E 'CapEff|NoNewPrivs' /proc/self/status
  container: { securityContext: { runAsUser: 1000, allowPrivilegeEscalation: true } }
privilege-escalation-forbidden:
  image: *set-user
  run: *escalate
  container: { securityContext: { runAsUser: 1000, allowPrivilegeEscalation: false } }
restricted-pod:
  run: id; status Cap NoNewPrivs Seccomp:; can touch /tmp/file; can unshare -U true
  pod: { securityContext: { runAsNonRoot: true, runAsUser: 1000, seccompProfile: { type: RuntimeDefault } } }
  container: { securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } } }
read-only-root:
  run: for path in /file /tmp/file /dev/shm/file /dev/file /etc/hosts /etc/resolv.conf /etc/hostname /dev/termination-log; do can touch $path; done
  container: { securityContext: { readOnlyRootFilesystem: true } }
writable-root:
  run: for path in /file /etc/hosts /etc/resolv.conf /etc/hostname; do can touch $path; done
kernel-mounts:
  run: mounts /proc /proc/sys /proc/bus /proc/fs /proc/irq /sys /dev /dev/pts /dev/shm /dev/mqueue
  differs:
    because: containerd makes this tmpfs with the same flags, and runc clears them when it binds it
    only: embedded
    kubelet:
      - "main logs: /dev/shm rw"
    trireme:
      - "main logs: /dev/shm rw,nosuid,nodev,noexec"
kernel-paths-are-masked:
  run: cat /proc/keys /proc/timer_list /proc/kcore 2>/dev/null | wc -c; ls /sys/firmware /proc/acpi /proc/scsi 2>/dev/null | grep -vc '^/\|^$'; can 'echo 1 > /proc/sys/net/ipv4/ip_forward'
devices-default:
  run: cd /dev; stat -c '%N %a %t:%T' $(ls | grep -vx core)
devices-shared-memory-size:
  run: df -k /dev/shm /dev | awk '{ print $6, $2 }'
devices-made-by-the-container:
  run: can mknod /tmp/zero c 1 5; can head -c 1 /tmp/zero; can mknod /tmp/loop b 7 0; can head -c 1 /tmp/loop
privileged:
  run: mounts /sys /proc/sys; status Seccomp:; can mount -t tmpfs none /tmp; can test -c /dev/kmsg; can 'echo 1 > /proc/sys/net/ipv4/ip_forward'
  container: { securityContext: { privileged: true, seccompProfile: { type: RuntimeDefault } } }
privileged-as-another-user:
  run: status CapEff; mounts /sys
  container: { securityContext: { privileged: true, runAsUser: 1000 } }
privileged-init-container:
  pod: { initContainers: [{ name: init, run: sysctl -w net.ipv4.ip_default_ttl=77, securityContext: { privileged: true } }] }
  run: sysctl net.ipv4.ip_default_ttl; status CapEff; mounts /proc/sys
privileged-ignores-dropped-capabilities:
  run: can chown 5 /tmp
  container: { securityContext: { privileged: true, capabilities: { drop: [ALL] } } }
seccomp-default-profile:
  run: status Seccomp:; can unshare -U true; can stat /; can ping -c 1 127.0.0.1
  pod: { securityContext: { seccompProfile: { type: RuntimeDefault } } }
seccomp-follows-capabilities:
  run: can unshare -u true
  container: { securityContext: { seccompProfile: { type: RuntimeDefault }, capabilities: { add: [SYS_ADMIN] } } }
seccomp-container-unconfined:
  run: "status Seccomp:"
  pod: { securityContext: { seccompProfile: { type: RuntimeDefault } } }
  container: { securityContext: { seccompProfile: { type: Unconfined } } }
seccomp-own-profile:
  prepare: |
    echo '{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat", "no_such_call"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28}]}' > $SECCOMP/no-folders.json
  run: can mkdir /tmp/new; status NoNewPrivs
  container: { securityContext: { seccompProfile: { type: Localhost, localhostProfile: no-folders.json } } }
seccomp-missing-profile:
  container: { securityContext: { seccompProfile: { type: Localhost, localhostProfile: absent.json } } }
  mentions: [absent.json, no such file]
apparmor-default:
  needs: [apparmor]
  run: cat /proc/self/attr/current; can mount -t tmpfs none /tmp; echo end; exec pause
  container: { securityContext: { capabilities: { add: [SYS_ADMIN] } } }
  <<: &only-logs { steps: [{ logged: end }], show: [logs] }
apparmor-unconfined:
  needs: [apparmor]
  run: cat /proc/self/attr/current; can mount -t tmpfs none /tmp; echo end; exec pause
  pod: { securityContext: { appArmorProfile: { type: RuntimeDefault } } }
  container: { securityContext: { appArmorProfile: { type: Unconfined }, capabilities: { add: [SYS_ADMIN] } } }
  <<: *only-logs
apparmor-privileged:
  needs: [apparmor]
  run: cat /proc/self/attr/current; echo end; exec pause
  container: { securityContext: { privileged: true } }
  <<: *only-logs
apparmor-own-profile:
  needs: [apparmor]
  prepare: |
    mount -t securityfs securityfs /sys/kernel/security
    echo 'profile no-tmp flags=(attach_disconnected) { file, signal, deny /tmp/** w, }' | apparmor_parser --replace
  run: cat /proc/self/attr/current; can touch /tmp/file; echo end; exec pause
  container: { securityContext: { appArmorProfile: { type: Localhost, localhostProfile: no-tmp } } }
  steps: [{ logged: end }, { exec: cat /proc/self/attr/current }]
  show: [logs]
apparmor-missing-profile:
  needs: [apparmor]
  container: { securityContext: { appArmorProfile: { type: Localhost, localhostProfile: absent } } }
  mentions: [absent]
apparmor-on-a-machine-without-it:
  needs: [no-apparmor]
  pod: { securityContext: { appArmorProfile: { type: RuntimeDefault } } }
  show: &refusal [status.phase, status.reason, status.message, warnings]
apparmor-annotation-on-a-machine-without-it:
  needs: [no-apparmor]
  metadata: { annotations: { container.apparmor.security.beta.kubernetes.io/main: localhost/absent } }
  show: *refusal
apparmor-unconfined-needs-nothing:
  run: echo runs
  pod: { securityContext: { appArmorProfile: { type: Unconfined } } }
selinux-on-a-machine-without-it:
  needs: [no-selinux]
  run: echo runs
  pod: { securityContext: { seLinuxOptions: { level: "s0:c1,c2" }, seLinuxChangePolicy: Recursive } }
  container: { securityContext: { seLinuxOptions: { user: system_u, role: system_r, type: spc_t, level: s0 } } }
  show: [status, logs, warnings]
  differs:
    because: the user learns that the labels have no effect
    trireme:
      - "Warning, SELinuxNotEnabled: seLinuxOptions have no effect: SELinux is not enabled on the node"
user-namespace:
  needs: [linux-6.3]
  run: id; awk '{ print $1, ($2 > 0), $3 }' /proc/self/uid_map /proc/self/gid_map; modes / /bin/busybox /users/worker; can touch /file; status CapEff
  pod: { hostUsers: false }
user-namespace-with-volumes:
  needs: [linux-6.3]
  objects: [{ kind: Secret, metadata: { name: login }, stringData: { word: "hidden\n" } }]
  run: cat /login/word; touch /data/file; modes /login/word /data /data/file
  pod:
    hostUsers: false
    securityContext: { runAsUser: 1000, fsGroup: 5 }
    volumes: [{ name: data, emptyDir: {} }, { name: login, secret: { secretName: login, defaultMode: 0o400 } }]
  container: { volumeMounts: [{ name: data, mountPath: /data }, { name: login, mountPath: /login }] }
user-namespace-unmasked-proc:
  needs: [linux-6.3]
  run: mounts /proc/sys /proc/keys
  pod: { hostUsers: false }
  container: { securityContext: { procMount: Unmasked } }
processes-of-its-own:
  run: readlink /proc/1/exe; ps -o comm | grep -c pause
  pod: { initContainers: [{ name: side, restartPolicy: Always, run: exec pause }] }
  show: [logs]
processes-shared:
  run: until pidof signals > /dev/null; do sleep 0.2; done; can 'test $PPID != 1' | cut -d ' ' -f 1; can 'ls /proc/$(pidof signals)/root/bin/sh' | cut -d ' ' -f 1
  pod: { shareProcessNamespace: true, initContainers: [{ name: side, restartPolicy: Always, run: exec signals side }] }
  shared: true
  ignore: [side logs]
  show: [logs]
processes-of-the-node:
  run: cat /proc/1/comm
  pod: { hostPID: true }
processes-left-behind-are-killed:
  shared: true
  run: (sleep 3; echo survived >> /shared/log) & echo ended >> /shared/log
  pod: { hostPID: true }
  steps: [{ until: settled }, { sleep: 3 }, { node: cat log }]
ipc-shared-in-the-pod:
  run: cat /dev/shm/file; test $(readlink /proc/self/ns/ipc) = $(cat /dev/shm/namespace)
  pod: { initContainers: [{ name: init, run: "echo shared > /dev/shm/file; readlink /proc/self/ns/ipc > /dev/shm/namespace" }] }
ipc-of-the-node:
  run: test $(readlink /proc/self/ns/ipc) = $(readlink /proc/1/ns/ipc)
  pod: { hostIPC: true, hostPID: true }
  container: { securityContext: { privileged: true } }
open-files:
  run: ls /proc/self/fd | xargs; can 'test $(ulimit -n) -ge 1024'
sysctl-defaults:
  run: sysctl net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range
sysctl-low-port:
  run: can httpd -p 80
  pod: { securityContext: { runAsUser: 1000 } }
sysctl-low-port-in-host-network:
  run: can httpd -p 81
  pod: { hostNetwork: true, securityContext: { runAsUser: 1000 } }
sysctl-safe:
  run: sysctl net.ipv4.ip_unprivileged_port_start net.ipv4.ip_local_port_range kernel.shm_rmid_forced net.ipv4.tcp_keepalive_time
  pod:
    securityContext:
      sysctls:
        - { name: net.ipv4.ip_unprivileged_port_start, value: "500" }
        - { name: net.ipv4.ip_local_port_range, value: 20000 30000 }
        - { name: kernel.shm_rmid_forced, value: "1" }
        - { name: net/ipv4/tcp_keepalive_time, value: "77" }
sysctl-allowed-by-the-node:
  run: sysctl net.core.somaxconn kernel.msgmax
  pod: { securityContext: { sysctls: [{ name: net.core.somaxconn, value: "777" }, { name: kernel.msgmax, value: "7777" }] } }
sysctl-forbidden:
  pod: { securityContext: { sysctls: [{ name: net.ipv4.ip_forward, value: "1" }] } }
  show: *refusal
sysctl-bad-value:
  pod: { securityContext: { sysctls: [{ name: net.ipv4.tcp_syncookies, value: many }] } }
  mentions: [tcp_syncookies, invalid argument]
runtime-class-runc:
  objects: [{ apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: $CASE }, handler: runc }]
  pod: { runtimeClassName: $CASE }
  run: id; status CapEff
  show: [status, logs]
runtime-class-crun:
  needs: [cgroup-v2]
  objects: [{ apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: $CASE }, handler: crun }]
  pod: { runtimeClassName: $CASE }
  run: id; status CapEff
  show: [status, logs]
  upstream:
    source: containerd's internal/cri/config/config.go; the answer is that of runc, since the kubelet in the guest never started the pod
    answer: ["pod: Succeeded", "main: exited with 0, Completed", "main logs: uid=0(root) gid=0(root) groups=0(root)", "main logs: CapEff: 00000000a80425fb"]
runtime-class-unknown-handler:
  objects: [{ apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: { name: $CASE }, handler: absent }]
  pod: { runtimeClassName: $CASE }
  mentions: [absent]

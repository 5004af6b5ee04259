# What all cases share.

# A case can name these in `needs`. The machine meets a need if its script succeeds.
needs:
  apparmor: grep -q Y /sys/module/apparmor/parameters/enabled
  no-apparmor: "! grep -q Y /sys/module/apparmor/parameters/enabled"
  no-selinux: test ! -e /sys/fs/selinux/enforce
  cgroup-v1: test ! -e /sys/fs/cgroup/cgroup.controllers
  cgroup-v2: test -e /sys/fs/cgroup/cgroup.controllers
  huge-pages: test "$(cat /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages)" -ge 4
  no-huge-pages: "! grep -q '^[1-9]' /sys/kernel/mm/hugepages/hugepages-2048kB/nr_hugepages"
  linux-6.3: printf '%s\n' 6.3 "$(uname -r)" | sort --version-sort --check
  loop-devices: losetup --find
  nftables: nft add table inet probe && nft delete table inet probe
  swap: grep -q '^/' /proc/swaps
  traffic-shaping: unshare --net sh -c 'ip link add probe type ifb && tc qdisc add dev probe root tbf rate 1mbit burst 1mb latency 1s'
  x86-kernel: grep -q '^flags' /proc/cpuinfo

# What differs between two runs, and what an answer has in its place.
masks:
  - ['[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}', UID]
  - ['\w+://[0-9a-f]{12,64}', CONTAINER]
  - ['[0-9a-f]{64}', HASH]
  - ['10\.(128|244)\.\d+\.\d+', POD_IP]
  - ['\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z', NANOSECOND_TIME]
  - ['\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ', TIME]
  - ['kube-api-access-\w{5}', kube-api-access]
  - ['(kube-(probe|lifecycle))/1\.\d+', '$1/VERSION']
  - [' in \S+ \(\S+ including waiting\)\. Image size: \d+ bytes', ' in DURATION']
  - ['/\S+/parity/data\S*?/UID\S*?/([\w.-]+"?)(\s|$)', 'POD_FOLDER/$1$2']
  - ['(cri-containerd.apparmor.d|trireme-default) ', 'DEFAULT_PROFILE ']
  # Kubernetes 1.36 words these events differently than the recorded kubelet.
  - ['Created container: \S+$', Container created]
  - ['Started container \S+$', Container started]
  - [' and can be accessed by the pod$', '']

# The image of all containers. A case's own image adds layers to it.
image:
  config:
    Cmd: [sh]
    Env: ["PATH=/usr/local/bin:/bin"]
  layers:
    - - { path: bin/ }
      - { path: etc/ }
      - { path: tmp/, mode: "1777" }
      - { path: root/, mode: "700" }
      - { path: users/ }
      - { path: users/worker/, owner: [1000, 1000] }
      - { path: bin/busybox, copy: /bin/busybox, mode: "755" }
      # The shell has all commands of busybox built in. These links are for commands without a shell.
      - { path: bin/sh, link: busybox }
      - { path: bin/cat, link: busybox }
      - { path: bin/echo, link: busybox }
      - { path: bin/false, link: busybox }
      - { path: bin/id, link: busybox }
      - { path: bin/pwd, link: busybox }
      - { path: bin/sleep, link: busybox }
      - { path: bin/test, link: busybox }
      - { path: bin/true, link: busybox }
      - path: etc/passwd
        text: |
          root:x:0:0:root:/root:/bin/sh
          worker:x:1000:1000:worker:/users/worker:/bin/sh
      - path: etc/group
        text: |
          root:x:0:
          worker:x:1000:
          extra:x:2000:worker
      - path: bin/pause
        mode: "755"
        text: |
          #!/bin/sh
          # Does nothing, until SIGTERM.
          trap 'exit 0' TERM
          sleep 100000 &
          wait
      - path: bin/signals
        mode: "755"
        text: |
          #!/bin/sh
          # signals NAME: notes the first signal in the shared file `log`, and ends.
          for signal in HUP INT QUIT TERM USR1 WINCH 37; do trap "echo $1 got $signal >> /shared/log; exit 0" $signal; done
          echo listening
          touch /tmp/listening
          sleep 100000 &
          wait
      - path: bin/vars
        mode: "755"
        text: |
          #!/bin/sh
          # The variables of the first process, without those that every container has.
          tr '\0\n' '\n~' < /proc/1/environ | grep -avE '^(KUBERNETES_|HOSTNAME=app$|HOME=/root$|PATH=/usr/local/bin:/bin$|SHLVL|PWD=|_=)' | sort
      - path: bin/status
        mode: "755"
        text: |
          #!/bin/sh
          # status NAME...: these lines about this process.
          for name; do grep "^$name" /proc/self/status; done
      - path: bin/can
        mode: "755"
        text: |
          #!/bin/sh
          # can COMMAND...: whether it succeeds.
          if output=$(sh -c "$*" 2>&1); then echo "can $*"; else echo "cannot $*: ${output##*: }"; fi
      - path: bin/modes
        mode: "755"
        text: |
          #!/bin/sh
          stat -L -c '%n %a %u:%g' "$@" 2>&1
      - path: bin/mounts
        mode: "755"
        text: |
          #!/bin/sh
          # mounts PATH...: the flags and the propagation of the topmost mount at each path.
          for path; do
            awk -v path="$path" '$5 == path { found = $6; for (i = 7; $i != "-"; i++) found = found " " $i }
              END { gsub(/,(rel|no)atime|:[0-9]+/, "", found); print path, (found ? found : "is no mount") }' /proc/self/mountinfo
          done
      - path: bin/limits
        mode: "755"
        text: |
          #!/bin/sh
          # The limits of this container's cgroup, in the same words for both versions.
          cd /sys/fs/cgroup
          if [ -e cgroup.controllers ]; then
            echo "memory $(cat memory.max), cpu $(cat cpu.max)"
          else
            echo "memory $(sed 's/^92233.*/max/' memory/memory.limit_in_bytes), cpu $(sed s/-1/max/ cpu/cpu.cfs_quota_us) $(cat cpu/cpu.cfs_period_us)"
          fi
      - path: bin/serve
        mode: "755"
        text: |
          #!/bin/sh
          # A web server at port 8080. It keeps its first request in /tmp/request.
          trap 'exit 0' TERM
          nc -ll -p 8080 -e /bin/respond &
          wait
      - path: bin/respond
        mode: "755"
        text: |
          #!/bin/sh
          request=
          while read -r line && [ ${#line} -gt 1 ]; do request="$request${line%?}
          "; done
          [ -n "$request" ] || exit
          [ -e /tmp/request ] || { printf %s "$request" > /tmp/new; mv /tmp/new /tmp/request; }
          set -f -- $request
          [ ! -d /shared ] || echo "$1 $2" >> /shared/log
          send() { printf "HTTP/1.1 $1 Text\r\n$2Connection: close\r\nContent-Length: 4\r\n\r\nbody"; }
          case $2 in
            /status/*) send "${2#/status/}" ;;
            /to/*) send 302 "Location: ${2#/to}\r\n" ;;
            /away) send 302 'Location: http://127.0.0.1:1/\r\n' ;;
            /loop) send 302 'Location: /loop\r\n' ;;
            /slow) sleep 30 ;;
            /raw) cat /tmp/raw ;;
            *) send 200 ;;
          esac
      - path: bin/request
        mode: "755"
        text: |
          #!/bin/sh
          # Serves until the first request, and prints it.
          serve &
          until [ -e /tmp/request ]; do sleep 0.2; done
          head -n 1 /tmp/request
          tail -n +2 /tmp/request | sort
          sleep 1

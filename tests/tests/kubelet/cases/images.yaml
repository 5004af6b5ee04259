# An image's configuration and layers: containerd's internal/cri/opts/spec_opts.go and pkg/archive/tar.go.

image-cmd:
  image: { config: { Cmd: [echo, cmd] } }
image-entrypoint-and-cmd:
  image: &both { config: { Entrypoint: [echo, entrypoint], Cmd: [cmd] } }
image-args-replace-cmd:
  image: *both
  container: { args: [args] }
image-command-replaces-both:
  image: *both
  container: { command: [echo, command] }
image-args-without-entrypoint:
  container: { args: [echo, args] }
image-empty-entrypoint:
  image: { config: { Entrypoint: [""], Cmd: [echo, cmd] } }
image-without-command:
  image: { config: { Cmd: null } }
  mentions: [no command]
  differs:
    because: the runtime reads the user and the command when it starts the container, not when it creates it
    only: embedded
    kubelet:
      - "pod: Pending"
      - "main: waiting, CreateContainerError: mentions [no command]"
    trireme:
      - "pod: Failed"
      - "main: exited with 128, StartError: mentions [no command]"
image-cmd-is-not-expanded:
  image: { config: { Cmd: [echo, $(A), $$] } }
  container: { env: [{ name: A, value: a }] }
image-env:
  image: { config: { Env: [PATH=/bin, A=image, B=image, EMPTY=, SIGNS=a=b, TWICE=1, TWICE=2, HOME=/data] } }
  container: { command: [vars], env: [{ name: B, value: pod }] }
image-without-path:
  image: { config: { Env: null } }
  container: { command: [vars] }
image-null-fields:
  image: { config: { Entrypoint: null, User: "", WorkingDir: "", Volumes: null, Labels: null, ExposedPorts: null, OnBuild: null } }
  run: id; pwd
image-fields-that-do-nothing:
  image:
    config:
      ExposedPorts: { 80/tcp: {} }
      Labels: { maintainer: nobody }
      Healthcheck: { Test: [CMD, "false"], Interval: 1000000, Retries: 1 }
      OnBuild: [RUN false]
      Shell: [/bin/false]
      ArgsEscaped: true
      Hostname: builder
      Domainname: build.test
      StopTimeout: 100
      Tty: true
      OpenStdin: true
  run: hostname; tty; cat; vars
image-working-dir:
  image: { config: { WorkingDir: /tmp } }
  container: { command: [pwd] }
image-working-dir-missing:
  image: { config: { WorkingDir: /new/folder, User: "1000" } }
  run: pwd; modes /new /new/folder
image-working-dir-of-the-pod:
  image: { config: { WorkingDir: /tmp } }
  container: { command: [pwd], workingDir: /users/new }
image-working-dir-is-a-file:
  container: { command: [pwd], workingDir: /etc/passwd }
  mentions: [/etc/passwd, not a directory]
image-working-dir-forbidden:
  container: { command: [pwd], workingDir: /root, securityContext: { runAsUser: 1000 } }
image-working-dir-in-a-volume:
  pod: { volumes: [{ name: data, emptyDir: {} }] }
  container: { command: [pwd], workingDir: /data/work, volumeMounts: [{ name: data, mountPath: /data }] }
image-relative-command:
  image: { config: { WorkingDir: /bin, Cmd: [./echo, relative] } }
image-user-name:
  image: { config: { User: worker } }
  run: &who id; echo $HOME
image-user-number:
  image: { config: { User: "1000" } }
  run: *who
image-user-unknown-number:
  image: { config: { User: "65532" } }
  run: *who
image-user-and-group-names:
  image: { config: { User: "worker:extra" } }
  run: *who
  differs:
    because: the image's group counts, as in Docker; the kubelet passes only the user to containerd
    kubelet:
      - "main logs: uid=1000(worker) gid=1000(worker) groups=1000(worker),2000(extra)"
    trireme:
      - "main logs: uid=1000(worker) gid=2000(extra) groups=2000(extra)"
image-user-and-group-numbers:
  image: { config: { User: "1000:3000" } }
  run: *who
  differs:
    because: the image's group counts, as in Docker; the kubelet passes only the user to containerd
    kubelet:
      - "main logs: uid=1000(worker) gid=1000(worker) groups=1000(worker),2000(extra)"
    trireme:
      - "main logs: uid=1000(worker) gid=3000 groups=2000(extra),3000"
image-user-unknown-name:
  image: { config: { User: nobody } }
  mentions: []
  differs:
    because: the runtime reads the user and the command when it starts the container, not when it creates it
    only: embedded
    kubelet:
      - "pod: Pending"
      - "main: waiting, CreateContainerError: mentions []"
    trireme:
      - "pod: Failed"
      - "main: exited with 128, StartError: mentions []"
image-user-unknown-group:
  image: { config: { User: "worker:absent" } }
  run: *who
  mentions: [absent]
  differs:
    because: the image's group counts, as in Docker; the kubelet passes only the user to containerd
    kubelet:
      - "pod: Succeeded"
      - "main: exited with 0, Completed"
      - "main logs: uid=1000(worker) gid=1000(worker) groups=1000(worker),2000(extra)"
      - "main logs: /users/worker"
    trireme:
      - "pod: Failed"
      - "main: exited with 128, StartError: mentions [absent]"
      - "Warning of spec.containers{main}, Failed: mentions [absent]"
    cri:
      - "pod: Pending"
      - "main: waiting, CreateContainerError: mentions []"
      - "Warning of spec.containers{main}, Failed: mentions []"
image-user-and-run-as-user:
  image: { config: { User: "worker:extra" } }
  container: { securityContext: { runAsUser: 0 } }
  run: *who
image-user-and-run-as-group:
  image: { config: { User: worker } }
  container: { securityContext: { runAsGroup: 3000 } }
  run: *who
image-passwd-with-odd-lines:
  image:
    config: { User: app }
    layers: [[{ path: etc/passwd, text: "# note\n\nroot:x:0:0::/root:/bin/sh\napp:x:7:8::/srv:\napp:x:9:9::/other:/bin/sh" }]]
  run: id -u; id -g; echo $HOME
image-without-etc:
  image: { scratch: true, config: { Cmd: null }, layers: [[{ path: busybox, copy: /bin/busybox, mode: "755" }]] }
  container: { command: [/busybox, sh, -c, "id; echo $HOME; ls / /etc"] }
image-stop-signal:
  image: { config: { StopSignal: SIGQUIT } }
  <<: &stopped
    shared: true
    run: exec signals main
    pod: { terminationGracePeriodSeconds: 10 }
    steps: [{ logged: listening }, { delete: {} }, { until: gone }, { node: cat log }]
    show: []
image-stop-signal-short-name:
  image: { config: { StopSignal: WINCH } }
  <<: *stopped
image-stop-signal-number:
  image: { config: { StopSignal: "10" } }
  <<: *stopped
image-stop-signal-real-time:
  image: { config: { StopSignal: SIGRTMIN+3 } }
  <<: *stopped
image-stop-signal-default:
  <<: *stopped
image-volume-is-writable:
  image:
    config: { User: "1000", Volumes: { /data: {}, /absent: {} } }
    layers: [[{ path: data/, mode: "750", owner: [1000, 1000] }, { path: data/seed, text: "seed\n", owner: [1000, 5] }]]
  container: { securityContext: { readOnlyRootFilesystem: true } }
  run: cat /data/seed; modes /data /data/seed /absent; can touch /data/new
image-volume-under-a-pod-volume:
  image: { config: { Volumes: { /data/: {} } }, layers: [[{ path: data/seed }]] }
  pod: { volumes: [{ name: data, emptyDir: {} }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  run: ls /data; modes /data
image-volume-inside-a-pod-volume:
  image: { config: { Volumes: { /data/db: {} } }, layers: [[{ path: data/db/seed }]] }
  pod: { volumes: [{ name: data, emptyDir: {} }] }
  container: { volumeMounts: [{ name: data, mountPath: /data }] }
  run: find /data
image-same-layer-twice:
  image: { layers: [[], [{ path: file, text: "text\n" }], []] }
  run: cat /file
image-repeated-layer-wins:
  image: { layers: [[{ path: file, text: "a\n" }], [{ path: file, text: "b\n" }], [{ path: file, text: "a\n" }]] }
  run: cat /file
image-many-layers:
  slow: true
  image: { numbered-layers: 124 }
  run: ls /numbered | wc -l
image-whiteouts:
  image:
    layers:
      - [{ path: a/ }, { path: a/gone }, { path: a/kept }, { path: b/ }, { path: b/old }, { path: c/ }, { path: c/inner }]
      - [{ path: a/.wh.gone }, { path: b/ }, { path: b/.wh..wh..opq }, { path: b/new }, { path: .wh.c }, { path: .wh.absent }]
  run: find /a /b | sort; can ls /c
image-file-replaces-folder:
  image: { layers: [[{ path: a/ }, { path: a/inner }, { path: b }], [{ path: a }, { path: b/ }]] }
  run: stat -c '%n %F' /a /b
image-folders-without-entries:
  image: { layers: [[{ path: tmp/seed }, { path: users/worker/conf }, { path: new/deep/file }]] }
  run: modes /tmp /users/worker /new /new/deep
image-file-below-a-linked-folder:
  image: { layers: [[{ path: usr/ }, { path: usr/lib/ }, { path: usr/lib/old }, { path: lib, link: usr/lib }], [{ path: lib/new }]] }
  run: stat -c %F /lib; ls /lib
image-modes-and-owners:
  image:
    layers:
      - - { path: set-user, mode: "4755", owner: [7, 8] }
        - { path: set-group/, mode: "2775", owner: [0, 50] }
        - { path: closed, mode: "0", owner: [100000, 100000] }
  run: modes / /set-user /set-group /closed; stat -c %Y /closed /set-group
image-root-folder-entry:
  image: { layers: [[{ path: ./, mode: "750", owner: [1000, 1000] }]] }
  run: modes /
image-links-and-special-files:
  image:
    layers:
      - - { path: file, text: "text\n" }
        - { path: hard, hard-link: file }
        - { path: soft, link: /file }
        - { path: pipe, fifo: true }
        - { path: zero, device: [1, 5], mode: "666" }
  run: stat -c '%n %F %h' /file /hard /soft /pipe /zero; cat /soft; can head -c 1 /zero
image-long-and-unusual-names:
  image:
    layers:
      - - path: data/long-name-long-name-long-name-long-name-long-name-long-name-long-name-long-name-long-name-long-name-aaaaaaaaa
        - path: "data/é, b:c"
  run: find /data | sort
image-file-capabilities:
  # cap_dac_override and cap_fowner are the byte of a line end.
  image:
    layers:
      - - path: opt/grep
          copy: /bin/busybox
          mode: "755"
          attributes: { security.capability: [1, 0, 0, 2, 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0] }
  container: { securityContext: { runAsUser: 1000 } }
  run: /opt/grep CapEff /proc/self/status
image-dangling-resolv-conf:
  image: { layers: [[{ path: etc/resolv.conf, link: ../run/systemd/resolve/stub-resolv.conf }]] }
  run: grep nameserver /etc/resolv.conf
image-dangling-var-run:
  image: { layers: [[{ path: var/ }, { path: var/run, link: ../run }]] }
  pod: { automountServiceAccountToken: true }
  run: ls /run/secrets/kubernetes.io/serviceaccount
  show: [status, logs]
image-has-own-hosts-and-dev:
  image: { layers: [[{ path: etc/hosts, text: image }, { path: etc/hostname, text: image }, { path: dev/stale }, { path: proc/stale }]] }
  run: cat /etc/hostname; grep -c image /etc/hosts; can ls /dev/stale
image-program-missing:
  container: { command: [absent] }
  mentions: [absent, not found]
image-program-path-missing:
  container: { command: [/opt/absent] }
  mentions: [/opt/absent, no such file]
image-program-not-executable:
  container: { command: [/etc/passwd] }
  mentions: [/etc/passwd, permission denied]
image-program-is-a-folder:
  container: { command: [/tmp] }
  mentions: [/tmp]
image-program-of-unknown-format:
  image: { layers: [[{ path: app, text: "echo no first line\n", mode: "755" }]] }
  container: { command: [/app] }
image-script-with-windows-line-ends:
  image: { layers: [[{ path: app, text: "#!/bin/sh\r\necho hello\r\n", mode: "755" }]] }
  container: { command: [/app] }
image-path-skips-what-cannot-run:
  image: { layers: [[{ path: usr/local/bin/echo, text: plain }]] }
  container: { command: [echo, found] }

//! What a container may do, and what it inherits.

use std::{os::unix::fs::MetadataExt, time::Duration};

use nix::sys::{
    resource::{Resource, getrlimit, setrlimit},
    stat::{Mode, umask},
};
use trireme_containers::{
    runtime::{DnsConfig, IdRange, Runtime, SeccompProfile},
    testing::{container, status, words},
};

use crate::launch::pod::{Pod, mount};

#[tokio::test]
async fn a_container_inherits_nothing_from_the_shell_that_started_the_agent() {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, 1024, hard).unwrap();
    let mask = umask(Mode::from_bits_truncate(0o027));
    let _inherited = nix::unistd::pipe().unwrap();
    let pod = Pod::with(|config| config.dns = Some(DnsConfig::default())).await;
    umask(mask);
    setrlimit(Resource::RLIMIT_NOFILE, soft, hard).unwrap();
    let script = "umask; stat -c %a / /etc/resolv.conf; test $(ulimit -n) -gt 1024 && echo many; ls /proc/1/fd; true";
    let mut wanted = container("main", script);
    wanted.security.run_as_user = Some(1000);
    assert_eq!(pod.run(&wanted).await, "0022\n755\n644\nmany\n0\n1\n2\n");
    pod.end().await;
}

#[tokio::test]
async fn every_user_may_listen_on_low_ports_and_ping_unless_the_pod_says_otherwise() {
    let script = "cd /proc/sys/net/ipv4; cat ip_unprivileged_port_start ping_group_range";
    let pod = Pod::new().await;
    assert_eq!(pod.run(&container("main", script)).await, "0\n0\t2147483647\n");
    pod.end().await;
    let pod = Pod::with(|config| config.sysctls = [("net.ipv4.ip_unprivileged_port_start".into(), "500".into())].into()).await;
    assert_eq!(pod.run(&container("main", script)).await, "500\n0\t2147483647\n");
    pod.end().await;
}

#[tokio::test]
async fn a_container_may_create_device_nodes_but_use_only_the_harmless_ones() {
    let pod = Pod::new().await;
    let script =
        "busybox mknod /tmp/zero c 1 5; busybox mknod /tmp/kmsg c 1 11; head -c 1 /tmp/zero | wc -c; (: > /tmp/kmsg) 2>&1";
    assert_eq!(pod.run(&container("main", script)).await, "1\nsh: can't create /tmp/kmsg: Operation not permitted\n");
    pod.end().await;
}

#[tokio::test]
async fn a_container_sees_only_the_version_of_cgroups_that_has_its_limits() {
    let pod = Pod::new().await;
    let version = if trireme_containers::machine::has_unified_cgroups() { "cgroup2\n" } else { "cgroup\n" };
    assert_eq!(pod.run(&container("main", "cut -d ' ' -f 3 /proc/mounts | grep cgroup | sort -u")).await, version);
    pod.end().await;
}

#[tokio::test]
async fn the_capability_that_installs_a_filter_is_gone_in_the_command() {
    let pod = Pod::new().await;
    for user in [0, 1000] {
        let mut wanted = container("main", "grep -E '^(CapPrm|CapEff|CapAmb|Seccomp):' /proc/1/status | cut -f 2");
        wanted.security.run_as_user = Some(user);
        wanted.security.drop_capabilities = words(&["ALL"]);
        wanted.security.seccomp = SeccompProfile::RuntimeDefault;
        assert_eq!(pod.run(&wanted).await, format!("{0:016}\n{0:016}\n{0:016}\n2\n", 0));
    }
    pod.end().await;
}

#[tokio::test]
async fn the_root_of_a_user_namespace_owns_its_files_and_nothing_of_the_machine() {
    let ids = IdRange { first: 1 << 28, length: 65_536 };
    let pod = Pod::with(|config| {
        config.user_namespace = Some(ids);
        config.sysctls = [("kernel.shm_rmid_forced".into(), "1".into())].into();
    })
    .await;
    let volume = pod.dir("volume");
    let mut wanted = container("main", "sleep 1000");
    wanted.mounts = vec![mount(&volume, "/new/volume"), mount(pod.dir("inner"), "/new/volume/inner")];
    wanted.security.add_capabilities = words(&["SYS_ADMIN", "NET_ADMIN"]);
    let id = pod.start(&wanted).await;
    let script = "tr -s ' ' < /proc/1/uid_map; touch /new/volume/file /etc/file; \
                  stat -c %u / /bin/busybox /new /new/volume/file /dev/null /etc/hostname | sort -u; \
                  cat /proc/sys/kernel/shm_rmid_forced; ip link set lo up && mount -t tmpfs none /tmp && echo admin; \
                  busybox umount /proc/kcore /proc/sys 2>/dev/null || echo locked";
    let output = pod.runtime.run_command(&id, &words(&["sh", "-c", script]), Duration::from_secs(30)).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), " 0 268435456 65536\n0\n1\nadmin\nlocked\n", "{output:?}");
    assert_eq!(std::fs::metadata(volume.join("file")).unwrap().uid(), 0, "volumes keep the owners that the pod sees");
    let process = pod.runtime.locate_container(&id).await.unwrap().1.process;
    assert_eq!(std::fs::metadata(format!("/proc/{process}")).unwrap().uid(), ids.first);
    assert_eq!(status(&pod.runtime, &id).await.user.map(|user| user.user), Some(0));

    wanted.security.run_as_user = Some(70_000);
    assert!(pod.failure(&wanted).await.contains("must be below 65536, and 70000 is not"));
    pod.end().await;
}

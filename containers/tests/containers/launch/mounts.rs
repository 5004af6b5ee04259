//! Volumes of the node in a container.

use std::time::Duration;

use trireme_containers::{
    runtime::{Mount, MountPropagation, Runtime},
    testing::{container, words},
};

use crate::launch::pod::{Pod, Tmpfs, mount};

/// Also for the tests of handlers.
pub async fn check_propagation(pod: &Pod) {
    let volume = Tmpfs::at(pod.dir("volume"));
    let mut watcher = container("watcher", "sleep 1000");
    let receiving = Mount { propagation: MountPropagation::HostToContainer, ..mount(&volume.0, "/receiving") };
    watcher.mounts = vec![receiving, mount(&volume.0, "/private")];
    let watcher = pod.start(&watcher).await;

    let mut mounter = container("mounter", "mkdir /v/inner && mount -t tmpfs none /v/inner && echo made > /v/inner/file");
    mounter.security.privileged = true;
    mounter.mounts = vec![Mount { propagation: MountPropagation::Bidirectional, ..mount(&volume.0, "/v") }];
    assert_eq!(pod.run(&mounter).await, "");
    assert_eq!(std::fs::read_to_string(volume.0.join("inner/file")).unwrap(), "made\n", "it outlives the container");

    let find = words(&["find", "/receiving", "/private", "-type", "f"]);
    let seen = pod.runtime.run_command(&watcher, &find, Duration::from_secs(30));
    assert_eq!(String::from_utf8_lossy(&seen.await.unwrap().stdout), "/receiving/inner/file\n");
}

#[tokio::test]
async fn mounts_propagate_as_each_volume_asks() {
    let pod = Pod::new().await;
    check_propagation(&pod).await;
    pod.end().await;
}

#[tokio::test]
async fn only_a_recursive_read_only_volume_protects_the_mounts_below_it() {
    let outer = tempfile::tempdir().unwrap();
    let _inner = Tmpfs::at(outer.path().join("inner"));
    let pod = Pod::new().await;
    let mut wanted = container("main", "touch /plain/inner/a /recursive/inner/b 2>&1");
    let plain = Mount { read_only: true, ..mount(outer.path(), "/plain") };
    wanted.mounts = vec![Mount { recursive_read_only: true, container_path: "/recursive".into(), ..plain.clone() }, plain];
    assert_eq!(pod.run(&wanted).await, "touch: /recursive/inner/b: Read-only file system\n");
    pod.end().await;
}

#[tokio::test]
async fn volumes_may_replace_devices() {
    let pod = Pod::new().await;
    for (source, target, privileged) in
        [("/dev", "/dev", false), ("/dev/zero", "/dev/random", false), ("/dev/zero", "/dev/kmsg", true)]
    {
        let device = if target == "/dev" { "/dev/zero" } else { target };
        let mut wanted = container("main", &format!("head -c 3 {device} | tr '\\0' z; echo"));
        wanted.mounts = vec![mount(source, target)];
        wanted.security.privileged = privileged;
        assert_eq!(pod.run(&wanted).await, "zzz\n", "{target}");
    }
    pod.end().await;
}

#[tokio::test]
async fn a_failed_start_names_the_mount_the_directory_or_the_variable() {
    let pod = Pod::new().await;
    let volume = pod.dir("volume");
    let mut over_file = container("main", "true");
    over_file.mounts = vec![mount(&volume, "/etc/passwd")];
    let mut in_read_only = container("main", "true");
    in_read_only.mounts = vec![Mount { read_only: true, ..mount(&volume, "/v") }, mount(&volume, "/v/inner")];
    let mut in_file = container("main", "true");
    in_file.working_directory = Some("/etc/passwd/work".to_owned());
    let mut with_nul = container("main", "true");
    with_nul.environment = vec![("KEY".to_owned(), "se\0cret".to_owned())];
    for (wanted, expected) in [
        (over_file, "at \"/etc/passwd\": not a directory: a directory cannot be mounted over a file"),
        (in_read_only, "at \"/v/inner\": read-only file system"),
        (in_file, "the working directory \"/etc/passwd/work\": not a directory"),
        (with_nul, "invalid environment variable \"KEY\": contains nul byte"),
    ] {
        let failure = pod.failure(&wanted).await;
        assert!(failure.contains(expected) && !failure.contains("cret"), "{failure}");
    }
    pod.end().await;
}

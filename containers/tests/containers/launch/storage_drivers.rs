//! What the pod of a CSI driver does on a node.

use std::{fs, path::Path};

use trireme_containers::{
    runtime::{BlockDevice, ContainerConfig, Mount, MountPropagation},
    testing::container,
};

use crate::launch::pod::{Pod, Tmpfs, mount};

fn driver(node: &Path, script: &str) -> ContainerConfig {
    let mut driver = container("driver", &format!("set -e; cd /kubelet; {script}"));
    driver.security.privileged = true;
    driver.mounts =
        vec![mount("/dev", "/dev"), Mount { propagation: MountPropagation::Bidirectional, ..mount(node, "/kubelet") }];
    driver
}

#[tokio::test]
async fn a_driver_mounts_a_disk_for_other_containers_and_unmounts_it_after_a_restart() {
    let pod = Pod::new().await;
    let node = Tmpfs::at(pod.dir("kubelet"));
    // The loop device is freed with its last mount.
    let publish = "truncate -s 4M disk; mke2fs -F disk > /dev/null; mkdir staged published read-only; touch raw
        mount -t ext4 -o loop disk staged; echo stored > staged/file
        mount -o bind staged published
        mount -o bind staged read-only
        mount -o bind $(awk '$2 == \"/kubelet/staged\" { print $1 }' /proc/mounts) raw";
    assert_eq!(pod.run(&driver(&node.0, publish)).await, "");
    assert_eq!(fs::read_to_string(node.0.join("published/file")).unwrap(), "stored\n");

    // Pods start after their volumes are published.
    let user = Pod::new().await;
    let mut app = container("app", "cat /data/file; touch /data/new /read-only/other 2>&1; head -c 3 /dev/disk | wc -c");
    let read_only = Mount { read_only: true, ..mount(node.0.join("read-only"), "/read-only") };
    app.mounts = vec![mount(node.0.join("published"), "/data"), read_only];
    app.devices = vec![BlockDevice { host_path: node.0.join("raw"), container_path: "/dev/disk".into(), read_only: true }];
    assert_eq!(user.run(&app).await, "stored\ntouch: /read-only/other: Read-only file system\n3\n");
    assert!(node.0.join("staged/new").exists());

    assert_eq!(pod.run(&driver(&node.0, "umount raw read-only published staged")).await, "");
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(&format!("{}/", node.0.display())), "{mounts}");
    user.end().await;
    drop(node);
    pod.end().await;
}

//! Devices of plug-ins, and devices of the Container Device Interface.

use std::fs;

use serde_json::{Value, json};
use trireme_containers::{
    runtime::{ContainerConfig, HostDevice, IdRange},
    testing::container,
};

use crate::launch::pod::{Pod, Tmpfs};

const DEVICE: &str = "test.trireme.io/gpu=0";

/// Writes the spec of [`DEVICE`] for the pod's node.
fn define(pod: &Pod, edits: &Value) {
    let spec =
        json!({ "cdiVersion": "0.7.0", "kind": "test.trireme.io/gpu", "devices": [{ "name": "0", "containerEdits": edits }] });
    fs::write(pod.dir("runtime/cdi").join("gpu.json"), spec.to_string()).unwrap();
}

fn with_device(script: &str) -> ContainerConfig {
    ContainerConfig { cdi_devices: vec![DEVICE.to_owned()], ..container("main", script) }
}

fn hook(name: &str, script: &str) -> Value {
    json!({ "hookName": name, "path": "/bin/sh", "args": ["sh", "-c", script], "env": ["OWN=hook", "PATH=/usr/bin:/bin"] })
}

#[tokio::test]
async fn a_device_of_a_plugin_works_only_as_permitted() {
    let pod = Pod::new().await;
    let device = |host_path: &str, container_path: &str, permissions: &str| HostDevice {
        host_path: host_path.into(),
        container_path: container_path.into(),
        permissions: permissions.to_owned(),
    };
    let mut wanted =
        container("main", "stat -c '%F %t:%T' /dev/a/widget; true < /dev/a/widget && echo read; (true > /dev/a/widget) 2>&1");
    wanted.host_devices = vec![device("/dev/loop-control", "/dev/a/widget", "rw")];
    assert_eq!(pod.run(&wanted).await, "character special file a:ed\nread\n");
    wanted.host_devices = vec![device("/dev/loop-control", "/dev/a/widget", "r")];
    let log = pod.run(&wanted).await;
    assert!(log.contains("read\n") && log.ends_with("Operation not permitted\n"), "{log}");

    for (wrong, expected) in [
        (device("/dev/missing", "/dev/a", "r"), "cannot add the device /dev/missing: no such file or directory"),
        (device("/etc/passwd", "/dev/a", "r"), "cannot add the device /etc/passwd: not a device node"),
        (device("/dev/zero", "/dev/a", "all"), "invalid permissions \"all\""),
    ] {
        wanted.host_devices = vec![wrong];
        let failure = pod.failure(&wanted).await;
        assert!(failure.contains(expected), "{failure}");
    }
    pod.end().await;
}

/// Uses each edit that the specs of NVIDIA have. The hook finds the root as theirs do, and links to a mounted library.
async fn check_edits(pod: &Pod) {
    let libraries = pod.dir("libraries");
    fs::write(libraries.join("libgpu.so.1"), "library\n").unwrap();
    let _below = Tmpfs::at(libraries.join("below"));
    fs::write(libraries.join("below/hidden"), "").unwrap();
    let link = r#"cd "$(tr -d '\n' | sed 's/.*"bundle": *"\([^"]*\)".*/\1/')" && test -e config.json && cd rootfs/opt &&
        test -e gpu/libgpu.so.1 && ln -s gpu/libgpu.so.1 libgpu.so && echo "$OWN $KEPT" > variables"#;
    let edits = json!({
        "env": ["GPU=0"],
        "additionalGids": [44],
        "deviceNodes": [{ "path": "/dev/gpu0", "hostPath": "/dev/loop-control" }],
        "mounts": [
            { "hostPath": libraries, "containerPath": "/opt/gpu", "options": ["ro", "nosuid", "nodev", "bind"] },
            { "hostPath": "tmpfs", "containerPath": "/scratch", "type": "tmpfs", "options": ["size=1m", "mode=1777"] },
        ],
        "hooks": [hook("createContainer", link)],
    });
    define(pod, &edits);
    let mut wanted = with_device(
        "echo $GPU $KEPT; id -G; true <> /dev/gpu0 && cat /opt/libgpu.so /opt/variables; ls /opt/gpu/below; touch /scratch/a
        grep -o ' /opt/gpu [^ ]* ro,nosuid,nodev' /proc/mounts | wc -l",
    );
    wanted.environment = vec![("GPU".to_owned(), "all".to_owned()), ("KEPT".to_owned(), "pod".to_owned())];
    wanted.security.run_as_user = Some(1000);
    wanted.security.read_only_root_filesystem = true;
    assert_eq!(pod.run(&wanted).await, "0 pod\n1000 44 2000\nlibrary\nhook \n1\n");
}

#[tokio::test]
async fn a_cdi_device_brings_variables_groups_nodes_mounts_and_hooks() {
    let pod = Pod::new().await;
    check_edits(&pod).await;
    assert_eq!(pod.run(&container("other", "ls /dev /opt 2>&1 | grep -c gpu")).await, "0\n");
    pod.end().await;
}

#[tokio::test]
async fn a_handler_gets_the_edits_and_all_kinds_of_hooks() {
    let pod = Pod::with(|config| config.runtime_handler = "runc".to_owned()).await;
    check_edits(&pod).await;
    let mark = pod.dir("marks").join("created");
    define(&pod, &json!({ "hooks": [hook("createRuntime", &format!("touch {}", mark.display()))] }));
    assert_eq!(pod.run(&with_device("echo ran")).await, "ran\n");
    assert!(mark.exists());
    pod.end().await;
}

#[tokio::test]
async fn a_device_that_cannot_be_added_is_named() {
    let pod = Pod::new().await;
    let failure = pod.failure(&with_device("true")).await;
    assert!(failure.contains(&format!("CDI device injection failed: unresolvable CDI devices {DEVICE}")), "{failure}");
    let mut slow = hook("createContainer", "exec sleep 1000");
    slow["timeout"] = json!(1);
    for (hook, expected) in [
        (hook("createContainer", "seq 100000; echo no driver >&2; exit 3"), "100000\nno driver"),
        (hook("createContainer", "exit 3"), "failed to run the createContainer hook /bin/sh: exit status: 3"),
        (slow, "hook /bin/sh: it timed out after 1s"),
        (hook("poststop", "true"), "has the poststop hook /bin/sh, and the embedded runtime runs only createContainer hooks"),
    ] {
        define(&pod, &json!({ "hooks": [hook] }));
        let failure = pod.failure(&with_device("true")).await;
        assert!(failure.contains(expected) && failure.len() < 2000, "{failure}");
    }
    pod.end().await;
}

#[tokio::test]
async fn a_pod_with_a_user_namespace_gets_nodes_and_mounts_but_no_hooks() {
    let pod = Pod::with(|config| config.user_namespace = Some(IdRange { first: 1 << 28, length: 65_536 })).await;
    let file = pod.dir("libraries").join("file");
    fs::write(&file, "").unwrap();
    let nodes = json!([{ "path": "/dev/gpu0", "hostPath": "/dev/loop-control" }]);
    define(&pod, &json!({ "deviceNodes": nodes, "mounts": [{ "hostPath": file, "containerPath": "/file" }] }));
    assert_eq!(pod.run(&with_device("true <> /dev/gpu0 && stat -c %u /file")).await, "0\n");
    define(&pod, &json!({ "hooks": [hook("createContainer", "true")] }));
    let failure = pod.failure(&with_device("true")).await;
    assert!(failure.contains("runs no hooks with hostUsers: false"), "{failure}");
    pod.end().await;
}

#[tokio::test]
async fn the_shim_of_an_earlier_version_is_not_given_devices() {
    let pod = Pod::new().await;
    define(&pod, &json!({ "env": ["GPU=0"] }));
    let record = pod.dir("runtime/sandboxes").join(&pod.sandbox).join("shim.json");
    let mut written: Value = serde_json::from_slice(&fs::read(&record).unwrap()).unwrap();
    written.as_object_mut().unwrap().remove("applies_device_edits").unwrap();
    fs::write(record, written.to_string()).unwrap();
    let failure = pod.failure(&with_device("true")).await;
    assert!(failure.contains("this pod was started by an earlier version"), "{failure}");
    assert_eq!(pod.run(&container("plain", "echo ran")).await, "ran\n");
    pod.end().await;
}

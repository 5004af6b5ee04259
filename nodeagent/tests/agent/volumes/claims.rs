//! Tests claims of `local` and `hostPath` volumes.

use std::{fs, path::Path, process::Command, time::Duration};

use nix::mount::{MsFlags, mount};
use serde_json::json;
use trireme_containers::files::remove_tree;
use trireme_nodeagent::volume::{
    removal::tear_down,
    usage::{self, Medium},
};

use crate::volumes::node::{Node, claim, pod_path, script};

#[tokio::test]
async fn data_outlives_its_pods() {
    let mut node = Node::new().await;
    let disk = node.path("disk");
    fs::create_dir(&disk).unwrap();
    node.bind("local", json!({ "local": { "path": disk }, "mountOptions": ["noexec,noatime"] }));
    node.bind("host", json!({ "hostPath": { "path": disk } }));
    let mut writer = script(claim("local"), "echo rows > /data/table; grep ' /data ' /proc/mounts | grep -c rw.*noexec,noatime");
    writer["securityContext"] = json!({ "runAsUser": 1000, "fsGroup": 2000 });
    writer["containers"][0]["volumeMounts"][0]["subPath"] = json!("db");
    assert_eq!(node.run("writer", writer).await, "1\n");
    for name in ["local", "host"] {
        let volume = json!({ "persistentVolumeClaim": { "claimName": name, "readOnly": true } });
        let mut reader = script(volume, "cd /data/db; cat table; stat -c %g table; rm -f table || echo refused");
        reader["securityContext"] = json!({ "fsGroup": 3000 });
        assert_eq!(node.run(name, reader).await, "rows\n2000\nrefused\n", "{name}");
    }
    node.finish().await;
    assert_eq!(fs::read_to_string(disk.join("db/table")).unwrap(), "rows\n");
}

#[tokio::test]
async fn a_pod_that_has_ended_frees_its_ephemeral_volume() {
    let node = Node::new().await;
    fs::create_dir(node.path("disk")).unwrap();
    node.bind("job-v", json!({ "local": { "path": node.path("disk") } }));
    let pod = node.add("Pod", "job", json!({ "spec": script(json!({ "ephemeral": {} }), "touch /data/result") }));
    let uid = pod["metadata"]["uid"].as_str().unwrap();
    let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": "job", "uid": uid, "controller": true });
    node.api.edit("persistentvolumeclaims", "job-v", |claim| claim["metadata"]["ownerReferences"] = json!([owner]));
    node.api.until_at(&pod_path("job"), "ended", |pod| pod["status"]["phase"] == "Succeeded").await;
    node.api.until("freed", |_| !node.path(&format!("agent/pods/{uid}/volumes")).exists()).await;
    assert!(node.path("disk/result").exists());
}

#[tokio::test]
async fn an_event_says_why_a_volume_cannot_be_used() {
    let mut node = Node::new().await;
    let local = json!({ "path": node.path("missing") });
    for name in ["missing", "pending", "taken", "foreign-v"] {
        node.bind(name, json!({ "local": local }));
    }
    node.api.edit("persistentvolumeclaims", "pending", |claim| claim["status"]["phase"] = json!("Pending"));
    node.api.edit("persistentvolumes", "taken", |volume| volume["spec"]["claimRef"]["uid"] = json!("other"));
    let term = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": ["n2"] }] });
    node.bind("elsewhere", json!({ "local": local, "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } }));
    node.bind("csi", json!({ "csi": { "driver": "d", "volumeHandle": "h" } }));
    node.bind("single", json!({ "hostPath": { "path": node.path("single") }, "accessModes": ["ReadWriteOncePod"] }));
    node.keep_running("first", claim("single")).await;
    let cases = [
        ("second", claim("single"), "already in use by another pod"),
        ("absent", claim("absent"), "failed to fetch PVC"),
        ("missing", claim("missing"), "No such file or directory"),
        ("pending", claim("pending"), "PVC is not bound"),
        ("taken", claim("taken"), "not bound to this claim"),
        ("elsewhere", claim("elsewhere"), "NodeAffinity check failed"),
        ("foreign", json!({ "ephemeral": {} }), "pod is not owner"),
        ("csi", claim("csi"), "driver name d not found in the list of registered CSI drivers"),
        ("cloud", json!({ "cinder": { "volumeID": "disk" } }), "driver name cinder.csi.openstack.org not found"),
        ("rbd", json!({ "rbd": { "image": "i", "monitors": [] } }), "type \"rbd\" are not supported"),
        ("git", json!({ "gitRepo": { "repository": "r" } }), "git-repo volume plugin has been disabled"),
    ];
    let runs = cases.iter().map(|(name, volume, _)| node.run(name, script(volume.clone(), "true")));
    for (event, (name, _, expected)) in futures::future::join_all(runs).await.iter().zip(&cases) {
        assert!(event.contains(expected), "{name}: {event}");
    }
    node.api.delete_gracefully(&pod_path("first"), 1);
    node.finish().await;
}

#[tokio::test]
async fn nothing_is_deleted_through_the_mounts_of_an_agent_that_has_crashed() {
    let mut node = Node::new().await;
    let (disk, data_dir) = (node.path("disk"), node.path("agent"));
    fs::create_dir_all(disk.join("later")).unwrap();
    fs::write(disk.join("table"), vec![1; 1 << 20]).unwrap();
    std::os::unix::fs::symlink("/usr", disk.join("link")).unwrap();
    // As on a machine with systemd, where mounts propagate.
    trireme_nodeagent::volume::shared_mount::share(&disk).unwrap();
    node.bind("data", json!({ "local": { "path": disk } }));
    let (first, second) = tokio::join!(node.keep_running("first", claim("data")), node.keep_running("second", claim("data")));
    node.stop().await;
    mount(Some("tmpfs"), &disk.join("later"), Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
    fs::write(disk.join("later/file"), vec![1; 1 << 20]).unwrap();
    let measured = usage::of_pod(&data_dir, &first, &[Medium::Persistent]);
    assert_eq!((measured[0].claim.as_deref(), measured[0].used_bytes >> 20), (Some("data"), 1));
    // What housekeeping does, with a record and without.
    remove_tree(&data_dir.join("pods").join(&second).join("volume-records")).unwrap();
    let refused = remove_tree(&data_dir.join("pods").join(&second)).unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ResourceBusy);
    for uid in [first, second] {
        tear_down(&data_dir, &uid).unwrap();
    }
    assert_eq!(fs::read_dir(data_dir.join("pods")).unwrap().count(), 0);
    assert!(disk.join("table").exists() && disk.join("later/file").exists());
}

struct LoopDevice(String);

impl LoopDevice {
    fn new(file: &Path, bytes: u64) -> Self {
        fs::File::create(file).unwrap().set_len(bytes).unwrap();
        let output = Command::new("losetup").args(["--find", "--show"]).arg(file).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Self(String::from_utf8(output.stdout).unwrap().trim().to_owned())
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        drop(Command::new("losetup").args(["--detach", &self.0]).status());
    }
}

#[tokio::test]
async fn a_disk_is_formatted_once_and_can_be_used_raw() {
    let mut node = Node::new().await;
    let disk = LoopDevice::new(&node.path("disk"), 8 << 20);
    node.bind("files", json!({ "local": { "path": disk.0 }, "mountOptions": ["commit=7"] }));
    node.bind("xfs", json!({ "local": { "path": disk.0, "fsType": "xfs" } }));
    node.bind("raw", json!({ "local": { "path": disk.0 }, "volumeMode": "Block" }));
    let write = "echo rows > /data/table; sync /data/table; grep -c '/data ext4.*commit=7' /proc/mounts";
    assert_eq!(node.run("writer", script(claim("files"), write)).await, "1\n");
    assert!(node.run("xfs", script(claim("xfs"), "true")).await.ends_with("the disk contains ext4, not xfs"));
    assert_eq!(node.run("reader", script(claim("files"), "cat /data/table")).await, "rows\n");
    let mut raw = script(claim("raw"), "echo raw > /dev/disk; head -c 4 /dev/disk");
    assert!(node.run("mounted", raw.clone()).await.contains("has volumeMode Block"));
    raw["securityContext"] = json!({ "runAsUser": 1000 });
    raw["containers"][0]["volumeMounts"] = json!([]);
    raw["containers"][0]["volumeDevices"] = json!([{ "name": "v", "devicePath": "/dev/disk" }]);
    assert_eq!(node.run("raw", raw).await, "raw\n");
    node.finish().await;
    assert!(fs::read(&disk.0).unwrap().starts_with(b"raw\n"));
}

#[tokio::test]
async fn the_file_system_of_a_disk_grows_with_its_volume() {
    let mut node = Node::new().await;
    node.stop().await;
    node.config.volume_refresh_interval = Duration::from_millis(200);
    node.config.resync_interval = Duration::from_millis(200);
    node.start();
    let disk = LoopDevice::new(&node.path("disk"), 320 << 20);
    node.bind("data", json!({ "local": { "path": disk.0, "fsType": "xfs" } }));
    let uid = node.keep_running("user", claim("data")).await;

    fs::File::options().write(true).open(node.path("disk")).unwrap().set_len(640 << 20).unwrap();
    assert!(Command::new("losetup").args(["--set-capacity", &disk.0]).status().unwrap().success());
    node.api.edit("persistentvolumes", "data", |volume| volume["spec"]["capacity"] = json!({ "storage": "640Mi" }));
    let path = "/api/v1/namespaces/default/persistentvolumeclaims/data";
    node.api.until_at(path, "grown", |claim| claim["status"]["capacity"]["storage"] == "640Mi").await;
    let measured = usage::of_pod(&node.path("agent"), &uid, &[Medium::Persistent]);
    assert!(measured[0].capacity_bytes > 500 << 20, "{measured:?}");
    node.api.delete_gracefully(&pod_path("user"), 1);
    node.api.until_gone(&pod_path("user")).await;
    node.finish().await;
}

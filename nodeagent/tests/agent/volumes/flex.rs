//! Tests FlexVolume drivers, which are scripts here.

use std::{fs, os::unix::fs::PermissionsExt};

use serde_json::json;

use crate::volumes::node::{Node, pod_path, script};

/// Installs the driver `example/NAME`. It logs its commands to the file `calls`, and `cases` answer them.
pub async fn install(node: &mut Node, name: &str, cases: &str) {
    let dir = node.path("drivers").join(format!("example~{name}"));
    fs::create_dir_all(&dir).unwrap();
    let calls = node.path("calls").display().to_string();
    let text = format!(
        "#!/bin/sh\n[ $1 = init ] || echo $1 >> {calls}\nreply='{{\"status\": \"Success\"}}'\n\
         case $1 in\n{cases}\n*) reply='{{\"status\": \"Not supported\"}}';;\nesac\necho \"$reply\"\n"
    );
    fs::write(dir.join(name), text).unwrap();
    fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o755)).unwrap();
    node.stop().await;
    node.config.volume_plugin_dir = node.path("drivers");
    node.start();
}

fn calls(node: &Node) -> String {
    fs::read_to_string(node.path("calls")).unwrap().replace('\n', " ")
}

const WITHOUT_ATTACHING: &str = r#"init) reply='{"status": "Success", "capabilities": {"attach": false}}';;"#;

#[tokio::test]
async fn a_driver_gets_the_options_and_the_secret() {
    let mut node = Node::new().await;
    let cases =
        format!(r#"{WITHOUT_ATTACHING} mount) mount -t tmpfs flex "$2"; echo "$3" > "$2/options";; unmount) umount "$2";;"#);
    install(&mut node, "memory", &cases).await;
    node.add("Secret", "login", json!({ "data": { "user": "YW5h" } }));
    let volume = json!({ "driver": "example/memory", "options": { "size": "1; rm" }, "secretRef": { "name": "login" } });
    let options = node.run("reader", script(json!({ "flexVolume": volume }), "cat /data/options")).await;
    let options: serde_json::Value = serde_json::from_str(&options).unwrap();
    let names = ["size", "kubernetes.io/secret/user", "kubernetes.io/pod.name", "kubernetes.io/readwrite"];
    assert_eq!(names.map(|name| options[name].as_str().unwrap()), ["1; rm", "YW5h", "reader", "rw"]);
    assert_eq!(calls(&node), "mount unmount ");
    node.finish().await;
}

#[tokio::test]
async fn a_disk_is_attached_for_its_first_pod_and_detached_after_its_last() {
    let mut node = Node::new().await;
    let cases = r#"init|detach) ;; attach) reply='{"status": "Success", "device": "disk"}';;
        mountdevice) mount -t tmpfs "$3" "$2"; echo "$3" > "$2/name";; unmountdevice) umount "$2";;"#;
    install(&mut node, "disks", cases).await;
    let volume = json!({ "flexVolume": { "driver": "example/disks" } });
    node.keep_running("first", volume.clone()).await;
    assert_eq!(node.run("second", script(volume, "cat /data/name")).await, "disk\n");
    assert_eq!(calls(&node), "attach waitforattach mountdevice mount mount unmount ");
    node.api.delete_gracefully(&pod_path("first"), 1);
    node.api.until_gone(&pod_path("first")).await;
    assert!(calls(&node).ends_with("unmount unmount unmountdevice detach "), "{}", calls(&node));
    node.finish().await;
}

#[tokio::test]
async fn a_driver_that_is_missing_or_prints_nonsense_is_named() {
    let mut node = Node::new().await;
    install(&mut node, "broken", &format!("{WITHOUT_ATTACHING} mount) reply=\"no JSON: $3\";;")).await;
    for (name, expected) in
        [("broken", "mount of driver example/broken failed"), ("absent", "example~absent/absent: No such file")]
    {
        let event = node.run(name, script(json!({ "flexVolume": { "driver": format!("example/{name}") } }), "true")).await;
        assert!(event.contains(expected) && !event.contains("pod.name"), "{event}");
    }
    node.finish().await;
}

#[tokio::test]
async fn files_below_a_device_that_was_never_mounted_stay() {
    let mut node = Node::new().await;
    let link = node.path("staging").display().to_string();
    let cases = format!(
        r#"init|attach|detach) ;; mountdevice) ln -s "$2" {link};; mount) mount --bind {link} "$2";; unmount) umount "$2";;"#
    );
    install(&mut node, "disks", &cases).await;
    let volume = json!({ "flexVolume": { "driver": "example/disks" } });
    node.add("Pod", "writer", json!({ "spec": script(volume, "echo paid > /data/ledger") }));
    node.api.until("the refusal", |_| node.event("writer", "FailedUnmount").is_some()).await;

    let ledger = node.path("staging/ledger");
    assert_eq!(fs::read_to_string(&ledger).unwrap(), "paid\n");
    fs::remove_file(ledger).unwrap();
    node.api.delete_gracefully(&pod_path("writer"), 1);
    node.api.until_gone(&pod_path("writer")).await;
    node.finish().await;
}

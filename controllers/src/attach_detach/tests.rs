//! The controller with a driver and node agents that the tests play.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use trireme_controlloop::testing::{FakeApi, PausedClock, Stall};
use trireme_placement::volumes::attachment::attachment_name;
use trireme_schema::json::Json;

use super::start;
use crate::{
    context::ControllersConfig,
    node_lifecycle::taint_eviction,
    pod_gc,
    testing::{RunningController, convergence::Scenario, node, with},
};

const ATTACHMENTS: &str = "volumeattachments";
const DISK: &str = "kubernetes.io/csi/disks^disk";
const LUN: &str = "kubernetes.io/iscsi/portal:iqn:0";

/// The nodes `a`, `b` and `c`, and the claims `disk` and `lun` for one node and `share` for many.
fn set_up(api: &FakeApi) {
    for name in ["a", "b", "c"] {
        let annotations = json!({"volumes.kubernetes.io/controller-managed-attach-detach": "true"});
        api.put(node(name, json!({"metadata": {"annotations": annotations}, "status": {}})));
    }
    add_claim(api, "disk", "ReadWriteOnce", csi("disk"));
    add_claim(api, "share", "ReadWriteMany", csi("share"));
    add_claim(api, "lun", "ReadWriteOnce", json!({"iscsi": {"targetPortal": "portal", "iqn": "iqn", "lun": 0}}));
}

fn csi(handle: &str) -> Value {
    json!({"csi": {"driver": "disks", "volumeHandle": handle}})
}

fn add_claim(api: &FakeApi, name: &str, mode: &str, source: Value) {
    let claim = json!({"namespace": "ns", "name": name, "uid": format!("claim-{name}")});
    let spec = with(source, json!({"accessModes": [mode], "claimRef": claim}));
    api.put(json!({"kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}));
    api.put(json!({"kind": "PersistentVolumeClaim", "metadata": claim, "spec": {"volumeName": name}}));
}

fn add_pod(api: &FakeApi, name: &str, node: &str, claims: &[&str]) {
    let volumes = claims.iter().map(|claim| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}}));
    add_pod_with(api, name, node, volumes.collect());
}

fn add_pod_with(api: &FakeApi, name: &str, node: &str, volumes: Value) {
    let spec = json!({"nodeName": node, "containers": [], "volumes": volumes});
    api.put(json!({"kind": "Pod", "metadata": {"name": name, "namespace": "ns"}, "spec": spec}));
}

fn remove_pod(api: &FakeApi, name: &str) {
    api.delete_now(&format!("/api/v1/namespaces/ns/pods/{name}"));
}

fn report_use(api: &FakeApi, node: &str, volumes: &[&str]) {
    api.edit("nodes", node, |node| node["status"]["volumesInUse"] = json!(volumes));
}

fn listed(api: &FakeApi, node: &str) -> Vec<String> {
    let node = api.get("nodes", node).unwrap_or_default();
    node.at("status.volumesAttached").items().iter().map(|volume| volume["name"].text().to_owned()).collect()
}

/// Like external-attacher, it holds each attachment with a finalizer until it has detached the volume.
fn play_driver(api: &FakeApi) {
    for attachment in api.list(ATTACHMENTS) {
        let is_deleted = attachment.has("metadata.deletionTimestamp");
        api.edit(ATTACHMENTS, attachment.at("metadata.name").text(), |attachment| {
            attachment["metadata"]["finalizers"] = if is_deleted { json!([]) } else { json!(["attacher"]) };
            attachment["status"] = json!({"attached": !is_deleted});
        });
    }
}

async fn play_driver_for(api: &FakeApi, milliseconds: u64) {
    for _ in 0..milliseconds / 10 {
        play_driver(api);
        sleep(Duration::from_millis(10)).await;
    }
}

fn assert_event(api: &FakeApi, expected: &str) {
    let line = |it: &Value| format!("{} {}: {}", it.at("involvedObject.name").text(), it["reason"].text(), it["message"].text());
    let events: Vec<String> = api.list("events").iter().map(line).collect();
    assert!(events.iter().any(|event| event.starts_with(expected)), "{expected} is not in {events:#?}");
}

fn run() -> (FakeApi, RunningController) {
    let api = FakeApi::with_clock(PausedClock::start());
    set_up(&api);
    let controllers = [start, taint_eviction::start, pod_gc::start];
    let running = RunningController::start_all(&api, "test", &controllers, ControllersConfig::default());
    (api, running)
}

#[tokio::test(start_paused = true)]
async fn a_volume_stays_with_a_silent_node_until_it_is_out_of_service() {
    let (api, running) = run();
    let api = &api;
    add_pod(api, "old", "a", &["disk", "lun"]);
    add_pod(api, "terminating", "a", &[]);
    report_use(api, "a", &[DISK, LUN]);
    play_driver_for(api, 100).await;
    assert_eq!(listed(api, "a"), [DISK, LUN]);
    assert_event(api, r#"old SuccessfulAttachVolume: AttachVolume.Attach succeeded for volume "disk" (CSI driver disks)"#);

    add_pod(api, "new", "b", &["disk", "lun"]);
    play_driver_for(api, 100).await;
    assert_event(api, r#"new FailedAttachVolume: Multi-Attach error for volume "disk" Volume is already used by pod(s) old"#);
    remove_pod(api, "old");
    sleep(Duration::from_secs(601)).await;
    play_driver_for(api, 100).await;
    assert_eq!((listed(api, "a").len(), listed(api, "b").len(), api.list(ATTACHMENTS).len()), (2, 0, 1));
    assert_event(api, r#"new FailedAttachVolume: Multi-Attach error for volume "lun" Volume is already exclusively attached"#);

    add_pod(api, "again", "a", &["disk"]);
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    api.edit("nodes", "a", |node| node["spec"]["taints"] = json!([taint]));
    play_driver_for(api, 1000).await;
    assert_eq!(api.list("pods").len(), 1);
    assert_eq!(listed(api, "a"), [""; 0]);
    assert_eq!(listed(api, "b"), [DISK, LUN]);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_node_loses_its_volumes_with_its_pods() {
    let (api, running) = run();
    let api = &api;
    add_pod(api, "old", "a", &["disk"]);
    report_use(api, "a", &[DISK]);
    play_driver_for(api, 100).await;
    api.delete_now("/api/v1/nodes/a");
    add_pod(api, "new", "b", &["disk"]);
    play_driver_for(api, 100).await;
    assert_eq!(listed(api, "b"), [""; 0]);
    remove_pod(api, "old");
    play_driver_for(api, 100).await;
    assert_eq!(listed(api, "b"), [DISK]);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn caches_that_are_behind_attach_no_volume_twice() {
    let (api, running) = run();
    let api = &api;
    play_driver_for(api, 20).await;
    api.stall(ATTACHMENTS, Stall::Hold);
    api.stall("nodes", Stall::Hold);
    add_pod(api, "old", "a", &["disk", "lun"]);
    play_driver_for(api, 200).await;
    report_use(api, "a", &[DISK, LUN]);
    remove_pod(api, "old");
    add_pod(api, "new", "b", &["disk", "lun"]);
    play_driver_for(api, 500).await;
    assert_eq!(listed(api, "a"), [DISK, LUN]);
    assert_eq!((listed(api, "b").len(), api.list(ATTACHMENTS).len()), (0, 1));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_pods_name_themselves_has_one_writing_node() {
    for (more, is_shared) in [(json!({}), false), (json!({"readOnly": true}), true), (json!({"fsType": "gfs2"}), true)] {
        let (api, running) = run();
        let disk = with(json!({"targetPortal": "portal", "iqn": "iqn", "lun": 0}), more);
        for (pod, node) in [("first", "a"), ("second", "b")] {
            add_pod_with(&api, pod, node, json!([{"name": "v", "iscsi": disk}]));
            play_driver_for(&api, 100).await;
        }
        assert_eq!(listed(&api, "a"), [LUN]);
        assert_eq!(listed(&api, "b") == [LUN], is_shared, "{disk}");
        remove_pod(&api, "first");
        api.until("the disk has moved", |api| listed(api, "b") == [LUN]).await;
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_volumes_that_need_it_get_an_attachment() {
    let (api, running) = run();
    let api = &api;
    api.put(json!({"kind": "CSIDriver", "metadata": {"name": "files"}, "spec": {"attachRequired": false}}));
    add_claim(api, "file", "ReadWriteOnce", json!({"csi": {"driver": "files", "volumeHandle": "file"}}));
    add_claim(api, "nfs", "ReadWriteOnce", json!({"nfs": {"server": "s", "path": "/"}}));
    let thief = json!({"namespace": "ns", "name": "thief"});
    api.put(json!({"kind": "PersistentVolumeClaim", "metadata": thief, "spec": {"volumeName": "disk"}}));
    let foreign = json!({"attacher": "disks", "nodeName": "a", "source": {"persistentVolumeName": "disk"}});
    api.put(json!({"kind": "VolumeAttachment", "metadata": {"name": "foreign"}, "spec": foreign}));
    api.put(node("unmanaged", Value::Null));
    add_pod(api, "p", "a", &["file", "nfs", "thief", "share"]);
    add_pod(api, "q", "b", &["share"]);
    add_pod(api, "r", "unmanaged", &["share"]);
    add_pod_with(api, "s", "c", json!([{"name": "v", "awsElasticBlockStore": {"volumeID": "vol-1"}}]));
    play_driver_for(api, 100).await;
    let inline = attachment_name("vol-1", "ebs.csi.aws.com", "c");
    let shared = ["a", "b"].map(|node| attachment_name("share", "disks", node));
    let names: BTreeSet<String> = api.list(ATTACHMENTS).iter().map(|it| it.at("metadata.name").text().to_owned()).collect();
    assert_eq!(names, shared.into_iter().chain([inline.clone(), "foreign".to_owned()]).collect());
    assert_eq!(api.get(ATTACHMENTS, &inline).unwrap().at("spec.source.inlineVolumeSpec.csi.volumeHandle"), "vol-1");
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_driver_that_is_missing_or_fails_is_named() {
    let (api, running) = run();
    let api = &api;
    add_pod(api, "p", "a", &["disk", "lun"]);
    sleep(Duration::from_secs(21)).await;
    assert_eq!(listed(api, "a"), [LUN]);
    let failed = r#"p FailedAttachVolume: AttachVolume.Attach failed for volume "disk" : "#;
    assert_event(api, &format!("{failed}timed out waiting for external-attacher of disks CSI driver to attach volume disk"));
    let status = json!({"attached": false, "attachError": {"message": "no slot"}});
    api.edit(ATTACHMENTS, &attachment_name("disk", "disks", "a"), |attachment| attachment["status"] = status);
    sleep(Duration::from_secs(1)).await;
    assert_event(api, &format!("{failed}failed to attach: no slot (CSI driver disks)"));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn many_volumes_of_a_node_share_the_writes_of_its_status() {
    let (api, running) = run();
    let api = &api;
    for name in (0..100).map(|number| format!("v{number}")) {
        add_claim(api, &name, "ReadWriteOnce", csi(&name));
        add_pod(api, &name, "a", &[&name]);
    }
    let started = Instant::now();
    api.until("all have an attachment", |api| api.list(ATTACHMENTS).len() == 100).await;
    play_driver(api);
    api.until("all are listed", |api| listed(api, "a").len() == 100).await;
    assert!(started.elapsed() < Duration::from_millis(100), "no timer is involved");
    assert!(api.requests().iter().filter(|request| request.ends_with("/nodes/a/status")).count() < 20);
    running.stop().await;
}

/// Each agent reports the volumes of its pods as used. It stops doing so only here, so long after a pod is gone.
fn play_agents(api: &FakeApi) {
    let pods = api.list("pods");
    for node in ["a", "b", "c"] {
        let has_pod = pods.iter().any(|pod| pod.at("spec.nodeName") == node);
        report_use(api, node, if has_pod { &[DISK, LUN] } else { &[] });
    }
}

/// Also that a volume is not taken from a node that uses it, and is only listed while it is attached.
fn assert_one_node_has_each_volume(api: &FakeApi) {
    let attachments = api.list(ATTACHMENTS);
    assert!(attachments.len() <= 1, "{attachments:#?}");
    for volume in [DISK, LUN] {
        let nodes: Vec<&str> =
            ["a", "b", "c"].into_iter().filter(|node| listed(api, node).iter().any(|it| it == volume)).collect();
        assert!(nodes.len() <= 1, "{volume} is on {nodes:?}");
        for node in nodes.into_iter().filter(|_| volume == DISK) {
            assert!(attachments.iter().any(|it| it.at("spec.nodeName") == node && !it.has("metadata.deletionTimestamp")));
        }
        for node in ["a", "b", "c"] {
            let lists = |node: &Value| node.at("status.volumesAttached").items().iter().any(|it| it["name"] == volume);
            for versions in api.history(&format!("/api/v1/nodes/{node}")).windows(2) {
                let is_used = versions[0].at("status.volumesInUse").texts().any(|used| used == volume);
                assert!(!(is_used && lists(&versions[0])) || lists(&versions[1]), "{volume} was taken from {node}");
            }
        }
    }
}

#[test]
fn a_volume_for_one_node_is_never_attached_to_two() {
    Scenario {
        controllers: &[start],
        setup: &|api| {
            set_up(api);
            add_pod(api, "first", "a", &["disk", "lun"]);
            add_pod(api, "second", "b", &["disk", "lun"]);
        },
        events: &[&|api| remove_pod(api, "first"), &|api| remove_pod(api, "second"), &|api| {
            add_pod(api, "last", "c", &["disk", "lun"]);
        }],
        world: &|api, _| {
            play_driver(api);
            play_agents(api);
        },
        invariant: &assert_one_node_has_each_volume,
        end: &|api| json!([listed(api, "a"), listed(api, "b"), listed(api, "c"), api.list(ATTACHMENTS).len()]),
        duration: Duration::from_secs(90),
    }
    .ends_with(&json!([[], [], [DISK, LUN], 1]));
}

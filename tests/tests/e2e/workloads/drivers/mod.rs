//! The example drivers for storage and devices, in processes of their own, with real containers.

mod crashes;
mod database;
mod devices;
mod process;
mod volumes;

use serde_json::{Value, json};
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::{self, BUSYBOX},
    isolated_network,
};

use self::process::Storage;

/// The parts mostly wait, so they run side by side. Each breaks only its own node. `node-1` and `node-4` share a zone.
#[tokio::test]
async fn volumes_and_devices_come_from_drivers() {
    isolated_network::enter();
    let cluster = &Cluster::start(Pods::Real, 4);
    image::load(cluster);
    image::load_packaged(cluster, "patroni");
    let storage = &Storage::start(cluster, &[("node-1", "zone-a"), ("node-2", "zone-b"), ("node-4", "zone-a")]).await;
    let (database, ..) = tokio::join!(
        database::follows_its_volume_from_a_dead_node(cluster, storage),
        crashes::an_agent_that_is_killed_in_any_step_leaks_nothing(cluster, storage),
        volumes::every_form_of_volume_works(cluster, storage),
        devices::pods_get_devices_in_both_ways(cluster),
    );
    database::moves_back_when_its_node_is_fenced(&database).await;
    assert!(!storage.controller.log().contains("REFUSED SECOND ATTACHMENT"));
}

mod long {
    use super::*;

    #[tokio::test]
    async fn a_database_leaves_a_node_that_fences_itself() {
        isolated_network::enter();
        let cluster = &Cluster::start(Pods::Real, 4);
        cluster.trireme(&["down"]);
        let started = cluster.command(&["up", "--detach"]).env("TRIREME_SELF_FENCING", "without-watchdog").output();
        assert!(started.as_ref().is_ok_and(|output| output.status.success()), "{started:?}");
        image::load_packaged(cluster, "patroni");
        let storage = &Storage::start(cluster, &[("node-1", "zone-a"), ("node-4", "zone-a")]).await;
        database::moves_when_its_node_fences_itself(cluster, storage).await;
        assert!(!storage.controller.log().contains("REFUSED SECOND ATTACHMENT"));
    }
}

/// A pod that waits for commands. The scheduler puts it on `node`. `container` and `spec` have more fields.
fn pod(name: &str, node: &str, mut container: Value, mut spec: Value) -> String {
    container["name"] = json!("main");
    container["image"] = json!(BUSYBOX);
    container["command"] = json!(["sh", "-c", "trap exit TERM; sleep 3600 & wait"]);
    spec["containers"] = json!([container]);
    spec["nodeSelector"] = json!({ "kubernetes.io/hostname": node });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec }).to_string()
}

/// A pod that has the claim at `/data`.
fn pod_with_claim(name: &str, node: &str, claim: &str) -> String {
    let volumes = json!({ "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": claim } }] });
    pod(name, node, json!({ "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }), volumes)
}

fn claim(name: &str, mode: &str) -> String {
    let resources = json!({ "requests": { "storage": "16Mi" } });
    let spec =
        json!({ "storageClassName": "zonal", "accessModes": ["ReadWriteOnce"], "volumeMode": mode, "resources": resources });
    json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": name }, "spec": spec }).to_string()
}

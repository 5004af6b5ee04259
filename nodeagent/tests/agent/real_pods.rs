//! Tests whole agents with real containers. Needs root and the package busybox-static.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use trireme_containers::{
    testing::{IMAGE, RuntimeFixture},
    usage::Cgroups,
};
use trireme_nodeagent::{NodeAgentConfig, config::Capacity};
use trireme_primitives::clock::SystemClock;

use crate::support::api_server;

const POD: &str = "/api/v1/namespaces/default/pods/web";

/// Runs a pod until it ends, and returns its container's termination message. `others` are the objects that it refers to, by
/// plural and name.
async fn run(spec: Value, others: &[(&str, &str, Value)]) -> String {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let api = api_server();
    for (plural, name, data) in others {
        let path = format!("/api/v1/namespaces/default/{plural}/{name}");
        api.put_at(&path, json!({ "metadata": { "name": name, "namespace": "default" }, "data": data }));
    }
    let mut pod = json!({ "metadata": { "name": "web", "namespace": "default" }, "spec": spec });
    pod["spec"]["nodeName"] = json!("n1");
    pod["spec"]["restartPolicy"] = json!("Never");
    pod["spec"]["containers"][0]["name"] = json!("c");
    pod["spec"]["containers"][0]["image"] = json!(IMAGE);
    pod["spec"]["containers"][0]["imagePullPolicy"] = json!("Never");
    api.put_at(POD, pod);
    let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
    let data_dir = fixture.dir.path().join("agent");
    config.data_dir = Some(data_dir.clone());
    // The disk of this machine may be nearly full.
    config.eviction_hard = "".parse().unwrap();
    let shutdown = CancellationToken::new();
    let run = trireme_nodeagent::run(api.client(), config, Arc::new(runtime), Arc::new(SystemClock), shutdown.clone());
    let agent = tokio::spawn(async move { run.await.unwrap() });
    let ended = |pod: &Value| ["Succeeded", "Failed"].iter().any(|phase| pod["status"]["phase"] == *phase);
    let pod = api.until_at(POD, "ended", ended).await;
    api.delete_gracefully(POD, 1);
    api.until_gone(POD).await;
    for _ in 0..500 {
        if std::fs::read_dir(data_dir.join("pods")).unwrap().next().is_none() {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    shutdown.cancel();
    agent.await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
    let message = &pod["status"]["containerStatuses"][0]["state"]["terminated"]["message"];
    message.as_str().unwrap_or_else(|| panic!("the container has no termination message: {:#}", pod["status"])).to_owned()
}

#[tokio::test]
async fn volumes_in_memory_have_a_size_limit() {
    let script = "(stat -f -c %T /memory; df -k /memory | awk 'END { print $2 }') > /dev/termination-log";
    let spec = json!({
        "volumes": [{ "name": "m", "emptyDir": { "medium": "Memory", "sizeLimit": "3Mi" } }],
        "containers": [{ "command": ["sh", "-c", script], "volumeMounts": [{ "name": "m", "mountPath": "/memory" }] }] });
    assert_eq!(run(spec, &[]).await, "tmpfs\n3072\n");
}

#[tokio::test]
async fn sub_paths_are_mounted_and_config_maps_are_read_only() {
    let script = "(echo one > /folder/file && cat /volume/deep/folder/file; cat /settings; \
                  echo x > /whole/key || echo refused; ls -A /whole/key) > /dev/termination-log 2>/dev/null";
    let spec = json!({
        "volumes": [{ "name": "v", "emptyDir": {} }, { "name": "s", "configMap": { "name": "settings" } }],
        "containers": [{ "command": ["sh", "-c", script], "volumeMounts": [
            { "name": "v", "mountPath": "/volume" }, { "name": "v", "mountPath": "/folder", "subPath": "deep/folder" },
            { "name": "s", "mountPath": "/settings", "subPath": "key" }, { "name": "s", "mountPath": "/whole" }] }] });
    assert_eq!(run(spec, &[("configmaps", "settings", json!({ "key": "two\n" }))]).await, "one\ntwo\nrefused\n/whole/key\n");
}

#[tokio::test]
async fn secrets_are_kept_in_memory() {
    let script = "(stat -f -c %T /secret; cat /secret/key) > /dev/termination-log";
    let spec = json!({
        "volumes": [{ "name": "s", "secret": { "secretName": "password" } }],
        "containers": [{ "command": ["sh", "-c", script], "volumeMounts": [{ "name": "s", "mountPath": "/secret" }] }] });
    assert_eq!(run(spec, &[("secrets", "password", json!({ "key": "MQo=" }))]).await, "tmpfs\n1\n");
}

#[tokio::test]
async fn a_pod_on_the_nodes_network_has_the_nodes_host_name() {
    let script = "(hostname; echo $HOSTNAME; cat /etc/hostname) > /dev/termination-log";
    let spec = json!({ "hostNetwork": true, "containers": [{ "command": ["sh", "-c", script] }] });
    let name = nix::unistd::gethostname().unwrap().into_string().unwrap();
    assert_eq!(run(spec, &[]).await, format!("{name}\n").repeat(3));
}

/// Keeps 8 MiB in memory. On SIGUSR1, it reports the limits that it sees, and whether it can change them.
const REPORTS_LIMITS: &str = "cd /sys/fs/cgroup; head -c 8388608 /dev/zero > /dev/shm/data
    report() { cat cpu/cpu.cfs_quota_us memory/memory.limit_in_bytes cpu.max memory.max | cut -d' ' -f1; mkdir pids/x || echo fixed; }
    trap 'report > /dev/termination-log; exit' USR1; touch /dev/shm/ready; sleep 600 & wait";

#[tokio::test]
async fn a_container_is_resized_sees_its_limits_and_gets_its_stop_signal() {
    let (fixture, api, shutdown) = (RuntimeFixture::without_network(), api_server(), CancellationToken::new());
    let limits = |cpu: &str, memory: &str| json!({ "limits": { "cpu": cpu, "memory": memory } });
    let wait = json!({ "exec": { "command": ["sh", "-c", "until [ -e /dev/shm/ready ]; do sleep 0.05; done"] } });
    let container = json!({
        "name": "c", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", REPORTS_LIMITS],
        "resources": limits("500m", "64Mi"), "lifecycle": { "stopSignal": "SIGUSR1", "postStart": wait },
    });
    let spec = json!({ "nodeName": "n1", "containers": [container] });
    api.put_at(POD, json!({ "metadata": { "name": "web", "namespace": "default" }, "spec": spec }));
    let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
    config.data_dir = Some(fixture.dir.path().join("agent"));
    config.capacity = Some(Capacity { cpu_millis: 1000, memory_bytes: 1 << 30, ephemeral_storage_bytes: 1 << 30 });
    config.system_reserved = "memory=256Mi".parse().unwrap();
    config.eviction_hard = "".parse().unwrap();
    let runtime = Arc::new(fixture.open_with_image().await);
    let agent = tokio::spawn(trireme_nodeagent::run(api.client(), config, runtime, Arc::new(SystemClock), shutdown.clone()));
    api.until_at(POD, "running", |pod| pod["status"]["phase"] == "Running").await;
    assert_eq!(Cgroups::of_machine().memory(&fixture.cgroup).unwrap().limit_bytes, Some(768 << 20));

    let resize = |resources: &Value| api.edit("pods", "web", |pod| pod["spec"]["containers"][0]["resources"] = resources.clone());
    resize(&limits("500m", "4Mi"));
    api.until_at(POD, "refused", |pod| pod["status"]["conditions"].to_string().contains("below current usage")).await;
    for wanted in [limits("900m", "200Mi"), limits("300m", "32Mi")] {
        resize(&wanted);
        api.until_at(POD, "resized", |pod| pod["status"]["containerStatuses"][0]["resources"] == wanted).await;
    }
    api.delete_gracefully(POD, 20);
    api.until_gone(POD).await;
    let status = api.history(POD).pop().unwrap()["status"]["containerStatuses"][0].take();
    assert_eq!(
        [&status["state"]["terminated"]["message"], &status["restartCount"]],
        [&json!("30000\n33554432\nfixed\n"), &json!(0)]
    );
    shutdown.cancel();
    agent.await.unwrap().unwrap();
}

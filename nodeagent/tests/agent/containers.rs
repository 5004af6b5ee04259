//! Tests probes, hooks and images with a scripted runtime.

use std::{path::PathBuf, sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_containers::runtime::hollow::{HollowConfig, HollowRuntime};
use trireme_controlloop::{
    Informers,
    testing::{FakeApi, PausedClock},
};
use trireme_nodeagent::{NodeAgentConfig, capacity::eviction_thresholds::EvictionThresholds};
use trireme_primitives::clock::{Clock, SystemClock};

use crate::support::{api_server, scripted::ScriptedRuntime};

const POD: &str = "/api/v1/namespaces/default/pods/web";

struct Node {
    api: FakeApi,
    runtime: ScriptedRuntime,
    shutdown: CancellationToken,
    agent: tokio::task::JoinHandle<()>,
}

impl Node {
    fn start(runtime: ScriptedRuntime, pod: Value) -> Self {
        Self::start_with(runtime, pod, |_| {})
    }

    /// Starts the agent with other objects in the API.
    fn start_with(runtime: ScriptedRuntime, pod: Value, add_others: impl FnOnce(&FakeApi)) -> Self {
        let api = api_server();
        add_others(&api);
        Self::start_in(None, api, runtime, pod)
    }

    fn start_in(data_dir: Option<PathBuf>, api: FakeApi, runtime: ScriptedRuntime, pod: Value) -> Self {
        Self::start_with_clock(data_dir, api, runtime, pod, Arc::new(SystemClock))
    }

    fn start_with_clock(
        data_dir: Option<PathBuf>,
        api: FakeApi,
        runtime: ScriptedRuntime,
        pod: Value,
        clock: Arc<dyn Clock>,
    ) -> Self {
        api.put_at(POD, pod);
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        config.data_dir = data_dir;
        // The directory may be on a disk that is nearly full.
        config.eviction_hard = EvictionThresholds::NONE;
        config.resync_interval = Duration::from_millis(200);
        let shutdown = CancellationToken::new();
        config.services = Some(Informers::new(api.client(), TaskTracker::new(), shutdown.clone(), 1).get());
        let run = trireme_nodeagent::run(api.client(), config, Arc::new(runtime.clone()), clock, shutdown.clone());
        let agent = tokio::spawn(async move { run.await.unwrap() });
        Self { api, runtime, shutdown, agent }
    }

    async fn until_event(&self, reason: &str, message: &str) {
        let is_wanted = |event: &Value| event["reason"] == reason && event["message"] == message;
        for _ in 0..1000 {
            if self.api.list("events").iter().any(is_wanted) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let all: Vec<String> = self
            .api
            .list("/api/v1/namespaces/default/events/")
            .iter()
            .map(|event| format!("{} {}", event["reason"], event["message"]))
            .collect();
        panic!("no event {reason} {message:?} among {all:#?}");
    }

    async fn stop(self) {
        self.shutdown.cancel();
        self.agent.await.unwrap();
    }
}

fn runtime() -> ScriptedRuntime {
    ScriptedRuntime::new(HollowRuntime::new(HollowConfig::default(), Arc::new(SystemClock)))
}

fn pod(container: Value) -> Value {
    let mut container = container;
    container["name"] = json!("c");
    container["image"] = json!("example.com/web:1");
    json!({
        "metadata": { "name": "web", "namespace": "default" },
        "spec": { "nodeName": "n1", "terminationGracePeriodSeconds": 5, "containers": [container] },
    })
}

fn container_status(pod: &Value) -> &Value {
    &pod["status"]["containerStatuses"][0]
}

/// As with CNI plugins such as Calico's, whose nodes have no `podCIDR`.
#[tokio::test]
async fn a_node_whose_network_chooses_addresses_needs_no_range() {
    let runtime = runtime();
    runtime.choose_addresses("10.77.0.0/24").await;
    let node = Node::start_with(runtime, pod(json!({})), |api| api.add_when_created("nodes", json!({})));
    let pod = node.api.until_at(POD, "running", |pod| pod["status"]["phase"] == "Running").await;
    assert!(pod["status"]["podIP"].as_str().unwrap().starts_with("10.77.0."));
    let is_ready = |node: &Value| {
        let conditions = node["status"]["conditions"].as_array();
        conditions.is_some_and(|all| all.iter().any(|one| one["type"] == "Ready" && one["status"] == "True"))
    };
    node.api.until_at("/api/v1/nodes/n1", "ready", is_ready).await;
    node.stop().await;
}

#[tokio::test]
async fn a_pod_is_ready_when_its_readiness_probe_succeeds() {
    let runtime = runtime();
    runtime.set_code("ready", 1);
    let probe = json!({ "exec": { "command": ["ready"] }, "periodSeconds": 1, "failureThreshold": 1 });
    let node = Node::start(runtime, pod(json!({ "readinessProbe": probe })));
    node.api
        .until_at(POD, "running and not ready", |pod| {
            container_status(pod)["started"] == true && container_status(pod)["ready"] == false
        })
        .await;
    node.until_event("Unhealthy", "Readiness probe failed: output").await;
    node.runtime.set_code("ready", 0);
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.runtime.set_code("ready", 1);
    node.api.until_at(POD, "not ready again", |pod| container_status(pod)["ready"] == false).await;
    node.stop().await;
}

#[tokio::test]
async fn a_container_that_fails_its_liveness_probe_is_restarted() {
    let runtime = runtime();
    runtime.set_code("alive", 1);
    let probe = json!({ "exec": { "command": ["alive"] }, "periodSeconds": 1, "failureThreshold": 2 });
    let node = Node::start(runtime, pod(json!({ "livenessProbe": probe })));
    node.until_event("Killing", "Container c failed liveness probe, will be restarted").await;
    node.runtime.set_code("alive", 0);
    node.api
        .until_at(POD, "restarted", |pod| container_status(pod)["restartCount"] == 1 && container_status(pod)["ready"] == true)
        .await;
    node.stop().await;
}

#[tokio::test]
async fn other_probes_wait_for_the_startup_probe() {
    let runtime = runtime();
    runtime.set_code("up", 1);
    let startup = json!({ "exec": { "command": ["up"] }, "periodSeconds": 1, "failureThreshold": 30 });
    let liveness = json!({ "exec": { "command": ["alive"] }, "periodSeconds": 1 });
    let node = Node::start(runtime, pod(json!({ "startupProbe": startup, "livenessProbe": liveness })));
    node.until_event("Unhealthy", "Startup probe failed: output").await;
    assert!(!node.runtime.calls().contains(&"exec alive".to_owned()));
    node.runtime.set_code("up", 0);
    node.api
        .until_at(POD, "started", |pod| container_status(pod)["started"] == true && container_status(pod)["ready"] == true)
        .await;
    node.stop().await;
}

#[tokio::test]
async fn hooks_run_after_the_start_and_before_the_stop() {
    let lifecycle = json!({ "postStart": { "exec": { "command": ["hello"] } }, "preStop": { "exec": { "command": ["bye"] } } });
    let node = Node::start(runtime(), pod(json!({ "lifecycle": lifecycle })));
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.api.delete_gracefully(POD, 5);
    node.api.until_gone(POD).await;
    let calls: Vec<String> = node.runtime.calls().into_iter().filter(|what| what != "stop-sandbox").collect();
    assert_eq!(calls, ["pull example.com/web:1", "create c 0", "exec hello", "exec bye", "stop c"]);
    node.stop().await;
}

#[tokio::test]
async fn a_container_with_a_failed_post_start_hook_is_stopped_with_its_other_hook() {
    let runtime = runtime();
    runtime.set_code("hello", 1);
    let lifecycle = json!({ "postStart": { "exec": { "command": ["hello"] } }, "preStop": { "exec": { "command": ["bye"] } } });
    let node = Node::start(runtime, pod(json!({ "lifecycle": lifecycle })));
    node.until_event("FailedPostStartHook", "PostStartHook failed").await;
    node.until_event("Killing", "FailedPostStartHook").await;
    node.api.until_at(POD, "backing off", |pod| container_status(pod)["state"]["waiting"]["reason"] == "CrashLoopBackOff").await;
    assert_eq!(node.runtime.calls()[1..5], ["create c 0", "exec hello", "exec bye", "stop c"]);
    node.stop().await;
}

#[tokio::test]
async fn a_failed_stop_of_an_unhealthy_container_does_not_repeat_its_hook() {
    let runtime = runtime();
    runtime.set_code("alive", 1);
    runtime.fail_stops(2);
    let probe = json!({ "exec": { "command": ["alive"] }, "periodSeconds": 1, "failureThreshold": 1 });
    let lifecycle = json!({ "preStop": { "exec": { "command": ["bye"] } } });
    let node = Node::start(runtime, pod(json!({ "livenessProbe": probe, "lifecycle": lifecycle })));
    node.until_event("Killing", "Container c failed liveness probe, will be restarted").await;
    node.runtime.set_code("alive", 0);
    node.api.until_at(POD, "restarted", |pod| container_status(pod)["restartCount"] == 1).await;
    let calls = node.runtime.calls();
    let stop: Vec<&str> = calls.iter().map(String::as_str).filter(|what| *what == "exec bye" || *what == "stop c").collect();
    assert_eq!(stop, ["exec bye", "stop c", "stop c", "stop c"]);
    node.stop().await;
}

#[tokio::test]
async fn an_ephemeral_container_joins_a_running_pod_and_is_never_restarted() {
    let node = Node::start(runtime(), pod(json!({})));
    let mut pod = node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    let id = |status: &Value| status["containerID"].as_str().unwrap().rsplit('/').next().unwrap().to_owned();
    let target = id(container_status(&pod));
    pod["spec"]["ephemeralContainers"] = json!([{ "name": "debug", "image": "example.com/tools:1", "targetContainerName": "c",
        "stdin": true, "stdinOnce": true, "tty": true }]);
    node.api.put_at(POD, pod);
    let state = |pod: &Value| pod["status"]["ephemeralContainerStatuses"][0]["state"].clone();
    let pod = node.api.until_at(POD, "debugged", |pod| state(pod)["running"].is_object()).await;
    let config = node.runtime.configs().pop().unwrap();
    assert_eq!((config.name.as_str(), config.target_container), ("debug", Some(target)));
    assert!(config.stdin && config.stdin_once && config.tty);

    node.runtime.hollow.exit_container(&id(&pod["status"]["ephemeralContainerStatuses"][0]), 1);
    let pod = node.api.until_at(POD, "done", |pod| state(pod)["terminated"]["exitCode"] == 1).await;
    assert_eq!((&pod["status"]["phase"], &container_status(&pod)["ready"]), (&json!("Running"), &json!(true)));
    // Several times the interval at which the agent looks at the pod again.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(node.runtime.configs().len(), 2);
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_image_that_cannot_be_pulled_backs_off() {
    let clock = PausedClock::start();
    let runtime = ScriptedRuntime::new(HollowRuntime::new(HollowConfig::default(), clock.clone()));
    runtime.set_registry(false);
    let node = Node::start_with_clock(None, api_server(), runtime, pod(json!({})), clock);
    let waits = |reason: &'static str| move |pod: &Value| container_status(pod)["state"]["waiting"]["reason"] == reason;
    let refused = node.api.until_at(POD, "refused", waits("ErrImagePull")).await;
    assert_eq!(container_status(&refused)["state"]["waiting"]["message"], "the registry is unreachable");
    assert_eq!(refused["status"]["phase"], "Pending");
    let backing_off = node.api.until_at(POD, "backing off", waits("ImagePullBackOff")).await;
    let message = "Back-off pulling image \"example.com/web:1\": ErrImagePull: the registry is unreachable";
    assert_eq!(container_status(&backing_off)["state"]["waiting"]["message"], message);
    node.until_event("Failed", "Failed to pull image \"example.com/web:1\": the registry is unreachable").await;
    node.until_event("Failed", "Error: ImagePullBackOff").await;
    node.runtime.set_registry(true);
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_corrected_image_is_pulled_without_back_off() {
    let clock = PausedClock::start();
    let runtime = ScriptedRuntime::new(HollowRuntime::new(HollowConfig::default(), clock.clone()));
    runtime.set_registry(false);
    let node = Node::start_with_clock(None, api_server(), runtime, pod(json!({})), clock);
    let is_backing_off = |pod: &Value| container_status(pod)["state"]["waiting"]["reason"] == "ImagePullBackOff";
    // The fifth failure is after 150 s, and is followed by a delay of 160 s.
    tokio::time::sleep(Duration::from_secs(200)).await;
    node.api.until_at(POD, "backing off", is_backing_off).await;

    node.runtime.set_registry(true);
    node.api.edit("pods", "web", |pod| pod["spec"]["containers"][0]["image"] = json!("example.com/web:2"));
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(container_status(&node.api.get_at(POD).unwrap())["ready"], true);
    node.stop().await;
}

#[tokio::test]
async fn an_image_that_must_not_be_pulled_is_not() {
    let node = Node::start(runtime(), pod(json!({ "imagePullPolicy": "Never" })));
    let waits = |pod: &Value| container_status(pod)["state"]["waiting"]["reason"] == "ErrImageNeverPull";
    node.api.until_at(POD, "refused", waits).await;
    assert!(node.runtime.calls().is_empty());
    node.stop().await;
}

#[tokio::test]
async fn the_runtime_gets_resolved_references_and_limits() {
    let container = json!({
        "command": ["run", "$(NAME)"], "args": ["--ip=$(IP)", "$$(NAME)"], "workingDir": "/srv",
        "env": [{ "name": "NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
                { "name": "IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } }],
        "resources": { "limits": { "cpu": "500m", "memory": "64Mi" } },
        "securityContext": { "runAsUser": 1000, "capabilities": { "drop": ["ALL"] } },
    });
    let node = Node::start(runtime(), pod(container));
    let pod = node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    let config = node.runtime.configs().remove(0);
    let address = pod["status"]["podIP"].as_str().unwrap();
    assert_eq!(config.command, ["run", "web"]);
    assert_eq!(config.args, [format!("--ip={address}"), "$(NAME)".to_owned()]);
    assert_eq!(config.working_directory.as_deref(), Some("/srv"));
    assert_eq!(config.resources.cpu_quota_us, Some(50_000));
    assert_eq!(config.resources.memory_limit_bytes, Some(64 << 20));
    assert_eq!(
        (config.security.run_as_user, config.security.drop_capabilities.as_slice()),
        (Some(1000), &["ALL".to_owned()][..])
    );
    assert_eq!(config.log_path.to_str(), Some("c/0.log"));
    node.stop().await;
}

#[tokio::test]
async fn a_shorter_grace_period_ends_the_pod_sooner() {
    let lifecycle = json!({ "preStop": { "sleep": { "seconds": 100 } } });
    let mut pod = pod(json!({ "lifecycle": lifecycle }));
    pod["spec"]["terminationGracePeriodSeconds"] = json!(100);
    let node = Node::start(runtime(), pod);
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.api.delete_gracefully(POD, 100);
    node.until_event("Killing", "Stopping container c").await;
    node.api.delete_gracefully(POD, 1);
    node.api.until_gone(POD).await;
    node.stop().await;
}

#[tokio::test]
async fn readiness_probes_continue_while_a_pod_terminates() {
    let runtime = runtime();
    let probe = |command: &str| json!({ "exec": { "command": [command] }, "periodSeconds": 1, "failureThreshold": 1 });
    let mut pod = pod(json!({
        "readinessProbe": probe("ready"), "livenessProbe": probe("alive"),
        "lifecycle": { "preStop": { "sleep": { "seconds": 100 } } },
    }));
    pod["spec"]["terminationGracePeriodSeconds"] = json!(100);
    let node = Node::start(runtime, pod);
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.api.delete_gracefully(POD, 100);
    node.until_event("Killing", "Stopping container c").await;
    assert_eq!(container_status(&node.api.get_at(POD).unwrap())["ready"], true);
    node.runtime.set_code("alive", 1);
    node.runtime.set_code("ready", 1);
    node.api
        .until_at(POD, "not ready", |pod| {
            container_status(pod)["ready"] == false && container_status(pod)["state"]["running"].is_object()
        })
        .await;
    let liveness_failed = |event: &Value| event["message"].as_str().is_some_and(|text| text.contains("Liveness"));
    assert!(!node.api.list("events").iter().any(liveness_failed));
    node.api.delete_gracefully(POD, 1);
    node.api.until_gone(POD).await;
    node.stop().await;
}

#[tokio::test]
async fn containers_get_the_variables_of_services() {
    let pod = pod(json!({ "env": [{ "name": "URL", "value": "$(WEB_PORT)" }] }));
    let runtime = runtime();
    let node = Node::start_with(runtime, pod, |api| {
        for (name, address) in [("kubernetes", "10.96.0.1"), ("web", "10.96.0.2")] {
            let spec = json!({ "clusterIP": address, "ports": [{ "port": 443 }] });
            let path = format!("/api/v1/namespaces/default/services/{name}");
            api.put_at(&path, json!({ "metadata": { "name": name, "namespace": "default" }, "spec": spec }));
        }
    });
    node.api.until_at(POD, "running", |pod| container_status(pod)["started"] == true).await;
    let environment = node.runtime.configs()[0].environment.clone();
    for (name, value) in
        [("KUBERNETES_SERVICE_HOST", "10.96.0.1"), ("KUBERNETES_SERVICE_PORT", "443"), ("URL", "tcp://10.96.0.2:443")]
    {
        assert!(environment.contains(&(name.to_owned(), value.to_owned())), "{name} in {environment:?}");
    }
    node.stop().await;
}

#[tokio::test]
async fn pods_use_the_clusters_dns_server() {
    let mut pod = pod(json!({}));
    pod["spec"]["dnsConfig"] = json!({ "nameservers": ["192.0.2.1", "192.0.2.2", "192.0.2.3"] });
    let node = Node::start_with(runtime(), pod, |api| {
        let service = json!({ "metadata": { "name": "kube-dns", "namespace": "kube-system" },
            "spec": { "clusterIP": "10.96.0.10", "clusterIPs": ["10.96.0.10"] } });
        api.put_at("/api/v1/namespaces/kube-system/services/kube-dns", service);
    });
    let servers = "10.96.0.10 192.0.2.1 192.0.2.2";
    node.until_event(
        "DNSConfigForming",
        &format!(
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: {servers}"
        ),
    )
    .await;
    node.stop().await;
}

#[tokio::test]
async fn a_failed_stop_is_repeated_within_the_grace_period() {
    let runtime = runtime();
    let lifecycle = json!({ "preStop": { "exec": { "command": ["bye"] } } });
    let mut pod = pod(json!({ "lifecycle": lifecycle }));
    pod["spec"]["terminationGracePeriodSeconds"] = json!(60);
    let node = Node::start(runtime, pod);
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.runtime.fail_stops(2);
    node.api.delete_gracefully(POD, 60);
    node.api.until_gone(POD).await;
    let calls = node.runtime.calls();
    let end: Vec<&str> = calls.iter().map(String::as_str).skip_while(|what| *what != "exec bye").take(5).collect();
    assert_eq!(end, ["exec bye", "stop c", "stop c", "stop c", "stop-sandbox"], "the hook runs once, and the sandbox stops last");
    node.stop().await;
}

#[tokio::test]
async fn a_worker_that_panics_is_replaced() {
    let runtime = runtime();
    runtime.panic_once();
    let node = Node::start(runtime, pod(json!({})));
    node.api.until_at(POD, "ready", |pod| container_status(pod)["ready"] == true).await;
    node.runtime.panic_once();
    node.api.delete_gracefully(POD, 1);
    node.api.until_gone(POD).await;
    node.stop().await;
}

#[tokio::test]
async fn a_pod_with_an_unsafe_sysctl_is_rejected() {
    let mut pod = pod(json!({}));
    pod["spec"]["securityContext"] = json!({ "sysctls": [{ "name": "kernel.msgmax", "value": "1" }] });
    let node = Node::start(runtime(), pod);
    let why = "forbidden sysctl: \"kernel.msgmax\" not allowlisted";
    node.until_event("SysctlForbidden", why).await;
    let rejected = node.api.until_at(POD, "failed", |pod| pod["status"]["phase"] == "Failed").await;
    assert_eq!(rejected["status"]["reason"], "SysctlForbidden");
    assert_eq!(rejected["status"]["message"], format!("Pod was rejected: {why}"));
    assert_eq!(node.runtime.calls(), Vec::<String>::new());
    node.stop().await;
}

#[tokio::test]
async fn a_pod_for_windows_is_rejected() {
    let mut pod = pod(json!({}));
    pod["spec"]["os"] = json!({ "name": "windows" });
    let node = Node::start(runtime(), pod);
    let rejected = node.api.until_at(POD, "failed", |pod| pod["status"]["phase"] == "Failed").await;
    assert_eq!(rejected["status"]["reason"], "PodOSNotSupported");
    assert_eq!(node.runtime.calls(), Vec::<String>::new());
    node.stop().await;
}

#[tokio::test]
async fn a_pod_with_a_user_namespace_is_refused() {
    let mut pod = pod(json!({}));
    pod["spec"]["hostUsers"] = json!(false);
    let node = Node::start(runtime(), pod);
    let why = "Failed to create pod sandbox: can't set `spec.hostUsers: false`, runtime does not support user namespaces";
    node.until_event("FailedCreatePodSandBox", why).await;
    let waiting =
        node.api.until_at(POD, "waiting", |pod| container_status(pod)["state"]["waiting"]["reason"] == "ContainerCreating").await;
    assert_eq!(waiting["status"]["phase"], "Pending");
    assert_eq!(node.runtime.calls(), Vec::<String>::new());
    node.stop().await;
}

#[tokio::test]
async fn a_pod_only_starts_with_the_default_runtime_handler() {
    let class = |handler| json!({ "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": { "name": "c" }, "handler": handler });
    let mut pod = pod(json!({}));
    pod["spec"]["runtimeClassName"] = json!("c");
    let node = Node::start_with(runtime(), pod, |api| api.put(class("runsc")));
    node.until_event("FailedCreatePodSandBox", "Failed to create pod sandbox: no runtime for \"runsc\" is configured").await;
    assert_eq!(node.runtime.calls(), Vec::<String>::new());
    node.api.put(class("runc"));
    node.api.until_at(POD, "running", |pod| pod["status"]["phase"] == "Running").await;
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_stops_during_its_housekeeping_leaves_its_pods_alone() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_in(Some(dir.path().to_owned()), api_server(), runtime(), pod(json!({})));
    node.api.until_at(POD, "running", |pod| container_status(pod)["ready"] == true).await;
    node.runtime.cancel_during_housekeeping(node.shutdown.clone());
    node.agent.await.unwrap();
    let stops: Vec<String> = node.runtime.calls().into_iter().filter(|call| call.starts_with("stop")).collect();
    assert_eq!(stops, Vec::<String>::new());
}

//! The metrics that count what an agent has done, under the kubelet's names.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use trireme_containers::runtime::{ContainerStatus, PodIdentity};

use crate::pod::model::{Role, all_containers, container_statuses, identity, spec};

const BUCKETS_SECONDS: [f64; 14] = [0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 600.0];

type Labels<const COUNT: usize> = [(&'static str, String); COUNT];

pub struct Counters {
    terminations: Family<Labels<3>, Counter>,
    /// A gauge, because the name of a counter would get `_total`.
    evictions: Family<Labels<1>, Gauge>,
    steps: Family<Labels<1>, Histogram, fn() -> Histogram>,
    starts: Histogram,
    probes: Family<Labels<6>, Counter>,
    all_pods: PodStarts,
    user_namespaced_pods: PodStarts,
}

/// Counts the attempts to create a sandbox.
#[derive(Default)]
struct PodStarts {
    attempts: Counter,
    errors: Counter,
}

/// The results of one probe. They are shown until this is dropped.
pub struct ProbeCounter {
    family: Family<Labels<6>, Counter>,
    labels: Labels<5>,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            terminations: Family::default(),
            evictions: Family::default(),
            steps: Family::new_with_constructor(|| Histogram::new(BUCKETS_SECONDS)),
            starts: Histogram::new(BUCKETS_SECONDS),
            probes: Family::default(),
            all_pods: PodStarts::default(),
            user_namespaced_pods: PodStarts::default(),
        }
    }
}

impl Counters {
    /// Counts an instance that has exited, unless an earlier agent has reported it.
    pub fn count_termination(&self, pod: &Pod, container: &ContainerStatus) {
        let states = container_statuses(pod.status.as_ref()).flat_map(|status| [&status.state, &status.last_state]);
        let mut reported = states.flatten().filter_map(|state| state.terminated.as_ref()?.container_id.as_ref());
        if reported.any(|id| id.ends_with(&format!("://{}", container.id))) {
            return;
        }
        let kind =
            match all_containers(pod).iter().find(|declared| declared.name() == container.name).map(|declared| declared.role) {
                Some(Role::Init | Role::Sidecar) => "init_container",
                Some(Role::Ephemeral) => "ephemeral_container",
                Some(Role::Regular) | None => "container",
            };
        let labels = [
            ("container_type", kind.to_owned()),
            ("exit_code", container.exit_code.to_string()),
            ("reason", container.reason.clone()),
        ];
        self.terminations.get_or_create(&labels).inc();
    }

    pub fn count_sandbox(&self, pod: &Pod) {
        self.all_pods.attempts.inc();
        if has_user_namespace(pod) {
            self.user_namespaced_pods.attempts.inc();
        }
    }

    pub fn count_failed_sandbox(&self, pod: &Pod) {
        self.all_pods.errors.inc();
        self.count_failed_first_container(pod);
    }

    /// A problem with a user namespace often shows only when the first container of a sandbox starts.
    pub fn count_failed_first_container(&self, pod: &Pod) {
        if has_user_namespace(pod) {
            self.user_namespaced_pods.errors.inc();
        }
    }

    pub fn count_eviction(&self, signal: &str) {
        self.evictions.get_or_create(&[("eviction_signal", signal.to_owned())]).inc();
    }

    pub fn observe_steps(&self, took: Duration) {
        self.steps.get_or_create(&[("operation_type", "sync".to_owned())]).observe(took.as_secs_f64());
    }

    pub fn observe_start(&self, seconds: f64) {
        self.starts.observe(seconds);
    }

    pub fn of_probe(&self, pod: &Pod, container: &str, kind: &str) -> ProbeCounter {
        let PodIdentity { namespace, name, uid } = identity(pod);
        let labels = [
            ("container", container.to_owned()),
            ("namespace", namespace),
            ("pod", name),
            ("pod_uid", uid),
            ("probe_type", kind.to_owned()),
        ];
        ProbeCounter { family: self.probes.clone(), labels }
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "kubelet_terminated_containers",
            "Cumulative number of container terminations",
            self.terminations.clone(),
        );
        registry.register("kubelet_evictions", "Number of evicted pods, by eviction signal", self.evictions.clone());
        for (pods, starts) in [("pods", &self.all_pods), ("user_namespaced_pods", &self.user_namespaced_pods)] {
            let name = format!("kubelet_started_{pods}");
            registry.register(format!("{name}_errors"), "Number of failed attempts to start such a pod", starts.errors.clone());
            registry.register(name, "Number of attempts to start such a pod", starts.attempts.clone());
        }
        let help = "Time taken to sync a pod";
        registry.register("kubelet_pod_worker_duration_seconds", help, self.steps.clone());
        registry.register(
            "kubelet_pod_start_duration_seconds",
            "Time from first seeing a pod until it runs",
            self.starts.clone(),
        );
    }

    pub fn register_probes(&self, registry: &mut Registry) {
        registry.register("prober_probe", "Number of probes, by result", self.probes.clone());
    }
}

fn has_user_namespace(pod: &Pod) -> bool {
    spec(pod).host_users == Some(false)
}

impl ProbeCounter {
    /// `None` for a probe without a result.
    pub fn count(&self, has_succeeded: Option<bool>) {
        self.family.get_or_create(&self.labels(has_succeeded)).inc();
    }

    fn labels(&self, has_succeeded: Option<bool>) -> Labels<6> {
        let result = has_succeeded.map_or("unknown", |has_succeeded| if has_succeeded { "successful" } else { "failed" });
        std::array::from_fn(|position| self.labels.get(position).cloned().unwrap_or_else(|| ("result", result.to_owned())))
    }
}

impl Drop for ProbeCounter {
    fn drop(&mut self) {
        for result in [None, Some(true), Some(false)] {
            self.family.remove(&self.labels(result));
        }
    }
}

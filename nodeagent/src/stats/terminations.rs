//! Counts the containers that have ended, for `kubelet_terminated_containers_total`.

use k8s_openapi::api::core::v1::Pod;
use prometheus_client::{
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use trireme_containers::runtime::ContainerStatus;

use crate::pod::model::{Role, all_slots, container_statuses};

#[derive(Default)]
pub struct Terminations(Family<[(&'static str, String); 3], Counter>);

impl Terminations {
    /// Counts an instance that has exited, unless an earlier agent has reported it.
    pub fn count(&self, pod: &Pod, container: &ContainerStatus) {
        let states = container_statuses(pod.status.as_ref()).flat_map(|status| [&status.state, &status.last_state]);
        let mut reported = states.flatten().filter_map(|state| state.terminated.as_ref()?.container_id.as_ref());
        if reported.any(|id| id.ends_with(&format!("://{}", container.id))) {
            return;
        }
        let kind = match all_slots(pod).iter().find(|slot| slot.name() == container.name).map(|slot| slot.role) {
            Some(Role::Init | Role::Sidecar) => "init_container",
            Some(Role::Ephemeral) => "ephemeral_container",
            Some(Role::Regular) | None => "container",
        };
        let labels = [
            ("container_type", kind.to_owned()),
            ("exit_code", container.exit_code.to_string()),
            ("reason", container.reason.clone()),
        ];
        self.0.get_or_create(&labels).inc();
    }

    pub fn register(&self, registry: &mut Registry) {
        registry.register("kubelet_terminated_containers", "Cumulative number of container terminations", self.0.clone());
    }
}

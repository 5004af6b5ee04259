//! Creates a pod's sandbox, unless the pod asks for something that this node cannot give.

use std::sync::Arc;

use k8s_openapi::api::{core::v1::Pod, node::v1::RuntimeClass};
use kube::Api;
use trireme_containers::files::blocking;
use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::{
    devices,
    node::reporter::NO_POD_CIDR,
    pod::{model, security, sysctl, tracked::PodFailure},
    setup::{bandwidth, hosts, prepare, user_namespace},
};

impl Worker {
    pub async fn run_sandbox(&mut self, pod: &Arc<Pod>, attempt: u32) -> Result<Progress, Interrupted> {
        if let Some(refusal) = self.refusal(pod) {
            self.reject(pod, refusal);
            return Ok(Progress::Made);
        }
        if !self.interruptible(Box::pin(self.get_devices(pod))).await? {
            self.retry_soon();
            return Ok(Progress::None);
        }
        let has_range = self.pod_cidrs.borrow_and_update().is_some() || !self.agent.runtime.needs_pod_cidrs();
        if !has_range && !model::host_network(pod) {
            let text = format!("network is not ready: {NO_POD_CIDR}");
            self.agent.recorder.pod(pod, EventKind::Warning, "NetworkNotReady", text);
            return Ok(Progress::None);
        }
        if attempt > 0 {
            let text = "Pod sandbox changed, it will be killed and re-created.";
            self.agent.recorder.pod(pod, EventKind::Normal, "SandboxChanged", text);
        }
        self.agent.counters.count_sandbox(pod);
        match self.create_sandbox(pod, attempt).await {
            Ok(()) => {
                self.is_sandbox_new = true;
                Ok(Progress::Made)
            }
            Err(error) => {
                self.agent.counters.count_failed_sandbox(pod);
                let text = format!("Failed to create pod sandbox: {error}");
                self.agent.recorder.pod(pod, EventKind::Warning, "FailedCreatePodSandBox", text);
                Ok(Progress::None)
            }
        }
    }

    /// Whether the pod has all its devices. If not, an event says why.
    async fn get_devices(&self, pod: &Arc<Pod>) -> bool {
        let warn = |reason, text| self.agent.recorder.pod(pod, EventKind::Warning, reason, text);
        let prepared = match &self.agent.drivers {
            Some(drivers) => {
                if let Err(error) = drivers.devices.allocate(pod).await {
                    warn("FailedAllocateDevices", format!("Failed to allocate devices: {error}"));
                    return false;
                }
                drivers.devices.prepare_claims(pod).await
            }
            None => devices::check_reserved(&self.agent.client, pod).await,
        };
        prepared
            .map_err(|error| warn("FailedPrepareDynamicResources", format!("Failed to prepare dynamic resources: {error}")))
            .is_ok()
    }

    /// Why the pod can never run on this node.
    fn refusal(&self, pod: &Pod) -> Option<PodFailure> {
        // PodSecurity does not ask a pod for Windows to drop its capabilities, so it must not run here.
        if model::spec(pod).os.as_ref().is_some_and(|os| os.name != "linux") {
            return Some(PodFailure::new("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS"));
        }
        sysctl::forbidden(pod, &self.agent.config.allowed_unsafe_sysctls)
            .or_else(|| security::unenforceable(pod, &self.agent.facts.features))
    }

    async fn create_sandbox(&self, pod: &Pod, attempt: u32) -> Result<(), String> {
        let runtime_handler = self.runtime_handler(pod).await?;
        self.check_names(pod).await?;
        bandwidth::of(pod)?;
        if model::spec(pod).host_users == Some(false) {
            self.allocate_user_namespace().await?;
        }
        self.warn_without_selinux(pod);
        let mut config = prepare::sandbox_config(&self.agent, pod, attempt);
        config.runtime_handler = runtime_handler;
        if let Some(logs) = &self.agent.logs {
            logs.add_pod(&self.identity);
        }
        self.agent.runtime.run_sandbox(&config).await.map(drop).map_err(|error| error.to_string())
    }

    /// The runtime refuses a handler that it does not have: another one usually stands for stronger isolation.
    async fn runtime_handler(&self, pod: &Pod) -> Result<String, String> {
        let Some(name) = &model::spec(pod).runtime_class_name else { return Ok(String::new()) };
        match Api::<RuntimeClass>::all(self.agent.client.clone()).get(name).await {
            Ok(class) => Ok(class.handler),
            Err(error) => Err(format!("failed to get RuntimeClass {name:?}: {error}")),
        }
    }

    async fn allocate_user_namespace(&self) -> Result<(), String> {
        let is_supported = self.agent.facts.features.of_default_handler().user_namespaces;
        let Some(data_dir) = self.agent.config.data_dir.clone().filter(|_| is_supported) else {
            return Err("can't set `spec.hostUsers: false`, runtime does not support user namespaces".to_owned());
        };
        let uid = self.identity.uid.clone();
        let allocated = blocking(move || user_namespace::allocate(&data_dir, &uid)).await;
        allocated.map(drop).map_err(|error| format!("failed to choose the ids of the pod's user namespace: {error}"))
    }

    /// Such a pod runs, as on a kubelet: portable manifests and Kubernetes' conformance tests name labels on every machine.
    fn warn_without_selinux(&self, pod: &Pod) {
        if !self.agent.facts.features.selinux && security::of_all_containers(pod).iter().any(|one| one.selinux.is_some()) {
            let text = "seLinuxOptions have no effect: SELinux is not enabled on the node";
            self.agent.recorder.pod(pod, EventKind::Warning, "SELinuxNotEnabled", text);
        }
    }

    /// Checks the pod's host name and DNS settings, and records events about them. Simulated pods have neither.
    async fn check_names(&self, pod: &Pod) -> Result<(), String> {
        let Some(services) = &self.agent.services else { return Ok(()) };
        services.listed().await?;
        for warning in prepare::pod_dns(&self.agent, pod).warnings {
            self.agent.recorder.pod(pod, EventKind::Warning, warning.reason, warning.message);
        }
        if model::host_network(pod) {
            return Ok(());
        }
        hosts::kernel_hostname(pod, &self.agent.config.cluster_domain).map(drop)
    }
}

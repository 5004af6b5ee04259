//! Creates a pod's sandbox, unless the pod asks for something that this node cannot give.

use std::{io, sync::Arc};

use k8s_openapi::api::{core::v1::Pod, node::v1::RuntimeClass};
use kube::Api;
use trireme_containers::{files::blocking, runtime::RuntimeError};
use trireme_controlloop::EventKind;

use super::state::{Interrupted, Progress, Worker};
use crate::{
    devices,
    node::reporter::NO_POD_CIDR,
    pod::{model, security, sysctl, tracked::PodFailure},
    references::services::ServicesNotListed,
    setup::{
        bandwidth::{self, InvalidBandwidth},
        hosts::{self, HostnameTooLong},
        prepare, user_namespace,
    },
};

/// Why a sandbox was not created. The event `FailedCreatePodSandBox` shows the message, and the worker tries again later.
#[derive(Debug, thiserror::Error)]
enum SandboxError {
    #[error("failed to get RuntimeClass {name:?}: {cause}")]
    RuntimeClass { name: String, cause: Box<kube::Error> },
    #[error(transparent)]
    Services(#[from] ServicesNotListed),
    #[error(transparent)]
    Hostname(#[from] HostnameTooLong),
    #[error(transparent)]
    Bandwidth(#[from] InvalidBandwidth),
    #[error("can't set `spec.hostUsers: false`, runtime does not support user namespaces")]
    UserNamespacesUnsupported,
    #[error("failed to choose the ids of the pod's user namespace: {0}")]
    AllocateUserNamespace(io::Error),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

impl Worker {
    pub async fn run_sandbox(&mut self, pod: &Arc<Pod>, attempt: u32) -> Result<Progress, Interrupted> {
        if let Some(refusal) = self.refusal(pod) {
            self.reject(pod, refusal);
            return Ok(Progress::Changed);
        }
        if !self.interruptible(Box::pin(self.prepare_devices(pod))).await? {
            self.retry_soon();
            return Ok(Progress::Unchanged);
        }
        let has_pod_cidr = self.pod_cidrs.borrow_and_update().is_some() || !self.agent.runtime.needs_pod_cidrs();
        if !has_pod_cidr && !model::host_network(pod) {
            let text = format!("network is not ready: {NO_POD_CIDR}");
            self.agent.recorder.pod(pod, EventKind::Warning, "NetworkNotReady", text);
            return Ok(Progress::Unchanged);
        }
        if attempt > 0 {
            let text = "Pod sandbox changed, it will be killed and re-created.";
            self.agent.recorder.pod(pod, EventKind::Normal, "SandboxChanged", text);
        }
        self.agent.counters.count_sandbox(pod);
        match self.create_sandbox(pod, attempt).await {
            Ok(()) => {
                self.is_sandbox_new = true;
                Ok(Progress::Changed)
            }
            Err(error) => {
                self.agent.counters.count_failed_sandbox(pod);
                let text = format!("Failed to create pod sandbox: {error}");
                self.agent.recorder.pod(pod, EventKind::Warning, "FailedCreatePodSandBox", text);
                Ok(Progress::Unchanged)
            }
        }
    }

    /// Allocates the devices of plug-ins and prepares the ResourceClaims. Returns whether that succeeded; if not, an event says
    /// why.
    async fn prepare_devices(&self, pod: &Arc<Pod>) -> bool {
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
        if let Err(error) = &prepared {
            warn("FailedPrepareDynamicResources", format!("Failed to prepare dynamic resources: {error}"));
        }
        prepared.is_ok()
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

    async fn create_sandbox(&self, pod: &Pod, attempt: u32) -> Result<(), SandboxError> {
        let runtime_handler = self.runtime_handler(pod).await?;
        self.check_dns_and_hostname(pod).await?;
        bandwidth::limits(pod)?;
        if model::spec(pod).host_users == Some(false) {
            self.allocate_user_namespace().await?;
        }
        self.warn_without_selinux(pod);
        let mut config = prepare::sandbox_config(&self.agent, pod, attempt);
        config.runtime_handler = runtime_handler;
        if let Some(logs) = &self.agent.logs {
            logs.add_pod(&self.identity);
        }
        self.agent.runtime.run_sandbox(&config).await?;
        Ok(())
    }

    /// The handler of the pod's RuntimeClass, or the empty name of the default handler. There is no fallback if the runtime lacks
    /// the handler, because a RuntimeClass usually stands for stronger isolation.
    async fn runtime_handler(&self, pod: &Pod) -> Result<String, SandboxError> {
        let Some(name) = &model::spec(pod).runtime_class_name else { return Ok(String::new()) };
        match Api::<RuntimeClass>::all(self.agent.client.clone()).get(name).await {
            Ok(class) => Ok(class.handler),
            Err(cause) => Err(SandboxError::RuntimeClass { name: name.clone(), cause: Box::new(cause) }),
        }
    }

    async fn allocate_user_namespace(&self) -> Result<(), SandboxError> {
        if !self.agent.facts.features.of_default_handler().user_namespaces {
            return Err(SandboxError::UserNamespacesUnsupported);
        }
        let data_dir = self.agent.config.data_dir.clone().ok_or(SandboxError::UserNamespacesUnsupported)?;
        let uid = self.identity.uid.clone();
        let allocated = blocking(move || user_namespace::allocate(&data_dir, &uid)).await;
        allocated.map(drop).map_err(SandboxError::AllocateUserNamespace)
    }

    /// Such a pod runs, as on a kubelet: portable manifests and Kubernetes' conformance tests name labels on every machine.
    fn warn_without_selinux(&self, pod: &Pod) {
        if !self.agent.facts.features.selinux && security::of_all_containers(pod).iter().any(|one| one.selinux.is_some()) {
            let text = "seLinuxOptions have no effect: SELinux is not enabled on the node";
            self.agent.recorder.pod(pod, EventKind::Warning, "SELinuxNotEnabled", text);
        }
    }

    /// Checks the pod's host name and DNS settings, and records events about them. Simulated pods have neither.
    ///
    /// This first waits for the list of Services, because the address of the cluster's DNS server comes from there.
    async fn check_dns_and_hostname(&self, pod: &Pod) -> Result<(), SandboxError> {
        let Some(services) = &self.agent.services else { return Ok(()) };
        services.listed().await?;
        for warning in prepare::pod_dns(&self.agent, pod).warnings {
            self.agent.recorder.pod(pod, EventKind::Warning, warning.reason, warning.message);
        }
        if model::host_network(pod) {
            return Ok(());
        }
        hosts::kernel_hostname(pod, &self.agent.config.cluster_domain)?;
        Ok(())
    }
}

//! Admission: defaults and checks that depend on other objects. Each plug-in is one file, and a line in [`Admission::new`].

mod certificate_signers;
mod certificate_subject;
mod claim_resize;
pub mod config_file;
mod default_class;
mod definition;
mod definition_limit;
mod device_admin;
mod escalation;
mod external_ips;
mod limit_ranger;
pub mod limited_resources;
mod limits_fence;
mod namespace;
pub mod node_restriction;
mod node_taint;
mod plugin;
mod pod;
mod pod_resize;
pub mod pod_security;
mod pod_topology;
mod priority_class;
mod resource_quota;
mod runtime_class;
pub mod service;
mod service_account;
mod storage_protection;

use std::sync::Arc;

use serde_json::Value;
use trireme_kinds::status::Status;
use trireme_primitives::ip_cidr::IpCidr;

use self::{limited_resources::LimitedResources, plugin::Plugin, pod_security::PodSecurityConfig, service::cidrs::ServiceCidrs};
pub use self::{
    plugin::{Draft, WriteRequest},
    pod_topology::copy_topology_labels,
};
use crate::{access::Access, objects::target::TransactionExtras, outbound::Outbound, watched_file::WatchedFile};

/// The settings of single plug-ins.
pub struct AdmissionConfig {
    pub service_cidrs: ServiceCidrs,
    pub pod_cidrs: Vec<IpCidr>,
    pub pod_security: WatchedFile<PodSecurityConfig>,
    pub limited_resources: WatchedFile<LimitedResources>,
}

pub struct Admission {
    /// In the order in which they run in each phase.
    plugins: Vec<Box<dyn Plugin>>,
}

impl Admission {
    pub fn new(config: AdmissionConfig, access: Arc<Access>, outbound: Arc<Outbound>) -> Self {
        let plugins: Vec<Box<dyn Plugin>> = vec![
            // First, so that the errors of the others tell a node nothing about objects that it may not read.
            Box::new(node_restriction::NodeRestriction { outbound }),
            // Where an object may be created.
            Box::new(namespace::NamespaceLifecycle),
            Box::new(definition::DefinitionLifecycle),
            Box::new(definition_limit::DefinitionLimit),
            Box::new(limits_fence::LimitsFence),
            // The rules of single kinds.
            Box::new(limit_ranger::LimitRanger),
            Box::new(service_account::ServiceAccount),
            Box::new(node_taint::NodeTaint),
            Box::new(pod::PodDefaults),
            Box::new(pod_topology::PodTopologyLabels),
            Box::new(pod_resize::PodResize),
            Box::new(pod_security::pods::PodSecurity { config: config.pod_security.clone() }),
            Box::new(pod_security::namespaces::PodSecurityLabels { config: config.pod_security }),
            Box::new(device_admin::DeviceAdminAccess),
            Box::new(priority_class::SingleDefault),
            Box::new(service::ServiceAllocator { configured: config.service_cidrs }),
            Box::new(external_ips::ExternalIps { pod_cidrs: config.pod_cidrs }),
            Box::new(default_class::OF_CLAIMS),
            Box::new(default_class::OF_INGRESSES),
            Box::new(storage_protection::StorageProtection),
            Box::new(claim_resize::ClaimResize),
            Box::new(runtime_class::RuntimeClass),
            Box::new(certificate_signers::SignerRights { access: access.clone() }),
            Box::new(certificate_subject::SubjectRestriction),
            // After every plug-in that can change a role.
            Box::new(escalation::EscalationCheck { access }),
            // Last, so that any other reason to refuse a write comes first.
            Box::new(resource_quota::ResourceQuota { limited: config.limited_resources }),
        ];
        Self { plugins }
    }

    fn plugins<'a>(&'a self, write: &'a WriteRequest<'_>) -> impl Iterator<Item = &'a dyn Plugin> + Send {
        self.plugins.iter().map(Box::as_ref).filter(|plugin| plugin.handles(&write.target.resource))
    }

    /// Runs before the kind prepares and validates an object.
    pub async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        for plugin in self.plugins(write) {
            plugin.mutate(write, draft).await?;
        }
        Ok(())
    }

    /// Runs when the kind has accepted an object.
    pub async fn finish(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        for plugin in self.plugins(write) {
            plugin.allocate(write, draft).await?;
        }
        for plugin in self.plugins(write) {
            plugin.review(write, draft).await?;
        }
        Ok(())
    }

    pub fn check_delete(&self, write: &WriteRequest<'_>) -> Result<(), Status> {
        self.plugins(write).try_for_each(|plugin| plugin.check_delete(write))
    }

    /// The operations that release what a removed object had allocated.
    pub async fn release(&self, write: &WriteRequest<'_>, object: &Value) -> Result<TransactionExtras, Status> {
        let mut extras = TransactionExtras::default();
        for plugin in self.plugins(write) {
            extras.extend(plugin.release(write, object).await?);
        }
        Ok(extras)
    }
}

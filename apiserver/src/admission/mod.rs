//! Admission: defaults and checks that depend on other objects. Each plug-in is one file, and a line in [`PLUGINS`].

mod certificate_signers;
mod certificate_subject;
mod claim_resize;
mod default_class;
mod definition;
mod definition_limit;
mod device_admin;
mod escalation;
mod external_ips;
mod limit_ranger;
mod limits_fence;
mod namespace;
pub mod node_restriction;
mod node_taint;
mod plugin;
mod pod;
mod pod_resize;
mod pod_security;
mod pod_security_labels;
mod pod_topology;
mod priority_class;
mod resource_quota;
mod runtime_class;
pub mod service;
mod service_account;
mod storage_protection;

use serde_json::Value;
use trireme_kinds::status::Status;

use self::plugin::Plugin;
pub use self::{plugin::Draft, pod_topology::copy_topology_labels};
use crate::write::{TransactionExtras, Write};

/// In the order in which they run in each phase.
static PLUGINS: &[&dyn Plugin] = &[
    // First, so that the errors of the others tell a node nothing about objects that it may not read.
    &node_restriction::NodeRestriction,
    // Where an object may be created.
    &namespace::NamespaceLifecycle,
    &definition::DefinitionLifecycle,
    &definition_limit::DefinitionLimit,
    &limits_fence::LimitsFence,
    // The rules of single kinds.
    &limit_ranger::LimitRanger,
    &service_account::ServiceAccount,
    &node_taint::NodeTaint,
    &pod::PodDefaults,
    &pod_topology::PodTopologyLabels,
    &pod_resize::PodResize,
    &pod_security::PodSecurity,
    &pod_security_labels::PodSecurityLabels,
    &device_admin::DeviceAdminAccess,
    &priority_class::SingleDefault,
    &service::ServiceAllocator,
    &external_ips::ExternalIps,
    &default_class::OF_CLAIMS,
    &default_class::OF_INGRESSES,
    &storage_protection::StorageProtection,
    &claim_resize::ClaimResize,
    &runtime_class::RuntimeClass,
    &certificate_signers::SignerRights,
    &certificate_subject::SubjectRestriction,
    // After every plug-in that can change a role.
    &escalation::EscalationCheck,
    // Last, so that any other reason to refuse a write comes first.
    &resource_quota::ResourceQuota,
];

fn plugins<'a>(write: &'a Write<'_>) -> impl Iterator<Item = &'static dyn Plugin> + Send + 'a {
    PLUGINS.iter().copied().filter(|plugin| plugin.handles(&write.target.resource))
}

/// Runs before the kind prepares and validates an object.
pub async fn mutate(write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
    for plugin in plugins(write) {
        plugin.mutate(write, draft).await?;
    }
    Ok(())
}

/// Runs when the kind has accepted an object.
pub async fn finish(write: &Write<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
    for plugin in plugins(write) {
        plugin.allocate(write, draft).await?;
    }
    for plugin in plugins(write) {
        plugin.review(write, draft).await?;
    }
    Ok(())
}

pub fn check_delete(write: &Write<'_>) -> Result<(), Status> {
    plugins(write).try_for_each(|plugin| plugin.check_delete(write))
}

/// The operations that release what a removed object had allocated.
pub async fn release(write: &Write<'_>, object: &Value) -> Result<TransactionExtras, Status> {
    let mut extras = TransactionExtras::default();
    for plugin in plugins(write) {
        extras.extend(plugin.release(write, object).await?);
    }
    Ok(extras)
}

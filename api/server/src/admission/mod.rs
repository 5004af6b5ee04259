//! Admission: defaults and checks that depend on other objects. Each plug-in is a line in [`Admission::new`].

mod certificate_signers;
mod certificate_subject;
mod claim_resize;
mod config_error;
pub mod config_file;
mod crd;
mod crd_limit;
mod declared_features;
mod default_class;
mod device_admin;
mod device_status_permissions;
mod dns_settings;
pub mod dynamic;
mod dynamic_plugin;
mod escalation;
mod external_ips;
pub mod ingress_warnings;
mod limit_ranger;
pub mod limited_resources;
mod namespace;
pub mod node_restriction;
mod node_taint;
mod optional;
mod plan_error;
mod plugin;
mod pod;
pub mod pod_groups;
mod pod_resize;
pub mod pod_security;
mod pod_topology;
mod policy_parameters;
mod priority_class;
mod resource_quota;
mod runtime_class;
pub mod service;
mod service_account;
pub mod settings;
mod stale_limits;
mod storage_protection;
pub mod switches;

use std::sync::Arc;

use serde_json::Value;
use trireme_kinds::status::Status;
use trireme_primitives::ip_cidr::IpCidr;

use self::{
    dynamic::{Dynamic, Reinvocation, Request, WebhookResults},
    optional::{event_rate, image_policy, namespaces, node_selector, owner_permissions, pods, tolerations},
    service::cidrs::ServiceCidrs,
    settings::AdmissionSettings,
    switches::PluginSwitches,
};
pub use self::{
    plan_error::PlanError,
    plugin::{Draft, Plugin, WriteRequest},
    pod_topology::copy_topology_labels,
};
use crate::objects::target::TransactionExtras;

/// In place of the name of a plug-in that cannot be switched off.
const ALWAYS: &str = "";

pub struct AdmissionConfig {
    pub service_cidrs: ServiceCidrs,
    pub pod_cidrs: Vec<IpCidr>,
    pub settings: AdmissionSettings,
}

pub struct Admission {
    /// In the order in which they run in each phase.
    plugins: Vec<Arc<dyn Plugin>>,
    dynamic: Arc<Dynamic>,
    switches: PluginSwitches,
}

impl Admission {
    pub fn new(AdmissionConfig { service_cidrs, pod_cidrs, settings }: AdmissionConfig, dynamic: Arc<Dynamic>) -> Self {
        let access = || dynamic.access.clone();
        let switches = settings.switches;
        let denies_all = switches.is_on("DenyServiceExternalIPs");
        let all: Vec<(&str, Arc<dyn Plugin>)> = vec![
            // First, so that the errors of the others tell a node nothing about objects that it may not read.
            ("NodeRestriction", Arc::new(node_restriction::NodeRestriction { outbound: dynamic.outbound.clone() })),
            // Where an object may be created.
            ("NamespaceLifecycle", Arc::new(namespace::NamespaceLifecycle)),
            ("NamespaceExists", Arc::new(namespaces::NamespaceExists)),
            (ALWAYS, Arc::new(crd::CrdLifecycle)),
            (ALWAYS, Arc::new(crd_limit::CrdLimit)),
            (ALWAYS, Arc::new(stale_limits::StaleLimitsGuard)),
            // The rules of single kinds, in Kubernetes' order.
            ("LimitPodHardAntiAffinityTopology", Arc::new(pods::HostAntiAffinityOnly)),
            ("LimitRanger", Arc::new(limit_ranger::LimitRanger)),
            ("ServiceAccount", Arc::new(service_account::ServiceAccount)),
            ("TaintNodesByCondition", Arc::new(node_taint::NodeTaint)),
            ("AlwaysPullImages", Arc::new(pods::AlwaysPullImages)),
            ("ImagePolicyWebhook", Arc::new(image_policy::ImagePolicyWebhook { policy: settings.image_policy })),
            ("PodSecurity", Arc::new(pod_security::pods::PodSecurity { config: settings.pod_security.clone() })),
            ("PodSecurity", Arc::new(pod_security::namespaces::PodSecurityLabels { config: settings.pod_security })),
            ("PodNodeSelector", Arc::new(node_selector::PodNodeSelector { selectors: settings.node_selectors })),
            ("Priority", Arc::new(pod::PodPriority)),
            ("Priority", Arc::new(priority_class::SingleDefault)),
            ("DefaultTolerationSeconds", Arc::new(pod::DefaultTolerations)),
            ("PodTolerationRestriction", Arc::new(tolerations::PodTolerationRestriction { lists: settings.tolerations })),
            ("EventRateLimit", Arc::new(event_rate::EventRateLimit { limits: settings.event_limits })),
            ("ExtendedResourceToleration", Arc::new(pods::ExtendedResourceToleration)),
            (ALWAYS, Arc::new(device_admin::DeviceAdminAccess)),
            (ALWAYS, Arc::new(device_status_permissions::DeviceStatusPermissions { access: access() })),
            (ALWAYS, Arc::new(service::ServiceAllocator { configured: service_cidrs, node_ports: settings.node_ports })),
            (ALWAYS, Arc::new(policy_parameters::ParameterPermissions { access: access() })),
            ("DefaultStorageClass", Arc::new(default_class::OF_CLAIMS)),
            ("StorageObjectInUseProtection", Arc::new(storage_protection::StorageProtection)),
            ("PodGroupProtection", Arc::new(pod_groups::PodGroupProtection)),
            ("OwnerReferencesPermissionEnforcement", Arc::new(owner_permissions::OwnerPermissions { access: access() })),
            ("PersistentVolumeClaimResize", Arc::new(claim_resize::ClaimResize)),
            ("RuntimeClass", Arc::new(runtime_class::RuntimeClass)),
            (ALWAYS, Arc::new(certificate_signers::SignerPermissions { access: access(), switches: switches.clone() })),
            ("CertificateSubjectRestriction", Arc::new(certificate_subject::SubjectRestriction)),
            ("DefaultIngressClass", Arc::new(default_class::OF_INGRESSES)),
            (ALWAYS, Arc::new(ingress_warnings::IngressWarnings(settings.ingress_reviewer))),
            (ALWAYS, Arc::new(dns_settings::ValidDnsSettings)),
            (ALWAYS, Arc::new(external_ips::ExternalIps { pod_cidrs, denies_all })),
            ("PodTopologyLabels", Arc::new(pod_topology::PodTopologyLabels)),
            ("PodGroupWorkloadExists", Arc::new(pod_groups::WorkloadExists)),
            ("NodeDeclaredFeatureValidator", Arc::new(declared_features::DeclaredFeatures)),
            ("JobValidation", Arc::new(pod_groups::GangParallelism)),
            ("PodResizeValidator", Arc::new(pod_resize::PodResize)),
            (ALWAYS, Arc::new(escalation::EscalationCheck { access: access() })),
            (ALWAYS, dynamic.clone()),
            // Last, so that any other reason to refuse a write comes first.
            ("ResourceQuota", Arc::new(resource_quota::ResourceQuota { limited: settings.limited_resources, access: access() })),
            ("AlwaysDeny", Arc::new(namespaces::AlwaysDeny)),
        ];
        let plugins =
            all.into_iter().filter(|(name, _)| *name == ALWAYS || switches.is_on(name)).map(|(_, plugin)| plugin).collect();
        Self { plugins, dynamic, switches }
    }

    pub fn dynamic(&self) -> &Arc<Dynamic> {
        &self.dynamic
    }

    pub fn provisions_namespaces(&self) -> bool {
        self.switches.is_on("NamespaceAutoProvision")
    }

    pub fn copies_topology_labels(&self) -> bool {
        self.switches.is_on("PodTopologyLabels")
    }

    fn plugins<'a>(&'a self, write: &'a WriteRequest<'_>) -> impl Iterator<Item = &'a dyn Plugin> + Send {
        self.plugins.iter().map(Arc::as_ref).filter(|plugin| plugin.handles(&write.target.resource))
    }

    /// Runs before the kind prepares and validates an object.
    pub async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        if write.context.node_name().is_some() {
            for plugin in self.plugins(write) {
                plugin.check_sent(write, draft).await?;
            }
        }
        self.mutate_by_plugins(write, draft).await?;
        if let Some(request) = draft.dynamic_request {
            draft.extras.compares.extend(self.dynamic.stale_rules_compare(&request));
            if self.dynamic.concerns(&request) {
                Box::pin(self.mutate_dynamically(write, &request, draft)).await?;
            }
        }
        for plugin in self.plugins(write) {
            plugin.check_mutated(write, draft).await?;
        }
        Ok(())
    }

    async fn mutate_by_plugins(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        for plugin in self.plugins(write) {
            plugin.mutate(write, draft).await?;
        }
        Ok(())
    }

    /// If policies or webhooks change the object, all plug-ins see it again: a new container needs its defaults and its token.
    async fn mutate_dynamically(
        &self,
        write: &WriteRequest<'_>,
        request: &Request<'_>,
        draft: &mut Draft<'_>,
    ) -> Result<(), PlanError> {
        if let Some(earlier) = request.webhook_results.and_then(WebhookResults::mutated) {
            draft.object = earlier;
            return Ok(());
        }
        let mut reinvocation = Reinvocation::default();
        self.dynamic.mutate_draft(write, request, draft, &mut reinvocation).await?;
        if reinvocation.begin_second_round() {
            self.mutate_by_plugins(write, draft).await?;
            self.dynamic.mutate_draft(write, request, draft, &mut reinvocation).await?;
        }
        let name_check = dynamic_plugin::check_name_unchanged(write, request, draft);
        if let Some(results) = request.webhook_results {
            match name_check {
                Err(PlanError::Renamed(_)) => results.keep_renamed(&draft.object),
                _ => results.keep_mutated(&draft.object),
            }
        }
        name_check
    }

    /// Runs when the kind has accepted an object: allocates values such as cluster IPs, and then runs validating admission, with
    /// quota last.
    pub async fn allocate_and_validate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        let resource = &write.target.resource;
        if resource.group == dynamic::GROUP {
            let name = dynamic::plugin_of(&resource.plural);
            if !self.switches.is_on(name) {
                draft.warnings.push(format!("this {} has no effect: the plugin {name} is disabled", resource.kind));
            }
        }
        for plugin in self.plugins(write) {
            plugin.allocate(write, draft).await?;
        }
        for plugin in self.plugins(write) {
            plugin.review(write, draft).await?;
        }
        Ok(())
    }

    pub fn check_delete(&self, write: &WriteRequest<'_>) -> Result<(), Status> {
        for plugin in self.plugins(write) {
            plugin.check_delete(write)?;
        }
        Ok(())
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

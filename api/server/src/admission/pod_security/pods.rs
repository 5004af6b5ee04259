//! Checks pods and pod templates against the levels of their namespace (Kubernetes' PodSecurity admission plugin).

use std::fmt::Display;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_primitives::selector::Labels;
use trireme_schema::json::Json;
use trireme_storage::model::Compare;

use super::{LABEL_PREFIX, PodSecurityConfig, Policy, containers, violations};
use crate::{
    admission::{
        plan_error::PlanError,
        plugin::{Draft, Plugin, WriteRequest},
    },
    objects::keys,
    watched_file::WatchedFile,
};

pub struct PodSecurity {
    pub config: WatchedFile<PodSecurityConfig>,
}

fn template_path(resource: &Resource) -> Option<&'static str> {
    match (&*resource.group, &*resource.plural) {
        ("", "podtemplates") => Some("template"),
        ("", "replicationcontrollers")
        | ("apps", "daemonsets" | "deployments" | "replicasets" | "statefulsets")
        | ("batch", "jobs") => Some("spec.template"),
        ("batch", "cronjobs") => Some("spec.jobTemplate.spec.template"),
        _ => None,
    }
}

#[async_trait]
impl Plugin for PodSecurity {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods) || template_path(resource).is_some()
    }

    async fn review(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        let template = template_path(&write.target.resource);
        let pod = template.map_or(&draft.object, |path| draft.object.at(path));
        let needs_no_check = |old: &Value| match template {
            // A write to the subresource `scale` arrives here as such an update.
            Some(path) => old.at("spec.replicas") != draft.object.at("spec.replicas") && old.at(path) == pod,
            // A pod from before a stricter level can still get labels, be resized, and lose its finalizers.
            None => images(old).eq(images(pod)),
        };
        if draft.part == Part::Status || draft.old.is_some_and(needs_no_check) {
            return Ok(());
        }
        let objects = write.objects;
        let name = write.target.namespace.as_deref().unwrap_or_default();
        let Some(namespaces) = objects.resource(BuiltIn::Namespaces) else { return Ok(()) };
        let Some(namespace) = objects.cached(BuiltIn::Namespaces, name) else {
            return if template.is_some() { Ok(()) } else { Err(Status::not_found(namespaces, name).into()) };
        };
        // The cache may lack a new level. Each creation has this comparison already.
        if draft.old.is_some() && template.is_none() {
            draft.extras.compares.push(Compare::mod_revision(keys::object_key(namespaces, None, name), namespace.revision));
        }
        let Some(policy) = policy_for(&self.config.get(), write, &*namespace, pod) else { return Ok(()) };
        let report = |standard| Some(format!("PodSecurity \"{standard}\": {}", violations(pod, standard)?.details()));
        if write.context.audit.is_on()
            && let Some(report) = report(policy.audit)
        {
            annotate(write, "audit-violations", format_args!("would violate {report}"));
        }
        if template.is_none() {
            annotate(write, "enforce-policy", policy.enforce);
            if let Some(report) = report(policy.enforce) {
                return Err(write.target.forbidden(&format!("violates {report}")).into());
            }
        }
        let is_enforced = template.is_none() && policy.warn == policy.enforce;
        if !is_enforced && let Some(report) = report(policy.warn) {
            draft.warnings.push(format!("would violate {report}"));
        }
        Ok(())
    }
}

fn images(pod: &Value) -> impl Iterator<Item = [&Value; 2]> {
    containers(pod).map(|container| [&container["name"], &container["image"]])
}

/// `None` if the write is exempt.
fn policy_for(config: &PodSecurityConfig, write: &WriteRequest<'_>, namespace: &impl Labels, pod: &Value) -> Option<Policy> {
    let exemptions = [
        ("namespace", write.target.namespace.as_ref().is_some_and(|name| config.exemptions.namespaces.contains(name))),
        ("user", config.exemptions.usernames.contains(&write.context.user.name)),
        ("runtimeClass", config.exemptions.has_runtime_of(pod)),
    ];
    if let Some((reason, _)) = exemptions.iter().find(|(_, applies)| *applies) {
        annotate(write, "exempt", reason);
        return None;
    }
    let (policy, errors) = config.defaults.of_namespace(|key| namespace.label(key));
    if let Some(error) = errors.first() {
        annotate(write, "error", format_args!("Failed to parse policy: {error}"));
    }
    Some(policy)
}

fn annotate(write: &WriteRequest<'_>, key: &str, value: impl Display) {
    if write.context.audit.is_on() {
        write.context.audit.annotate(&format!("{LABEL_PREFIX}{key}"), &value.to_string());
    }
}

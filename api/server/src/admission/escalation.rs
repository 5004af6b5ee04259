//! Users can only grant what they may do themselves, unless they have the verb `escalate` or `bind` for the role.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;
use trireme_transport::identity::MASTERS;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::{
    access::{
        Access,
        authorization::{
            Attributes,
            rbac::{GROUP, Held, RoleRef, Rule, Rules, coverage, describe_missing},
        },
    },
    limits::work_pool::run_blocking,
};

pub struct EscalationCheck {
    pub access: Arc<Access>,
}

#[async_trait]
impl Plugin for EscalationCheck {
    fn handles(&self, resource: &Resource) -> bool {
        resource.group == GROUP
    }

    async fn check_mutated(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<(), Status> {
        if write.context.user.is_in(MASTERS) || draft.old.is_some_and(|old| checked_part(old) == checked_part(&draft.object)) {
            Ok(())
        } else if write.target.resource.plural.ends_with("bindings") {
            check_binding(&self.access, write, &draft.object).await
        } else {
            check_role(&self.access, write, draft).await
        }
    }
}

/// The garbage collector must be able to change the owners and finalizers of any role. Labels count, because of aggregation.
fn checked_part(object: &Value) -> [&Value; 6] {
    ["rules", "aggregationRule", "roleRef", "subjects", "metadata.labels", "metadata.annotations"].map(|path| object.at(path))
}

async fn check_role(access: &Access, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<(), Status> {
    if may(access, write, "escalate", &write.target.resource.plural, write.name_in_path).await {
        return Ok(());
    }
    check_rules(access, write, Rule::all_of(&draft.object)).await?;
    // An aggregated role can get the rules of any other.
    if draft.old.into_iter().chain([&draft.object]).any(|role| role.has("aggregationRule.clusterRoleSelectors")) {
        let everything = json!({ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "nonResourceURLs": ["*"] });
        if !coverage::covers(held(access, write).rules(), &[Rule::read(&everything)]) {
            return Err(write.target.forbidden("must have cluster-admin privileges to use the aggregationRule"));
        }
    }
    Ok(())
}

async fn check_binding(access: &Access, write: &WriteRequest<'_>, binding: &Value) -> Result<(), Status> {
    // Validation refuses any other kind.
    let Some(role) = RoleRef::from_binding(binding) else { return Ok(()) };
    if may(access, write, "bind", role.plural(), role.name()).await {
        return Ok(());
    }
    // Kubernetes' error has the name of the role, but the kind of the binding.
    let rules =
        access.rbac().rules_of(&role, namespace(write)).ok_or_else(|| Status::not_found(&write.target.resource, role.name()))?;
    check_rules(access, write, rules).await
}

async fn check_rules(access: &Access, write: &WriteRequest<'_>, wanted: Rules) -> Result<(), Status> {
    let held = held(access, write);
    let user = write.context.user.clone();
    // Here, too, Kubernetes names a missing role with the kind of the request.
    let plural = &write.target.resource.plural;
    let errors = held.missing.iter().filter_map(|error| Some(format!("{plural}.{}", error.split_once('.')?.1))).collect();
    let find_refusal = move || {
        let Some(missing) = coverage::missing(held.rules(), &wanted) else {
            return Some(
                "the role is too large to compare with your permissions; split it, or ask for `escalate` or `bind`".into(),
            );
        };
        missing.first()?;
        let name = &user.name;
        let groups = coverage::quoted(&user.groups);
        let missing = coverage::describe(&missing);
        let errors = describe_missing(&errors).map(|errors| format!("; resolution errors: [{errors}]")).unwrap_or_default();
        Some(format!(
            "user {name:?} (groups={groups}) is attempting to grant RBAC permissions not currently held:\n{missing}{errors}"
        ))
    };
    run_blocking(find_refusal).await.map_or(Ok(()), |why: String| Err(write.target.forbidden(&why)))
}

async fn may(access: &Access, write: &WriteRequest<'_>, verb: &str, resource: &str, name: &str) -> bool {
    let attributes =
        Attributes { verb, group: GROUP, version: "*", resource, namespace: namespace(write), name, ..Attributes::default() };
    access.authorize(&write.context.user, &attributes).await.is_allowed()
}

fn held(access: &Access, write: &WriteRequest<'_>) -> Held {
    access.rbac().held_by(&write.context.user, namespace(write))
}

fn namespace<'a>(write: &'a WriteRequest<'_>) -> &'a str {
    write.target.namespace.as_deref().unwrap_or_default()
}

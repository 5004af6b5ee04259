//! A policy shows its parameters in its messages. So only a user who may read them may name them in a policy or a binding.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    registry::{Resource, split_api_version},
    status::Status,
};
use trireme_primitives::field::FieldError;
use trireme_schema::json::Json;

use super::{
    dynamic::GROUP,
    plugin::{Draft, Plugin, WriteRequest},
};
use crate::{
    access::{Access, authorization::Attributes},
    objects::target::TransactionExtras,
};

pub struct ParameterPermissions {
    pub access: Arc<Access>,
}

#[async_trait]
impl Plugin for ParameterPermissions {
    fn handles(&self, resource: &Resource) -> bool {
        resource.group == GROUP
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let WriteRequest { objects, context, target, .. } = write;
        let spec = &draft.object["spec"];
        let changes = |field| draft.old.is_none_or(|old| old["spec"][field] != spec[field]);
        let user = &context.user.name;
        let error = if spec.has("paramKind") && changes("paramKind") {
            let kind = &spec["paramKind"];
            let why = format!(
                "user {user} must have \"get\" permission on all objects of the referenced paramKind (kind={}, apiVersion={})",
                kind["kind"].text(),
                kind["apiVersion"].text()
            );
            (!self.may(write, "get", kind, "*", "*").await).then(|| FieldError::forbidden("spec.paramKind", why))
        } else if spec.has("paramRef") && (changes("paramRef") || changes("policyName")) {
            let policies =
                objects.builtin().get(GROUP, &target.resource.version, &target.resource.plural.replace("ybindings", "ies"));
            let policy = policies.and_then(|policies| objects.caches().get(policies)?.object(spec["policyName"].text()));
            let policy = policy.map(|policy| policy.value()).unwrap_or_default();
            let name = spec.at("paramRef.name").text();
            let verb = if name.is_empty() { "list" } else { "get" };
            let why = format!("user {user} does not have {verb:?} permission on the object referenced by paramRef");
            let may = self.may(write, verb, policy.at("spec.paramKind"), spec.at("paramRef.namespace").text(), name).await;
            (!may).then(|| FieldError::forbidden("spec.paramRef", why))
        } else {
            None
        };
        error.map_or(Ok(TransactionExtras::default()), |error| Err(Status::invalid(&target.resource, &target.name, &[error])))
    }
}

impl ParameterPermissions {
    /// What is unknown of the kind needs the right for all.
    async fn may(&self, write: &WriteRequest<'_>, verb: &str, kind: &Value, namespace: &str, name: &str) -> bool {
        let api_version = kind["apiVersion"].as_str().unwrap_or("*/*");
        let (group, version) = split_api_version(api_version);
        let catalogue = write.objects.caches().catalogue();
        let resource = catalogue.registry.of_kind(api_version, kind["kind"].text()).map_or("*", |resource| &resource.plural);
        let attributes = Attributes { verb, group, version, resource, namespace, name, ..Attributes::default() };
        self.access.authorize(&write.context.user, &attributes).await.is_allowed()
    }
}

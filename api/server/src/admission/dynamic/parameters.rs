//! Finds the bindings of a policy that match a request, and the objects that are their parameters.

use std::sync::Arc;

use serde_json::Value;
use trireme_kinds::{
    registry::{Resource, Scope, split_api_version},
    status::Status,
};
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use super::{
    matching::Subject,
    policy::{Binding, BoundPolicy, Policy},
    state::Dynamic,
};
use crate::{
    conversion::Converter,
    objects::{
        cache::CachedObject,
        form::{self, Format},
        keys,
    },
};

/// One evaluation of a policy.
pub struct Invocation<'a> {
    pub policy: &'a Arc<Policy>,
    pub binding: &'a Binding,
    /// The version that the policy has matched.
    pub resource: Arc<Resource>,
    /// Null if it has none.
    pub params: Value,
}

/// Why a policy that does not ignore failures cannot be evaluated.
pub struct Misconfigured<'a> {
    pub policy: &'a Policy,
    pub binding: Option<&'a Binding>,
    pub message: String,
}

impl Dynamic {
    /// In the order of the policies and of their bindings.
    pub(super) async fn invocations<'a>(
        &self,
        policies: &'a [BoundPolicy],
        subject: &Subject<'_>,
        object: &Value,
    ) -> Vec<Result<Invocation<'a>, Misconfigured<'a>>> {
        let mut found = Vec::new();
        for BoundPolicy { policy, bindings } in policies {
            let misconfigured = |binding: Option<&'a Binding>, why: String| {
                let message = format!("failed to configure {}: {why}", if binding.is_some() { "binding" } else { "policy" });
                (!policy.ignores_failures).then_some(Err(Misconfigured { policy, binding, message }))
            };
            let Some(resource) = policy.matcher.find(subject, object).transpose() else { continue };
            let (resource, param_kind) = match resource.map_err(|it| it.message).and_then(|it| Ok((it, self.param_kind(policy)?)))
            {
                Ok(both) => both,
                Err(why) => {
                    found.extend(misconfigured(None, why));
                    continue;
                }
            };
            for binding in bindings {
                let parameters = match (binding.matcher.find(subject, object), &param_kind) {
                    (Ok(None), _) => continue,
                    (Err(status), _) => Err(status.message),
                    (_, Some(kind)) if !binding.param_ref.is_null() => {
                        Box::pin(self.parameters(kind, &binding.param_ref, subject.request.namespace_name())).await
                    }
                    _ => Ok(vec![Value::Null]),
                };
                let invocation = |params| Ok(Invocation { policy, binding, resource: resource.clone(), params });
                match parameters {
                    Ok(parameters) => found.extend(parameters.into_iter().map(invocation)),
                    Err(why) => found.extend(misconfigured(Some(binding), why)),
                }
            }
        }
        found
    }

    fn param_kind(&self, Policy { param_kind, .. }: &Policy) -> Result<Option<Arc<Resource>>, String> {
        if param_kind.is_null() {
            return Ok(None);
        }
        let api_version = param_kind["apiVersion"].text();
        let kind = param_kind["kind"].text();
        let found = self.objects.caches().catalogue().registry.of_kind(api_version, kind).cloned();
        let (group, version) = split_api_version(api_version);
        found
            .map(Some)
            .ok_or_else(|| format!("failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'"))
    }

    async fn parameters(&self, kind: &Arc<Resource>, reference: &Value, of_request: &str) -> Result<Vec<Value>, String> {
        let namespace = match (kind.scope, reference["namespace"].text(), of_request) {
            (Scope::Cluster, "", _) => None,
            (Scope::Cluster, ..) => return Err("paramRef.namespace must not be provided for a cluster-scoped `paramKind`".into()),
            (Scope::Namespaced, "", "") => {
                return Err("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources".into());
            }
            (Scope::Namespaced, "", namespace) | (Scope::Namespaced, namespace, _) => Some(namespace),
        };
        let cache = self.objects.cache(kind).map_err(|status| status.message)?;
        let selected: Vec<Arc<CachedObject>> = match reference["name"].as_str() {
            Some(name) => cache.object(&keys::object_path(namespace, name)).into_iter().collect(),
            None => {
                let selector = LabelSelector::from_json(&reference["selector"]).map_err(|error| error.0)?;
                let snapshot = cache.snapshot(self.objects.caches().applied());
                snapshot.iter(namespace, None).filter(|object| selector.matches(&***object)).cloned().collect()
            }
        };
        if selected.is_empty() && reference["parameterNotFoundAction"] == "Deny" {
            return Err("no params found for policy binding with `Deny` parameterNotFoundAction".into());
        }
        self.in_version(kind, selected).await.map_err(|status| status.message)
    }

    async fn in_version(&self, kind: &Arc<Resource>, mut objects: Vec<Arc<CachedObject>>) -> Result<Vec<Value>, Status> {
        if let Some(converter) = Converter::of(&self.conversions, kind) {
            converter.replace(objects.iter_mut().collect()).await?;
        }
        objects.iter().map(|object| form::parse(&object.form(kind, Format::Json)?)).collect()
    }
}

//! Finds the bindings of a policy that match a request, and the objects that are their parameters.

use std::sync::Arc;

use serde_json::Value;
use trireme_kinds::{
    registry::{Resource, Scope, split_api_version},
    status::Status,
};
use trireme_primitives::selector::{LabelSelector, SelectorError};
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

/// Why a policy or one of its bindings cannot be evaluated for a request.
#[derive(Debug, thiserror::Error)]
enum SetupError {
    #[error("failed to find resource referenced by paramKind: '{group}/{version}, Kind={kind}'")]
    UnknownParamKind { group: String, version: String, kind: String },
    #[error("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")]
    NamespaceForClusterScopedKind,
    #[error("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")]
    NoNamespace,
    #[error("{}", .0.0)]
    Selector(SelectorError),
    #[error("no params found for policy binding with `Deny` parameterNotFoundAction")]
    NoParameters,
    /// Matching the request, or reading the parameters, has failed.
    #[error("{}", .0.message)]
    Api(Status),
}

impl<'a> Misconfigured<'a> {
    /// `None` if the policy ignores failures.
    fn unless_ignored(policy: &'a Policy, binding: Option<&'a Binding>, error: &SetupError) -> Option<Self> {
        if policy.ignores_failures {
            return None;
        }
        let what = if binding.is_some() { "binding" } else { "policy" };
        Some(Self { policy, binding, message: format!("failed to configure {what}: {error}") })
    }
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
            let Some(matched) = policy.matcher.find(subject, object).transpose() else { continue };
            let kinds = matched.map_err(SetupError::Api).and_then(|resource| Ok((resource, self.param_kind(policy)?)));
            let (resource, param_kind) = match kinds {
                Ok(kinds) => kinds,
                Err(error) => {
                    found.extend(Misconfigured::unless_ignored(policy, None, &error).map(Err));
                    continue;
                }
            };
            for binding in bindings {
                let parameters = match (binding.matcher.find(subject, object), &param_kind) {
                    (Ok(None), _) => continue,
                    (Err(status), _) => Err(SetupError::Api(status)),
                    (_, Some(kind)) if !binding.param_ref.is_null() => {
                        Box::pin(self.parameters(kind, &binding.param_ref, subject.request.namespace_name())).await
                    }
                    _ => Ok(vec![Value::Null]),
                };
                match parameters {
                    Ok(parameters) => {
                        for params in parameters {
                            found.push(Ok(Invocation { policy, binding, resource: resource.clone(), params }));
                        }
                    }
                    Err(error) => found.extend(Misconfigured::unless_ignored(policy, Some(binding), &error).map(Err)),
                }
            }
        }
        found
    }

    fn param_kind(&self, Policy { param_kind, .. }: &Policy) -> Result<Option<Arc<Resource>>, SetupError> {
        if param_kind.is_null() {
            return Ok(None);
        }
        let api_version = param_kind["apiVersion"].text();
        let kind = param_kind["kind"].text();
        let found = self.objects.caches().catalogue().registry.of_kind(api_version, kind).cloned();
        if found.is_none() {
            let (group, version) = split_api_version(api_version);
            return Err(SetupError::UnknownParamKind {
                group: group.to_owned(),
                version: version.to_owned(),
                kind: kind.to_owned(),
            });
        }
        Ok(found)
    }

    async fn parameters(
        &self,
        kind: &Arc<Resource>,
        reference: &Value,
        request_namespace: &str,
    ) -> Result<Vec<Value>, SetupError> {
        let namespace = match (kind.scope, reference["namespace"].text(), request_namespace) {
            (Scope::Cluster, "", _) => None,
            (Scope::Cluster, ..) => return Err(SetupError::NamespaceForClusterScopedKind),
            (Scope::Namespaced, "", "") => return Err(SetupError::NoNamespace),
            (Scope::Namespaced, "", namespace) | (Scope::Namespaced, namespace, _) => Some(namespace),
        };
        let cache = self.objects.cache(kind).map_err(SetupError::Api)?;
        let selected: Vec<Arc<CachedObject>> = match reference["name"].as_str() {
            Some(name) => cache.object(&keys::object_path(namespace, name)).into_iter().collect(),
            None => {
                let selector = LabelSelector::from_json(&reference["selector"]).map_err(SetupError::Selector)?;
                let snapshot = cache.snapshot(self.objects.caches().applied());
                snapshot.iter(namespace, None).filter(|object| selector.matches(&***object)).cloned().collect()
            }
        };
        if selected.is_empty() && reference["parameterNotFoundAction"] == "Deny" {
            return Err(SetupError::NoParameters);
        }
        self.in_version(kind, selected).await.map_err(SetupError::Api)
    }

    async fn in_version(&self, kind: &Arc<Resource>, mut objects: Vec<Arc<CachedObject>>) -> Result<Vec<Value>, Status> {
        if let Some(converter) = Converter::for_resource(&self.conversions, kind) {
            converter.replace(objects.iter_mut().collect()).await?;
        }
        objects.iter().map(|object| form::parse(&object.form(kind, Format::Json)?)).collect()
    }
}

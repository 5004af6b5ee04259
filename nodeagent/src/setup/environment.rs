//! The environment of a container (`kubelet_pods.go: makeEnvironmentVariables`).

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, EnvVarSource};

use super::env_file::{self, EnvFileError};
use crate::{
    pod::{
        downward_api::{DownwardApi, DownwardApiError},
        expansion::expand,
    },
    references::objects::{Content, ContentKind, ReferencedData},
    volume::setup::PodVolumes,
};

/// Why a variable has no value. The messages are the kubelet's.
#[derive(Debug, thiserror::Error)]
pub enum EnvironmentError {
    #[error("{} {name:?} not found", .kind.lowercase())]
    ObjectNotFound { kind: ContentKind, name: String },
    #[error("couldn't find key {key} in {kind:?} {namespace}/{name}")]
    KeyNotFound { kind: ContentKind, namespace: String, name: String, key: String },
    #[error(transparent)]
    DownwardApi(#[from] DownwardApiError),
    #[error(transparent)]
    EnvFile(#[from] EnvFileError),
}

/// Returns the variables in the order in which they are set. A variable may refer to earlier ones and to `services`. The
/// container's own variables override `services`.
///
/// # Errors
/// If the source of a variable is missing or invalid, and is not optional.
pub fn environment(
    container: &Container,
    downward: DownwardApi<'_>,
    referenced: &ReferencedData,
    services: &BTreeMap<String, String>,
    volumes: &PodVolumes,
) -> Result<Vec<(String, String)>, EnvironmentError> {
    let mut variables = Variables::default();
    for source in container.env_from.iter().flatten() {
        let prefix = source.prefix.as_deref().unwrap_or_default();
        let (found, optional, kind, name) = if let Some(reference) = &source.config_map_ref {
            (referenced.config_map_texts(&reference.name), reference.optional, ContentKind::ConfigMap, &reference.name)
        } else if let Some(reference) = &source.secret_ref {
            (referenced.secret(&reference.name), reference.optional, ContentKind::Secret, &reference.name)
        } else {
            continue;
        };
        match found {
            Some(content) => {
                for (key, value) in content.iter().filter(|(key, _)| !key.is_empty() && !key.contains('=')) {
                    variables.set(format!("{prefix}{key}"), String::from_utf8_lossy(value).into_owned());
                }
            }
            None if optional == Some(true) => {}
            None => return Err(EnvironmentError::ObjectNotFound { kind, name: name.clone() }),
        }
    }
    for variable in container.env.iter().flatten() {
        let value = match &variable.value_from {
            None => {
                let text = variable.value.as_deref().unwrap_or_default();
                Some(expand(text, |name| variables.values.get(name).or_else(|| services.get(name)).map(String::as_str)))
            }
            Some(EnvVarSource { file_key_ref: Some(selector), .. }) => env_file::value(volumes, selector)?,
            Some(from) => from_source(from, container, downward, referenced)?,
        };
        if let Some(value) = value {
            variables.set(variable.name.clone(), value);
        }
    }
    for (name, value) in services {
        if !variables.values.contains_key(name) {
            variables.set(name.clone(), value.clone());
        }
    }
    Ok(variables.into_list())
}

fn from_source(
    from: &EnvVarSource,
    container: &Container,
    downward: DownwardApi<'_>,
    referenced: &ReferencedData,
) -> Result<Option<String>, EnvironmentError> {
    let namespace = downward.pod.metadata.namespace.as_deref().unwrap_or_default();
    if let Some(field) = &from.field_ref {
        return Ok(Some(downward.field(&field.field_path)?));
    }
    if let Some(resource) = &from.resource_field_ref {
        return Ok(Some(downward.resource(resource, Some(container))?));
    }
    if let Some(reference) = &from.config_map_key_ref {
        let optional = reference.optional == Some(true);
        let wanted =
            KeyReference { kind: ContentKind::ConfigMap, namespace, name: &reference.name, key: &reference.key, optional };
        return wanted.value_in(referenced.config_map_texts(&reference.name));
    }
    if let Some(reference) = &from.secret_key_ref {
        let optional = reference.optional == Some(true);
        let wanted = KeyReference { kind: ContentKind::Secret, namespace, name: &reference.name, key: &reference.key, optional };
        return wanted.value_in(referenced.secret(&reference.name));
    }
    // The API has dropped a source whose feature is off.
    Ok(Some(String::new()))
}

/// A `configMapKeyRef` or a `secretKeyRef`.
struct KeyReference<'a> {
    kind: ContentKind,
    namespace: &'a str,
    name: &'a str,
    key: &'a str,
    optional: bool,
}

impl KeyReference<'_> {
    /// `content` is `None` if the ConfigMap or Secret does not exist.
    fn value_in(self, content: Option<Content>) -> Result<Option<String>, EnvironmentError> {
        let Self { kind, namespace, name, key, optional } = self;
        match content {
            None if optional => Ok(None),
            None => Err(EnvironmentError::ObjectNotFound { kind, name: name.to_owned() }),
            Some(content) => match content.get(key) {
                Some(value) => Ok(Some(String::from_utf8_lossy(value).into_owned())),
                None if optional => Ok(None),
                None => Err(EnvironmentError::KeyNotFound {
                    kind,
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                    key: key.to_owned(),
                }),
            },
        }
    }
}

/// Variables in the order in which they were first set.
#[derive(Default)]
struct Variables {
    order: Vec<String>,
    values: BTreeMap<String, String>,
}

impl Variables {
    fn set(&mut self, name: String, value: String) {
        if self.values.insert(name.clone(), value).is_none() {
            self.order.push(name);
        }
    }

    fn into_list(mut self) -> Vec<(String, String)> {
        let order = std::mem::take(&mut self.order);
        order.into_iter().filter_map(|name| self.values.remove(&name).map(|value| (name, value))).collect()
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::{Value, json};

    use super::*;
    use crate::capacity::allocatable::Capacity;

    fn resolve(container: Value) -> Result<Vec<(String, String)>, EnvironmentError> {
        resolve_with(container, &[])
    }

    fn resolve_with(container: Value, services: &[(&str, &str)]) -> Result<Vec<(String, String)>, EnvironmentError> {
        let mut container = container;
        container["name"] = json!("c");
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "namespace": "ns" }, "spec": { "containers": [container] },
        }))
        .unwrap();
        let content = |pairs: &[(&str, &str)]| -> Option<Content> {
            Some(pairs.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec())).collect())
        };
        let mut referenced = ReferencedData::default();
        referenced.config_maps.insert("cm".to_owned(), content(&[("a", "1"), ("b", "2"), ("binary", "3")]));
        referenced.binary_keys.insert("cm".to_owned(), ["binary".to_owned()].into());
        referenced.config_maps.insert("gone".to_owned(), None);
        referenced.secrets.insert("s".to_owned(), content(&[("password", "x")]));
        let capacity = Capacity { cpu_millis: 1000, memory_bytes: 1, ephemeral_storage_bytes: 1 };
        let ips = ["10.0.0.7".to_owned()];
        let downward = DownwardApi { pod: &pod, capacity, host_ips: &[[192, 0, 2, 1].into()], pod_ips: &ips };
        let services = services.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        environment(&pod.spec.as_ref().unwrap().containers[0], downward, &referenced, &services, &PodVolumes::new())
    }

    fn pairs(list: &[(&str, &str)]) -> Vec<(String, String)> {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn variables_can_refer_to_earlier_ones() {
        let env = json!([{ "name": "A", "value": "1" }, { "name": "B", "value": "$(A)$(C)" }, { "name": "C", "value": "3" }]);
        assert_eq!(resolve(json!({ "env": env })).unwrap(), pairs(&[("A", "1"), ("B", "1$(C)"), ("C", "3")]));
    }

    #[test]
    fn service_variables_can_be_referred_to_and_overridden() {
        let services = [("A_SERVICE_HOST", "10.96.0.1"), ("B_SERVICE_HOST", "10.96.0.2")];
        let env = json!([{ "name": "URL", "value": "http://$(A_SERVICE_HOST)" }, { "name": "B_SERVICE_HOST", "value": "own" }]);
        assert_eq!(
            resolve_with(json!({ "env": env }), &services).unwrap(),
            pairs(&[("URL", "http://10.96.0.1"), ("B_SERVICE_HOST", "own"), ("A_SERVICE_HOST", "10.96.0.1")])
        );
    }

    #[test]
    fn sources_are_resolved() {
        let env = json!([
            { "name": "NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
            { "name": "IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } },
            { "name": "A", "valueFrom": { "configMapKeyRef": { "name": "cm", "key": "a" } } },
            { "name": "P", "valueFrom": { "secretKeyRef": { "name": "s", "key": "password" } } },
            { "name": "O", "valueFrom": { "secretKeyRef": { "name": "s", "key": "none", "optional": true } } },
        ]);
        assert_eq!(
            resolve(json!({ "env": env })).unwrap(),
            pairs(&[("NAME", "web"), ("IP", "10.0.0.7"), ("A", "1"), ("P", "x")])
        );
    }

    #[test]
    fn env_from_adds_all_keys_with_a_prefix() {
        let container = json!({
            "envFrom": [{ "prefix": "P_", "configMapRef": { "name": "cm" } },
                { "configMapRef": { "name": "gone", "optional": true } }],
            "env": [{ "name": "P_a", "value": "own" }],
        });
        assert_eq!(resolve(container).unwrap(), pairs(&[("P_a", "own"), ("P_b", "2")]));
    }

    #[test]
    fn missing_references_have_the_kubelets_messages() {
        let from = |source: Value| resolve(json!({ "env": [{ "name": "X", "valueFrom": source }] })).unwrap_err().to_string();
        assert_eq!(from(json!({ "configMapKeyRef": { "name": "gone", "key": "k" } })), "configmap \"gone\" not found");
        assert_eq!(from(json!({ "secretKeyRef": { "name": "none", "key": "k" } })), "secret \"none\" not found");
        assert_eq!(from(json!({ "configMapKeyRef": { "name": "cm", "key": "k" } })), "couldn't find key k in ConfigMap ns/cm");
        assert_eq!(from(json!({ "secretKeyRef": { "name": "s", "key": "k" } })), "couldn't find key k in Secret ns/s");
        let whole = resolve(json!({ "envFrom": [{ "secretRef": { "name": "none" } }] }));
        assert_eq!(whole.unwrap_err().to_string(), "secret \"none\" not found");
    }
}

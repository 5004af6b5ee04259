//! Fetches the ConfigMaps, Secrets, tokens and certificates that a pod refers to. The code that uses them then needs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::{
    ByteString,
    api::core::v1::{ClusterTrustBundleProjection, ConfigMap, Pod, PodCertificateProjection, Secret, Volume},
};
use kube::{Api, Client};

use super::{
    pod_certificates::PodCertificate,
    tokens,
    tokens::{TokenKey, Tokens},
    trust_bundles::{self, TrustBundleError},
};
use crate::pod::model::{all_containers, spec};

/// Nearly every pod mounts this ConfigMap next to a token, and it hardly ever changes. So it is read only with a new token.
const ROOT_CA: &str = "kube-root-ca.crt";
/// A master reads the pod for each of its tokens, so the work grows with the square of their number.
const TOKENS_LIMIT: usize = 64;
/// The node generates a key for each.
const CERTIFICATES_LIMIT: usize = 16;

/// The kinds of objects whose [`Content`] a pod can use. The names of the variants appear in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentKind {
    ConfigMap,
    Secret,
}

impl ContentKind {
    /// The spelling in most of the kubelet's messages.
    pub fn lowercase(self) -> &'static str {
        match self {
            Self::ConfigMap => "configmap",
            Self::Secret => "secret",
        }
    }
}

/// Why [`fetch`] has no result at all. A token, certificate or trust bundle that is missing fails only the volume that needs it.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("a pod can have at most {TOKENS_LIMIT} different service account tokens")]
    TooManyTokens,
    #[error("a pod can have at most {CERTIFICATES_LIMIT} podCertificate sources")]
    TooManyCertificates,
    #[error("failed to get {} {name:?}: {cause}", .kind.lowercase())]
    Api { kind: ContentKind, name: String, cause: Box<kube::Error> },
}

/// The content of what a pod refers to. `None` if the API has no object of that name.
#[derive(Clone, Debug, Default)]
pub struct ReferencedData {
    pub config_maps: BTreeMap<String, Option<Content>>,
    /// The keys of `binaryData`, by the name of their ConfigMap. They become files, but no variables.
    pub binary_keys: BTreeMap<String, BTreeSet<String>>,
    pub secrets: BTreeMap<String, Option<Content>>,
    pub tokens: Tokens,
    /// The PEM of each projection, or why there is none.
    pub trust_bundles: BTreeMap<ProjectionKey, Result<String, TrustBundleError>>,
    pub certificates: BTreeMap<ProjectionKey, PodCertificate>,
}

/// Identifies a source of a projected volume by all of its fields.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProjectionKey(String);

impl ProjectionKey {
    pub fn of(source: &impl serde::Serialize) -> Self {
        Self(serde_json::json!(source).to_string())
    }
}

impl ReferencedData {
    /// The entries in a ConfigMap's `data`.
    pub fn config_map_texts(&self, name: &str) -> Option<Content> {
        let content = self.config_maps.get(name)?.as_ref()?;
        let is_binary = |key: &str| self.binary_keys.get(name).is_some_and(|keys| keys.contains(key));
        Some(content.iter().filter(|(key, _)| !is_binary(key)).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    pub fn secret(&self, name: &str) -> Option<Content> {
        self.secrets.get(name)?.clone()
    }
}

/// The entries of a ConfigMap or Secret.
pub type Content = BTreeMap<String, Vec<u8>>;

/// The names of what a pod refers to.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct References {
    pub config_maps: BTreeSet<String>,
    pub secrets: BTreeSet<String>,
    pub tokens: BTreeSet<TokenKey>,
    pub trust_bundles: Vec<ClusterTrustBundleProjection>,
    pub certificates: Vec<PodCertificateProjection>,
}

/// Collects the references in a pod's volumes and in its containers' environments.
pub fn references(pod: &Pod) -> References {
    let mut found = environment_references(pod);
    for volume in spec(pod).volumes.iter().flatten() {
        found.add_volume(volume);
    }
    found
}

pub fn environment_references(pod: &Pod) -> References {
    let mut found = References::default();
    for declared in all_containers(pod) {
        for source in declared.container.env_from.iter().flatten() {
            found.config_maps.extend(source.config_map_ref.as_ref().map(|reference| reference.name.clone()));
            found.secrets.extend(source.secret_ref.as_ref().map(|reference| reference.name.clone()));
        }
        for from in declared.container.env.iter().flatten().filter_map(|variable| variable.value_from.as_ref()) {
            found.config_maps.extend(from.config_map_key_ref.as_ref().map(|reference| reference.name.clone()));
            found.secrets.extend(from.secret_key_ref.as_ref().map(|reference| reference.name.clone()));
        }
    }
    found
}

impl References {
    fn add_volume(&mut self, volume: &Volume) {
        self.config_maps.extend(volume.config_map.as_ref().map(|source| source.name.clone()));
        self.secrets.extend(volume.secret.as_ref().and_then(|source| source.secret_name.clone()));
        for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
            self.config_maps.extend(source.config_map.as_ref().map(|source| source.name.clone()));
            self.secrets.extend(source.secret.as_ref().map(|source| source.name.clone()));
            self.tokens.extend(source.service_account_token.as_ref().map(TokenKey::of));
            self.trust_bundles.extend(source.cluster_trust_bundle.clone());
            self.certificates.extend(source.pod_certificate.clone());
        }
    }
}

/// Fetches what the pod refers to. If the API server does not respond, takes the content from `known`, the result of
/// the last call.
///
/// # Errors
/// If the request for a ConfigMap or a Secret fails, and it was never fetched before, or the pod has too many tokens.
pub async fn fetch(
    client: &Client,
    pod: &Pod,
    references: References,
    known: &ReferencedData,
    now: Timestamp,
) -> Result<ReferencedData, FetchError> {
    if references.tokens.len() > TOKENS_LIMIT {
        return Err(FetchError::TooManyTokens);
    }
    if references.certificates.len() > CERTIFICATES_LIMIT {
        return Err(FetchError::TooManyCertificates);
    }
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    let mut referenced = ReferencedData::default();
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    for name in references.secrets {
        let content = match secrets.get_opt(&name).await {
            Ok(object) => object.map(|secret| raw(secret.data)),
            Err(error) => known.secrets.get(&name).cloned().ok_or_else(|| api_error(ContentKind::Secret, &name, error))?,
        };
        referenced.secrets.insert(name, content);
    }
    for key in references.tokens {
        let token = tokens::current(client, pod, &key, &known.tokens, now).await;
        referenced.tokens.insert(key, token);
    }
    let has_same_tokens = !known.tokens.is_empty() && referenced.tokens == known.tokens;
    let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    referenced.binary_keys.clone_from(&known.binary_keys);
    for name in references.config_maps {
        if name == ROOT_CA
            && has_same_tokens
            && let Some(Some(content)) = known.config_maps.get(&name)
            && content.get("ca.crt").is_some_and(|pem| !pem.is_empty())
        {
            referenced.config_maps.insert(name, Some(content.clone()));
            continue;
        }
        let content = match config_maps.get_opt(&name).await {
            Ok(object) => {
                match object.as_ref().and_then(|object| object.binary_data.as_ref()) {
                    Some(data) => referenced.binary_keys.insert(name.clone(), data.keys().cloned().collect()),
                    None => referenced.binary_keys.remove(&name),
                };
                object.map(config_map_content)
            }
            Err(error) => known.config_maps.get(&name).cloned().ok_or_else(|| api_error(ContentKind::ConfigMap, &name, error))?,
        };
        referenced.config_maps.insert(name, content);
    }
    for source in references.certificates {
        let key = ProjectionKey::of(&source);
        let certificate = known.certificates.get(&key).cloned().unwrap_or_default();
        referenced.certificates.entry(key).or_insert(certificate).refresh(client, pod, &source, now).await;
    }
    // After the certificates, because the built-in signer publishes its bundle with its first one.
    for source in references.trust_bundles {
        let key = ProjectionKey::of(&source);
        let content = match (trust_bundles::fetch(client, &source).await, known.trust_bundles.get(&key)) {
            (Err(TrustBundleError::Api { .. }), Some(last_result)) => last_result.clone(),
            (result, _) => result,
        };
        referenced.trust_bundles.insert(key, content);
    }
    Ok(referenced)
}

fn api_error(kind: ContentKind, name: &str, cause: kube::Error) -> FetchError {
    FetchError::Api { kind, name: name.to_owned(), cause: Box::new(cause) }
}

fn config_map_content(object: ConfigMap) -> Content {
    let text = object.data.into_iter().flatten().map(|(key, value)| (key, value.into_bytes()));
    text.chain(raw(object.binary_data)).collect()
}

fn raw(data: Option<BTreeMap<String, ByteString>>) -> Content {
    data.into_iter().flatten().map(|(key, value)| (key, value.0)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_reference_is_found() {
        let pod: Pod = serde_json::from_value(json!({ "spec": {
            "initContainers": [{ "name": "i", "envFrom": [{ "configMapRef": { "name": "a" } }] }],
            "containers": [{ "name": "c", "env": [
                { "name": "X", "valueFrom": { "secretKeyRef": { "name": "s", "key": "k" } } },
                { "name": "Y", "valueFrom": { "configMapKeyRef": { "name": "b", "key": "k" } } }] }],
            "volumes": [
                { "name": "v", "configMap": { "name": "d" } },
                { "name": "w", "projected": { "sources": [
                    { "secret": { "name": "t" } }, { "serviceAccountToken": { "path": "token", "expirationSeconds": 600 } }] } }],
        } }))
        .unwrap();
        let found = references(&pod);
        assert_eq!(found.config_maps, ["a", "b", "d"].map(String::from).into());
        assert_eq!(found.secrets, ["s", "t"].map(String::from).into());
        assert_eq!(found.tokens, [TokenKey { audience: None, seconds: 600 }].into());
    }
}

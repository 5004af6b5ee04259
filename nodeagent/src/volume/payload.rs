//! The files of configMap, secret, downwardAPI and projected volumes. No I/O.

use std::{
    collections::BTreeMap,
    path::{Component, Path, PathBuf},
};

use k8s_openapi::api::core::v1::{
    ConfigMapVolumeSource, DownwardAPIVolumeFile, KeyToPath, Pod, ProjectedVolumeSource, SecretVolumeSource, Volume,
    VolumeProjection,
};

use crate::{
    pod::{
        downward_api::{DownwardApi, DownwardApiError},
        model::{all_containers, spec},
    },
    references::{
        objects::{Content, ContentKind, ProjectionKey, ReferencedData},
        pod_certificates::{CertificateError, Credential},
        tokens::{NoToken, TokenKey},
        trust_bundles::TrustBundleError,
    },
};

/// A file of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    pub data: Vec<u8>,
    /// Permission bits.
    pub mode: u32,
    /// `None` for the agent's own user.
    pub owner: Option<u32>,
}

/// The files of a volume, by their path in the volume.
pub type Payload = BTreeMap<PathBuf, File>;

const DEFAULT_MODE: i32 = 0o644;

/// Why a volume has no content. The message appears in the event `FailedMount`.
#[derive(Debug, thiserror::Error)]
pub enum PayloadError {
    #[error("{} {name:?} not found", .kind.lowercase())]
    ObjectNotFound { kind: ContentKind, name: String },
    #[error("configmap references non-existent config key: {key}")]
    ConfigMapKeyNotFound { key: String },
    #[error("references non-existent secret key: {key}")]
    SecretKeyNotFound { key: String },
    #[error("downward API item {path:?} has no source")]
    ItemWithoutSource { path: String },
    #[error(transparent)]
    DownwardApi(#[from] DownwardApiError),
    #[error("the service account token was not requested")]
    TokenNotRequested,
    #[error(transparent)]
    Token(#[from] NoToken),
    #[error("the ClusterTrustBundle was not fetched")]
    TrustBundleNotFetched,
    #[error(transparent)]
    TrustBundle(#[from] TrustBundleError),
    #[error("the certificate was not requested")]
    CertificateNotRequested,
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// Several sources of a projected volume failed.
    #[error("[{}]", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))]
    Several(Vec<PayloadError>),
}

/// The files of a volume with content from the API. `None` for other kinds of volumes.
///
/// # Errors
/// If a source of the volume is missing and is not optional.
pub fn volume_files(
    volume: &Volume,
    downward: DownwardApi<'_>,
    referenced: &ReferencedData,
) -> Option<Result<Payload, PayloadError>> {
    if let Some(source) = &volume.config_map {
        Some(config_map(source, referenced, source.default_mode))
    } else if let Some(source) = &volume.secret {
        Some(secret(source, referenced))
    } else if let Some(source) = &volume.downward_api {
        let mode = source.default_mode;
        Some(downward_files(source.items.as_deref().unwrap_or_default(), mode, downward))
    } else {
        volume.projected.as_ref().map(|source| projected(source, downward, referenced))
    }
}

fn config_map(source: &ConfigMapVolumeSource, referenced: &ReferencedData, mode: Option<i32>) -> Result<Payload, PayloadError> {
    let object = ReferencedObject { kind: ContentKind::ConfigMap, name: &source.name, optional: source.optional == Some(true) };
    select(object, referenced.config_maps.get(&source.name), source.items.as_deref(), mode)
}

fn secret(source: &SecretVolumeSource, referenced: &ReferencedData) -> Result<Payload, PayloadError> {
    let name = source.secret_name.as_deref().unwrap_or_default();
    let object = ReferencedObject { kind: ContentKind::Secret, name, optional: source.optional == Some(true) };
    select(object, referenced.secrets.get(name), source.items.as_deref(), source.default_mode)
}

#[derive(Clone, Copy)]
struct ReferencedObject<'a> {
    kind: ContentKind,
    name: &'a str,
    optional: bool,
}

fn select(
    object: ReferencedObject<'_>,
    found: Option<&Option<Content>>,
    items: Option<&[KeyToPath]>,
    mode: Option<i32>,
) -> Result<Payload, PayloadError> {
    let empty = Content::new();
    let content = match found.and_then(Option::as_ref) {
        Some(content) => content,
        None if object.optional => &empty,
        None => return Err(PayloadError::ObjectNotFound { kind: object.kind, name: object.name.to_owned() }),
    };
    let default = bits(mode.unwrap_or(DEFAULT_MODE));
    let Some(items) = items.filter(|items| !items.is_empty()) else {
        let files =
            content.iter().map(|(key, data)| (PathBuf::from(key), File { data: data.clone(), mode: default, owner: None }));
        return Ok(files.collect());
    };
    let mut payload = Payload::new();
    for item in items {
        match content.get(&item.key) {
            Some(data) => {
                let mode = item.mode.map_or(default, bits);
                payload.insert(file_path(&item.path), File { data: data.clone(), mode, owner: None });
            }
            None if object.optional => {}
            None if object.kind == ContentKind::ConfigMap => {
                return Err(PayloadError::ConfigMapKeyNotFound { key: item.key.clone() });
            }
            None => return Err(PayloadError::SecretKeyNotFound { key: item.key.clone() }),
        }
    }
    Ok(payload)
}

fn downward_files(
    items: &[DownwardAPIVolumeFile],
    mode: Option<i32>,
    downward: DownwardApi<'_>,
) -> Result<Payload, PayloadError> {
    let mut payload = Payload::new();
    for item in items {
        let text = match (&item.field_ref, &item.resource_field_ref) {
            (Some(field), _) => downward.field(&field.field_path)?,
            (None, Some(resource)) => downward.resource(resource, None)?,
            (None, None) => return Err(PayloadError::ItemWithoutSource { path: item.path.clone() }),
        };
        let mode = bits(item.mode.or(mode).unwrap_or(DEFAULT_MODE));
        payload.insert(file_path(&item.path), File { data: text.into_bytes(), mode, owner: None });
    }
    Ok(payload)
}

fn projected(
    source: &ProjectedVolumeSource,
    downward: DownwardApi<'_>,
    referenced: &ReferencedData,
) -> Result<Payload, PayloadError> {
    let mut payload = Payload::new();
    let mut failures = Vec::new();
    for projection in source.sources.iter().flatten() {
        match projection_files(projection, source.default_mode, downward, referenced) {
            Ok(files) => payload.extend(files),
            Err(error) => failures.push(error),
        }
    }
    match failures.len() {
        0 => Ok(payload),
        1 => Err(failures.remove(0)),
        _ => Err(PayloadError::Several(failures)),
    }
}

fn projection_files(
    projection: &VolumeProjection,
    mode: Option<i32>,
    downward: DownwardApi<'_>,
    referenced: &ReferencedData,
) -> Result<Payload, PayloadError> {
    if let Some(source) = &projection.config_map {
        let object =
            ReferencedObject { kind: ContentKind::ConfigMap, name: &source.name, optional: source.optional == Some(true) };
        return select(object, referenced.config_maps.get(&source.name), source.items.as_deref(), mode);
    }
    if let Some(source) = &projection.secret {
        let object = ReferencedObject { kind: ContentKind::Secret, name: &source.name, optional: source.optional == Some(true) };
        return select(object, referenced.secrets.get(&source.name), source.items.as_deref(), mode);
    }
    if let Some(source) = &projection.downward_api {
        return downward_files(source.items.as_deref().unwrap_or_default(), mode, downward);
    }
    let mut credentials = Vec::new();
    if let Some(source) = &projection.service_account_token {
        let token = referenced.tokens.get(&TokenKey::of(source)).ok_or(PayloadError::TokenNotRequested)?.clone()?;
        credentials.push((&source.path, token.text));
    }
    if let Some(source) = &projection.cluster_trust_bundle {
        let bundle = referenced.trust_bundles.get(&ProjectionKey::of(source)).ok_or(PayloadError::TrustBundleNotFetched)?;
        credentials.push((&source.path, bundle.clone()?));
    }
    if let Some(source) = &projection.pod_certificate {
        let certificate = referenced.certificates.get(&ProjectionKey::of(source)).ok_or(PayloadError::CertificateNotRequested)?;
        let Credential { key, chain, .. } = certificate.credential()?;
        credentials.extend(source.credential_bundle_path.iter().map(|path| (path, format!("{key}{chain}"))));
        credentials.extend(source.key_path.iter().map(|path| (path, key.clone())));
        credentials.extend(source.certificate_chain_path.iter().map(|path| (path, chain.clone())));
    }
    // Other users must not read these files, if it is known who needs them.
    let owner = common_user(downward.pod);
    let has_group = spec(downward.pod).security_context.as_ref().is_some_and(|context| context.fs_group.is_some());
    let mode = if owner.is_some() || has_group { 0o600 } else { bits(mode.unwrap_or(DEFAULT_MODE)) };
    Ok(credentials.into_iter().map(|(path, text)| (file_path(path), File { data: text.into_bytes(), mode, owner })).collect())
}

/// The `runAsUser` of all containers, if they have the same one.
fn common_user(pod: &Pod) -> Option<u32> {
    let pod_user = spec(pod).security_context.as_ref().and_then(|context| context.run_as_user);
    let all_declared = all_containers(pod).into_iter();
    let mut users = all_declared
        .map(|declared| declared.container.security_context.as_ref().and_then(|context| context.run_as_user).or(pod_user));
    let first = users.next()??;
    if users.all(|user| user == Some(first)) { u32::try_from(first).ok() } else { None }
}

fn file_path(text: &str) -> PathBuf {
    Path::new(text).components().filter(|part| *part != Component::CurDir).collect()
}

fn bits(mode: i32) -> u32 {
    u32::try_from(mode).unwrap_or(0) & 0o777
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{capacity::allocatable::Capacity, references::tokens::Token};

    fn files(volume: Value) -> Result<Vec<(String, String, u32)>, PayloadError> {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "namespace": "ns", "labels": { "a": "b" } },
            "spec": { "containers": [{ "name": "c", "resources": { "limits": { "memory": "2Mi" } } }] },
        }))
        .unwrap();
        let mut referenced = ReferencedData::default();
        let content: Content = [("a.conf".to_owned(), b"1".to_vec()), ("b.conf".to_owned(), b"2".to_vec())].into();
        referenced.config_maps.insert("cm".to_owned(), Some(content.clone()));
        referenced.secrets.insert("s".to_owned(), Some(content));
        referenced.tokens.insert(
            TokenKey { audience: None, seconds: 3600 },
            Ok(Token { text: "jwt".to_owned(), renew_at: jiff::Timestamp::MAX }),
        );
        let capacity = Capacity { cpu_millis: 1000, memory_bytes: 1, ephemeral_storage_bytes: 1 };
        let downward = DownwardApi { pod: &pod, capacity, host_ips: &[[192, 0, 2, 1].into()], pod_ips: &[] };
        let mut volume = volume;
        volume["name"] = json!("v");
        let volume: Volume = serde_json::from_value(volume).unwrap();
        let payload = volume_files(&volume, downward, &referenced).unwrap()?;
        let text = |file: &File| String::from_utf8(file.data.clone()).unwrap();
        Ok(payload.iter().map(|(path, file)| (path.display().to_string(), text(file), file.mode)).collect())
    }

    fn list(files: &[(&str, &str, u32)]) -> Vec<(String, String, u32)> {
        files.iter().map(|(path, data, mode)| ((*path).to_owned(), (*data).to_owned(), *mode)).collect()
    }

    #[test]
    fn volumes_have_all_keys_or_the_selected_ones() {
        let whole = json!({ "configMap": { "name": "cm" } });
        assert_eq!(files(whole).unwrap(), list(&[("a.conf", "1", 0o644), ("b.conf", "2", 0o644)]));
        let items = json!([{ "key": "a.conf", "path": "./etc/a", "mode": 0o400 }, { "key": "b.conf", "path": "b" }]);
        let chosen = json!({ "secret": { "secretName": "s", "defaultMode": 0o440, "items": items } });
        assert_eq!(files(chosen).unwrap(), list(&[("b", "2", 0o440), ("etc/a", "1", 0o400)]));
    }

    #[test]
    fn missing_objects_and_keys_fail_unless_optional() {
        for (volume, message) in [
            (json!({ "configMap": { "name": "no" } }), "configmap \"no\" not found"),
            (
                json!({ "projected": { "sources": [{ "secret": { "name": "no" } }, { "clusterTrustBundle": { "path": "a" } }] } }),
                "[secret \"no\" not found, the ClusterTrustBundle was not fetched]",
            ),
            (json!({ "secret": { "secretName": "no" } }), "secret \"no\" not found"),
            (
                json!({ "configMap": { "name": "cm", "items": [{ "key": "z", "path": "z" }] } }),
                "configmap references non-existent config key: z",
            ),
            (
                json!({ "secret": { "secretName": "s", "items": [{ "key": "z", "path": "z" }] } }),
                "references non-existent secret key: z",
            ),
        ] {
            assert_eq!(files(volume).unwrap_err().to_string(), message);
        }
        assert_eq!(files(json!({ "configMap": { "name": "no", "optional": true } })).unwrap(), list(&[]));
        let some = json!({ "configMap": { "name": "cm", "optional": true, "items": [{ "key": "z", "path": "z" }] } });
        assert_eq!(files(some).unwrap(), list(&[]));
    }

    #[test]
    fn projected_volumes_combine_their_sources() {
        let sources = json!([
            { "configMap": { "name": "cm", "items": [{ "key": "a.conf", "path": "a" }] } },
            { "downwardAPI": { "items": [
                { "path": "labels", "fieldRef": { "fieldPath": "metadata.labels" } },
                { "path": "memory",
                    "resourceFieldRef": { "containerName": "c", "resource": "limits.memory", "divisor": "1Mi" } }] } },
            { "serviceAccountToken": { "path": "token" } },
        ]);
        assert_eq!(
            files(json!({ "projected": { "sources": sources, "defaultMode": 0o400 } })).unwrap(),
            list(&[("a", "1", 0o400), ("labels", "a=\"b\"", 0o400), ("memory", "2", 0o400), ("token", "jwt", 0o400)])
        );
    }
}

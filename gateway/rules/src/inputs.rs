//! The objects that the table depends on.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, OnceLock},
};

use jiff::Timestamp;
use k8s_openapi::{
    ByteString,
    api::{
        core::v1::{ConfigMap, Secret, Service},
        networking::v1::{Ingress, IngressClass},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::Resource;
use serde::Deserialize;
use trireme_controlloop::{ObjectKey, summary_of};
use trireme_x509::Roots;

use crate::{
    claims::Claims,
    error::{CertificateError, ReferenceError},
    keys,
    kinds::Object,
    table::Certificate,
};

/// The keys of Secrets and ConfigMaps that routes read.
const KEPT_KEYS: [&str; 5] = ["tls.crt", "tls.key", "ca.crt", "ca.crl", "auth"];
/// A hash of `htpasswd` is shorter. With `auth-secret-type: auth-map`, any key can have one.
const SHORT_VALUE_BYTES: usize = 128;
/// A chain of four certificates with the largest RSA keys has a fifth of this.
const CERTIFICATE_LIMIT_BYTES: usize = 64 * 1024;
/// The leader keeps the smaller ConfigMaps in memory. Settings and headers need a few hundred bytes.
const SETTINGS_LIMIT_BYTES: usize = 16 * 1024;

#[derive(Default)]
pub struct Inputs {
    pub now: Timestamp,
    pub ingress_classes: Vec<Arc<IngressClass>>,
    pub ingresses: Vec<Arc<Ingress>>,
    /// All kinds of the Gateway API.
    pub gateway_objects: Vec<Arc<dyn Object>>,
    /// The version of its CRDs, such as `v1.6.1`.
    pub bundle_version: String,
    pub services: Lookup<Service>,
    pub secrets: Lookup<SecretSummary>,
    pub config_maps: Lookup<ConfigMapSummary>,
    pub namespaces: BTreeMap<String, BTreeMap<String, String>>,
    pub claims: Claims,
    /// Where clients reach the nodes that run the gateway.
    pub node_addresses: Vec<IpAddr>,
    /// Whether anything gives addresses to Services of type LoadBalancer.
    pub has_load_balancers: bool,
}

impl Inputs {
    /// Whether any of the routes and classes can name a ConfigMap.
    pub fn needs_config_maps(&self) -> bool {
        self.ingress_classes.iter().any(|class| class.spec.as_ref().is_some_and(|spec| spec.parameters.is_some()))
            || self
                .ingresses
                .iter()
                .any(|ingress| ingress.metadata.annotations.iter().flat_map(BTreeMap::keys).any(|key| names_config_map(key)))
            || self.gateway_objects.iter().any(|object| can_name_config_map(&**object))
    }
}

fn names_config_map(annotation: &str) -> bool {
    annotation.ends_with("/custom-headers") || annotation.ends_with("/auth-proxy-set-headers")
}

fn can_name_config_map(object: &dyn Object) -> bool {
    object.kind() == "BackendTLSPolicy" || ["tls", "parametersRef"].iter().any(|field| !object.spec()[field].is_null())
}

/// The objects of a kind. It notes which of them were asked for: only their changes matter.
pub struct Lookup<K> {
    objects: BTreeMap<ObjectKey, Arc<K>>,
    asked: RefCell<BTreeSet<ObjectKey>>,
}

impl<K> Default for Lookup<K> {
    fn default() -> Self {
        Lookup { objects: BTreeMap::new(), asked: RefCell::default() }
    }
}

impl<K: Resource> From<Vec<Arc<K>>> for Lookup<K> {
    fn from(objects: Vec<Arc<K>>) -> Self {
        Lookup { objects: objects.into_iter().map(|object| (ObjectKey::of(&*object), object)).collect(), ..Self::default() }
    }
}

impl<K> Lookup<K> {
    pub fn get(&self, key: &ObjectKey) -> Option<&K> {
        self.asked.borrow_mut().insert(key.clone());
        self.objects.get(key).map(Arc::as_ref)
    }

    pub fn into_asked(self) -> BTreeSet<ObjectKey> {
        self.asked.into_inner()
    }
}

/// Without the rest of the metadata, in which `kubectl apply` keeps a copy of the data.
fn identity(metadata: ObjectMeta) -> ObjectMeta {
    let ObjectMeta { namespace, name, uid, resource_version, .. } = metadata;
    ObjectMeta { namespace, name, uid, resource_version, ..ObjectMeta::default() }
}

/// What routes can use of a Secret. The leader keeps this of each one, and Helm's Secrets have megabytes.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "Secret")]
pub struct SecretSummary {
    metadata: ObjectMeta,
    texts: BTreeMap<String, String>,
    certificate: OnceLock<Result<NamedCertificate, CertificateError>>,
}

summary_of!(SecretSummary, Secret);

/// A certificate, and the host names that it is valid for.
#[derive(Clone, Debug)]
pub struct NamedCertificate {
    pub certificate: Certificate,
    pub names: Arc<[String]>,
}

impl std::fmt::Debug for SecretSummary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Secret {}", ObjectKey::of(self))
    }
}

impl From<Secret> for SecretSummary {
    fn from(secret: Secret) -> Self {
        let mut texts = BTreeMap::new();
        for (key, ByteString(bytes)) in secret.data.into_iter().flatten() {
            if (KEPT_KEYS.contains(&key.as_str()) || bytes.len() <= SHORT_VALUE_BYTES)
                && let Some(text) = trireme_text::decode(&bytes)
            {
                texts.insert(key, text.into_owned());
            }
        }
        SecretSummary { metadata: identity(secret.metadata), texts, certificate: OnceLock::new() }
    }
}

impl SecretSummary {
    pub fn texts(&self) -> &BTreeMap<String, String> {
        &self.texts
    }

    fn required_text(&self, key: &'static str) -> Result<&str, CertificateError> {
        self.texts.get(key).map(String::as_str).ok_or(CertificateError::MissingEntry(key))
    }

    fn read_certificate(&self) -> Result<NamedCertificate, CertificateError> {
        let certificate =
            Certificate { chain: self.required_text("tls.crt")?.into(), key: self.required_text("tls.key")?.into() };
        if certificate.chain.len() + certificate.key.len() > CERTIFICATE_LIMIT_BYTES {
            return Err(CertificateError::TooLarge { limit_bytes: CERTIFICATE_LIMIT_BYTES });
        }
        let names = keys::names(&keys::load(&certificate)?.cert[0]).into();
        Ok(NamedCertificate { certificate, names })
    }
}

impl Lookup<SecretSummary> {
    pub(crate) fn existing(&self, key: &ObjectKey) -> Result<&SecretSummary, ReferenceError> {
        self.get(key).ok_or_else(|| ReferenceError::NotFound { kind: "Secret", key: key.clone() })
    }

    pub(crate) fn certificate(&self, key: &ObjectKey) -> Result<NamedCertificate, ReferenceError> {
        let secret = self.existing(key)?;
        let read = secret.certificate.get_or_init(|| secret.read_certificate());
        read.clone().map_err(|cause| ReferenceError::UnusableCertificate { secret: key.clone(), cause })
    }
}

/// Whether the PEM has a certificate that can be a CA's.
pub(crate) fn has_ca(text: &str) -> bool {
    !Roots::from_pem(text).is_empty()
}

/// What routes can use of a ConfigMap.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "ConfigMap")]
pub struct ConfigMapSummary {
    metadata: ObjectMeta,
    pub ca_bundle: Option<String>,
    /// `None` if they are too large.
    entries: Option<BTreeMap<String, String>>,
}

summary_of!(ConfigMapSummary, ConfigMap);

impl From<ConfigMap> for ConfigMapSummary {
    fn from(map: ConfigMap) -> Self {
        let mut entries = map.data.unwrap_or_default();
        let text = entries.remove("ca.crt");
        let ca_bundle = text.and_then(|text| trireme_text::decode(text.as_bytes()).map(|clean| clean.into_owned()));
        let bytes: usize = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        ConfigMapSummary {
            metadata: identity(map.metadata),
            ca_bundle,
            entries: (bytes <= SETTINGS_LIMIT_BYTES).then_some(entries),
        }
    }
}

impl Lookup<ConfigMapSummary> {
    pub(crate) fn entries(&self, key: &ObjectKey) -> Result<&BTreeMap<String, String>, ReferenceError> {
        let map = self.get(key).ok_or_else(|| ReferenceError::NotFound { kind: "ConfigMap", key: key.clone() })?;
        map.entries
            .as_ref()
            .ok_or_else(|| ReferenceError::ConfigMapTooLarge { key: key.clone(), limit_bytes: SETTINGS_LIMIT_BYTES })
    }
}

/// Sorts the oldest object first. It wins a conflict about something that nobody holds yet.
pub(crate) fn age(metadata: &ObjectMeta) -> impl Ord + use<> {
    (metadata.creation_timestamp.as_ref().map(|created| created.0), metadata.namespace.clone(), metadata.name.clone())
}

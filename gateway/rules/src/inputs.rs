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
use trireme_transport::certificates::{Credentials, certified};

use crate::{claims::Claims, kinds::Object, table::Certificate};

/// The keys of Secrets and ConfigMaps that routes read.
const KEPT_KEYS: [&str; 4] = ["tls.crt", "tls.key", "ca.crt", "auth"];
/// A hash of `htpasswd` is shorter. With `auth-secret-type: auth-map`, any key can have one.
const SHORT_VALUE_BYTES: usize = 128;
/// A chain of four certificates with the largest RSA keys has a fifth of this.
const CERTIFICATE_LIMIT_BYTES: usize = 64 * 1024;

#[derive(Default)]
pub struct Inputs {
    pub now: Timestamp,
    pub ingress_classes: Vec<Arc<IngressClass>>,
    pub ingresses: Vec<Arc<Ingress>>,
    /// All kinds of the Gateway API.
    pub gateway_objects: Vec<Arc<dyn Object>>,
    /// The version of its definitions, such as `v1.6.1`.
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

/// What routes can use of a Secret. The leader keeps this of each one, and those of Helm have megabytes.
#[derive(Clone, Default, Deserialize)]
#[serde(from = "Secret")]
pub struct SecretSummary {
    metadata: ObjectMeta,
    texts: BTreeMap<String, String>,
    certificate: OnceLock<Result<Certificate, String>>,
}

summary_of!(SecretSummary, Secret);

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

    fn read_certificate(&self) -> Result<Certificate, String> {
        let text = |key: &str| self.texts.get(key).cloned().ok_or_else(|| format!("it has no key {key}"));
        let credentials = Credentials { certificate: text("tls.crt")?, key: text("tls.key")? };
        if credentials.certificate.len() + credentials.key.len() > CERTIFICATE_LIMIT_BYTES {
            return Err(format!("its certificate and key have more than {CERTIFICATE_LIMIT_BYTES} bytes"));
        }
        match certified(&credentials) {
            Ok(Some(_)) => Ok(Certificate { chain: credentials.certificate.into(), key: credentials.key.into() }),
            Ok(None) => Err("its key does not belong to its certificate".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Lookup<SecretSummary> {
    /// # Errors
    /// A sentence for a status or an event.
    pub fn certificate(&self, key: &ObjectKey) -> Result<Certificate, String> {
        let secret = self.get(key).ok_or_else(|| format!("the Secret {key} does not exist"))?;
        let read = secret.certificate.get_or_init(|| secret.read_certificate());
        read.clone().map_err(|why| format!("the Secret {key} cannot be used: {why}"))
    }
}

/// The authorities in a ConfigMap.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "ConfigMap")]
pub struct ConfigMapSummary {
    metadata: ObjectMeta,
    pub authorities: Option<String>,
}

summary_of!(ConfigMapSummary, ConfigMap);

impl From<ConfigMap> for ConfigMapSummary {
    fn from(map: ConfigMap) -> Self {
        let text = map.data.and_then(|mut data| data.remove("ca.crt"));
        let authorities = text.and_then(|text| trireme_text::decode(text.as_bytes()).map(|clean| clean.into_owned()));
        ConfigMapSummary { metadata: identity(map.metadata), authorities }
    }
}

/// Sorts the oldest object first. It wins a conflict about something that nobody holds yet.
pub(crate) fn age(metadata: &ObjectMeta) -> impl Ord + use<> {
    (metadata.creation_timestamp.as_ref().map(|created| created.0), metadata.namespace.clone(), metadata.name.clone())
}

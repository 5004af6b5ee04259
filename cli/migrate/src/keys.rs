//! The keys that the new masters take over, so that kubeconfigs, kubelets, tokens and aggregated APIs go on working.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::Timestamp;
use ring::rand::{SystemRandom, generate};
use serde_json::{Value, json};
use trireme_apiserver::SigningKey;
use trireme_output::remark;
use trireme_schema::json::Json;
use trireme_transport::certificates::{Certificate, CertificateAuthority, Credentials, Lifetime, Subject};

use crate::control_plane::ControlPlane;

const KUBEADM_DIRECTORY: &str = "/etc/kubernetes/pki";
const K3S_DIRECTORY: &str = "/var/lib/rancher/k3s/server/tls";
/// The masters do not keep the keys of the other CAs, so they cannot renew these certificates. Each expires with its CA.
const CLIENT_LIFETIME: Lifetime = Lifetime::days(36_500);

pub struct ImportedKeys {
    /// The cluster's CA. Its certificate is followed by the certificates of other trusted CAs.
    pub ca: Credentials,
    /// The files that every master needs.
    pub files: Vec<KeyFile>,
    /// The JSON Web Keys whose service account tokens stay valid.
    pub token_keys: Vec<Value>,
}

pub struct KeyFile {
    /// The master's setting that names the file.
    pub setting: &'static str,
    pub name: &'static str,
    pub content: String,
}

impl ImportedKeys {
    /// Reads the directory of kubeadm or k3s, and fails unless its keys belong to the cluster whose API server has `serving`.
    pub fn read(directory: Option<&Path>, old: &ControlPlane, serving: &Certificate, now: Timestamp) -> Result<Self> {
        let default = if old.is_k3s { K3S_DIRECTORY } else { KUBEADM_DIRECTORY };
        let directory = KeyDirectory(directory.unwrap_or(Path::new(default)).to_owned());
        let is_k3s = directory.has("server-ca.crt");
        let mut keys =
            Self { ca: directory.ca(if is_k3s { "server-ca" } else { "ca" })?, files: Vec::new(), token_keys: Vec::new() };
        keys.check_ca(old, serving).with_context(|| format!("cannot use the CA in {}", directory.0.display()))?;
        if is_k3s {
            keys.add_client_ca(&directory.ca("client-ca")?, now)?;
        }
        let signing_key = ["sa.key", "service.current.key", "service.key"].into_iter().find(|name| directory.has(name));
        keys.add_signing_key(&directory, signing_key.unwrap_or("sa.key"), old)?;
        let proxy_ca = if is_k3s { "request-header-ca" } else { "front-proxy-ca" };
        if directory.has(&format!("{proxy_ca}.crt")) {
            keys.add_front_proxy(&directory.ca(proxy_ca)?, old, now)?;
        }
        if let Some(path) = old.encryption_config() {
            keys.add("encryption-provider-config", "encryption.yaml", new_encryption_config(Path::new(&path))?);
        }
        Ok(keys)
    }

    pub fn contents(&self) -> BTreeMap<String, String> {
        self.files.iter().map(|file| (file.name.to_owned(), file.content.clone())).collect()
    }

    fn add(&mut self, setting: &'static str, name: &'static str, content: String) {
        self.files.push(KeyFile { setting, name, content });
    }

    fn check_ca(&mut self, old: &ControlPlane, serving: &Certificate) -> Result<()> {
        let own = Certificate::parse_all(&self.ca.certificate)?;
        let is_of_cluster = own.iter().any(|ca| serving.is_signed_by(ca));
        ensure!(is_of_cluster, "it has not signed the API server's certificate; specify the cluster's keys with --pki-dir");
        // The masters publish their CA file to pods, which must go on trusting all that they trust now.
        for published in Certificate::parse_all(&old.root_ca)? {
            if own.iter().all(|ca| ca.key_digest != published.key_digest) {
                self.trust(&published.to_pem());
            }
        }
        Ok(())
    }

    fn trust(&mut self, certificates: &str) {
        self.ca.certificate = format!("{}\n{certificates}", self.ca.certificate.trim_end());
    }

    /// k3s has a second CA for clients, which is the only one that its kubelets accept.
    fn add_client_ca(&mut self, client_ca: &Credentials, now: Timestamp) -> Result<()> {
        self.trust(&client_ca.certificate);
        let issued = CertificateAuthority::new(client_ca)?.issue(&Subject::node_client(), CLIENT_LIFETIME, now)?;
        self.add("kubelet-client-certificate", "kubelet-client.crt", issued.certificate);
        self.add("kubelet-client-key", "kubelet-client.key", issued.key);
        Ok(())
    }

    /// The masters sign with the same key, so that their tokens also stay valid on the way back.
    fn add_signing_key(&mut self, directory: &KeyDirectory, name: &str, old: &ControlPlane) -> Result<()> {
        let path = directory.0.join(name);
        let pem = directory.read(name)?;
        let own = SigningKey::from_pem(&pem).map_err(|why| anyhow!("{}: {why}", path.display()))?.jwk();
        self.token_keys.clone_from(&old.token_keys);
        if self.token_keys.is_empty() {
            self.token_keys.push(own.clone());
        }
        ensure!(
            self.token_keys.iter().any(|key| key["kid"] == own["kid"]),
            "the cluster does not accept tokens that are signed with {}; specify its keys with --pki-dir",
            path.display()
        );
        self.add("service-account-signing-key-file", "service-account.key", pem);
        Ok(())
    }

    fn add_front_proxy(&mut self, ca: &Credentials, old: &ControlPlane, now: Timestamp) -> Result<()> {
        let common_name = old.proxy_names.first().map_or("front-proxy-client", String::as_str).to_owned();
        let issued =
            CertificateAuthority::new(ca)?.issue(&Subject { common_name, ..Subject::default() }, CLIENT_LIFETIME, now)?;
        self.add("requestheader-client-ca-file", "front-proxy-ca.crt", ca.certificate.clone());
        self.add("proxy-client-cert-file", "front-proxy-client.crt", issued.certificate);
        self.add("proxy-client-key-file", "front-proxy-client.key", issued.key);
        Ok(())
    }
}

struct KeyDirectory(PathBuf);

impl KeyDirectory {
    fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    fn read(&self, name: &str) -> Result<String> {
        let path = self.0.join(name);
        let remedy = "specify a directory with all keys of the old control plane with --pki-dir";
        trireme_text::read_file(&path).map_err(|error| anyhow!("cannot read {}: {error}; {remedy}", path.display()))
    }

    fn ca(&self, name: &str) -> Result<Credentials> {
        let ca = Credentials { certificate: self.read(&format!("{name}.crt"))?, key: self.read(&format!("{name}.key"))? };
        CertificateAuthority::new(&ca)
            .with_context(|| format!("cannot sign with {}", self.0.join(format!("{name}.key")).display()))?;
        Ok(ca)
    }
}

/// Encrypts the same resources as the old configuration, with a new key: Trireme has only one of Kubernetes' providers. If the
/// old file cannot be read, those are the Secrets.
fn new_encryption_config(old_file: &Path) -> Result<String> {
    let old_text = trireme_text::read_file(old_file).unwrap_or_default();
    let old: Value = trireme_text::yaml::from_str(&old_text).unwrap_or_default();
    let secret: [u8; 32] = generate(&SystemRandom::new()).map_err(|_| anyhow!("cannot generate a key"))?.expose();
    let encrypting = json!([{ "aesgcm": { "keys": [{ "name": "imported", "secret": BASE64_STANDARD.encode(secret) }] } }]);
    let mut entries = Vec::new();
    for entry in old["resources"].items() {
        let is_plain = entry["providers"][0].get("identity").is_some();
        let providers = if is_plain { json!([{ "identity": {} }]) } else { encrypting.clone() };
        entries.push(json!({ "resources": entry["resources"], "providers": providers }));
    }
    if entries.is_empty() {
        remark!(
            "Failed to read the encryption configuration {}, so the masters will encrypt only Secrets. If it names other resources, \
             add them to the masters' encryption.yaml.",
            old_file.display()
        );
        entries.push(json!({ "resources": ["secrets"], "providers": encrypting }));
    }
    let config = json!({ "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": entries });
    Ok(trireme_text::yaml::to_string(&config)?)
}

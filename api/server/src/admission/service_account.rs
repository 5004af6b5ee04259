//! Gives a pod its service account, with a token volume and the account's pull secrets (Kubernetes' ServiceAccount admission
//! plugin).

use std::collections::HashSet;

use async_trait::async_trait;
use serde_json::{Value, json};
use trireme_kinds::{
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;
use trireme_storage::model::Compare;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::{
    access::service_account::POD_TOKEN_SECONDS,
    objects::{Objects, keys, references},
};

const DEFAULT_ACCOUNT: &str = "default";
const VOLUME_PREFIX: &str = "kube-api-access-";
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const ENFORCE_MOUNTABLE: &str = "kubernetes.io/enforce-mountable-secrets";

pub struct ServiceAccount;

/// Why a pod is forbidden.
#[derive(Debug, thiserror::Error)]
enum AccountRefusal {
    #[error("error looking up service account {path}: serviceaccount \"{name}\" not found")]
    NoAccount { path: String, name: String },
    #[error("a mirror pod may not {action}")]
    MirrorPod { action: &'static str },
    /// `usage` describes where the pod names the Secret.
    #[error("{usage} is not allowed because service account {account} does not reference that {kind}")]
    NotMountable { usage: String, account: String, kind: &'static str },
}

#[async_trait]
impl Plugin for ServiceAccount {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), Status> {
        let admitted = match (draft.old, draft.part) {
            (None, _) if references::is_mirror(&draft.object) => check_mirror(&draft.object["spec"]),
            (None, _) => admit_new(write, draft),
            (Some(old), Part::EphemeralContainers) if !references::is_mirror(old) => admit_ephemeral(write, draft, old),
            _ => Ok(()),
        };
        admitted.map_err(|refusal| Status::forbidden(&write.target.resource, &write.target.name, &refusal.to_string()))
    }
}

fn admit_new(write: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), AccountRefusal> {
    draft.object.set_if_zero("spec.serviceAccountName", DEFAULT_ACCOUNT);
    let name = draft.object.at("spec.serviceAccountName").text().to_owned();
    let account = read_account(write, draft, &name)?;
    let spec = draft.object.place("spec");
    spec.set("serviceAccount", name);
    if [&*spec, &account].iter().find_map(|object| object["automountServiceAccountToken"].as_bool()).unwrap_or(true) {
        mount_token(write.objects, spec);
    }
    if spec["imagePullSecrets"].items().is_empty() {
        spec.copy_from(&account, "imagePullSecrets");
    }
    MountableSecrets::for_account(&account).map_or(Ok(()), |mountable| mountable.check_pod(spec))
}

/// The account comes from the stored pod, because this subresource ignores what the client says about it.
fn admit_ephemeral(write: &WriteRequest<'_>, draft: &mut Draft<'_>, old: &Value) -> Result<(), AccountRefusal> {
    let account = read_account(write, draft, old.at("spec.serviceAccountName").text())?;
    let containers = draft.object.at("spec.ephemeralContainers");
    MountableSecrets::for_account(&account)
        .map_or(Ok(()), |mountable| mountable.check_containers("ephemeral container", containers))
}

/// The write then succeeds only if the account is still as the cache has it.
fn read_account(
    WriteRequest { objects, target, .. }: &WriteRequest<'_>,
    draft: &mut Draft<'_>,
    name: &str,
) -> Result<Value, AccountRefusal> {
    let Some(accounts) = objects.resource(BuiltIn::ServiceAccounts) else { return Ok(Value::Null) };
    let path = keys::object_path(target.namespace.as_deref(), name);
    let account = objects.cached(BuiltIn::ServiceAccounts, &path);
    let revision = account.as_ref().map(|account| account.revision).unwrap_or_default();
    draft.extras.compares.push(Compare::mod_revision(keys::object_key(accounts, target.namespace.as_deref(), name), revision));
    match account {
        Some(account) => Ok(account.value()),
        // A controller creates the default account, and may not have done so yet.
        None if name == DEFAULT_ACCOUNT => Ok(Value::Null),
        None => Err(AccountRefusal::NoAccount { path, name: name.to_owned() }),
    }
}

/// A node creates mirror pods, so they must not lead to any credentials.
fn check_mirror(spec: &Value) -> Result<(), AccountRefusal> {
    let mut sources = spec["volumes"].items().iter().flat_map(|volume| volume.at("projected.sources").items());
    let forbidden = if !spec["serviceAccountName"].is_zero() {
        "reference service accounts"
    } else if references::names_secret(spec) {
        "reference secrets"
    } else if sources.any(|source| source.has("serviceAccountToken")) {
        "use ServiceAccountToken volume projections"
    } else {
        return Ok(());
    };
    Err(AccountRefusal::MirrorPod { action: forbidden })
}

fn mount_token(objects: &Objects, spec: &mut Value) {
    let existing = names(&spec["volumes"]).find(|name| name.starts_with(VOLUME_PREFIX)).map(str::to_owned);
    let name = existing.clone().unwrap_or_else(|| objects.generate_name(VOLUME_PREFIX));
    // Validation refuses such a name. A copy of it for each container could fill the memory.
    if name.len() > 63 {
        return;
    }
    let mut is_mounted = false;
    for list in ["initContainers", "containers"] {
        for container in spec.items_mut(list) {
            if !container["volumeMounts"].items().iter().any(|mount| mount["mountPath"] == MOUNT_PATH) {
                container.push("volumeMounts", json!({ "name": name, "readOnly": true, "mountPath": MOUNT_PATH }));
                is_mounted = true;
            }
        }
    }
    if is_mounted && existing.is_none() {
        spec.push("volumes", token_volume(&name));
    }
}

fn token_volume(name: &str) -> Value {
    json!({ "name": name, "projected": { "defaultMode": 0o644, "sources": [
        { "serviceAccountToken": { "path": "token", "expirationSeconds": POD_TOKEN_SECONDS } },
        { "configMap": { "name": "kube-root-ca.crt", "items": [{ "key": "ca.crt", "path": "ca.crt" }] } },
        { "downwardAPI": { "items": [{ "path": "namespace", "fieldRef": { "apiVersion": "v1", "fieldPath": "metadata.namespace" } }] } },
    ] } })
}

fn names(list: &Value) -> impl Iterator<Item = &str> {
    list.items().iter().map(|item| item["name"].text())
}

/// The only Secrets that the pods of an account may use.
struct MountableSecrets<'a> {
    account: &'a Value,
    names: HashSet<&'a str>,
}

impl<'a> MountableSecrets<'a> {
    /// `None` if the account allows all Secrets.
    fn for_account(account: &'a Value) -> Option<Self> {
        let setting = account.at("metadata.annotations")[ENFORCE_MOUNTABLE].text();
        matches!(setting, "1" | "t" | "T" | "true" | "True" | "TRUE")
            .then(|| Self { account, names: names(&account["secrets"]).collect() })
    }

    fn check_pod(&self, spec: &Value) -> Result<(), AccountRefusal> {
        for source in spec["volumes"].items().iter().filter_map(|volume| volume.get("secret")) {
            self.check(&source["secretName"], format_args!("volume with"))?;
        }
        self.check_containers("init container", &spec["initContainers"])?;
        self.check_containers("container", &spec["containers"])?;
        let allowed: HashSet<&str> = names(&self.account["imagePullSecrets"]).collect();
        match names(&spec["imagePullSecrets"]).enumerate().find(|(_, name)| !allowed.contains(name)) {
            Some((index, name)) => Err(self.refusal(format!("imagePullSecrets[{index}].name=\"{name}\""), "imagePullSecret")),
            None => Ok(()),
        }
    }

    fn check_containers(&self, role: &str, containers: &Value) -> Result<(), AccountRefusal> {
        for container in containers.items() {
            let name = container["name"].text();
            for variable in container["env"].items().iter().filter(|variable| variable.has("valueFrom.secretKeyRef")) {
                let secret = variable.at("valueFrom.secretKeyRef.name");
                let variable = variable["name"].text();
                self.check(secret, format_args!("{role} {name} with envVar {variable} referencing"))?;
            }
            for source in container["envFrom"].items().iter().filter_map(|source| source.get("secretRef")) {
                self.check(&source["name"], format_args!("{role} {name} with envFrom referencing"))?;
            }
        }
        Ok(())
    }

    fn check(&self, secret: &Value, usage: std::fmt::Arguments<'_>) -> Result<(), AccountRefusal> {
        match secret.text() {
            name if self.names.contains(name) => Ok(()),
            name => Err(self.refusal(format!("{usage} secret.secretName=\"{name}\""), "secret")),
        }
    }

    fn refusal(&self, usage: String, kind: &'static str) -> AccountRefusal {
        AccountRefusal::NotMountable { usage, account: self.account.at("metadata.name").text().to_owned(), kind }
    }
}

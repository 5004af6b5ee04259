//! The administrator's kubeconfig.

use std::path::Path;

use anyhow::{Context, Result};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use trireme_transport::certificates::Credentials;

use crate::spec::ClusterSpec;

/// The administrator's user name in a kubeconfig.
const USER: &str = "admin";

/// A context and the server that it uses.
pub struct Server {
    pub context: String,
    pub url: String,
}

/// The servers of a local cluster: first the balancer, then each master.
pub fn servers(spec: &ClusterSpec) -> Vec<Server> {
    let masters =
        spec.masters.iter().map(|master| Server { context: master.name.clone(), url: format!("https://{}", master.api) });
    std::iter::once(Server { context: "trireme".to_owned(), url: format!("https://{}", spec.balancer()) })
        .chain(masters)
        .collect()
}

/// Reads a kubeconfig. Empty if the file does not exist.
pub fn read(path: &Path) -> Result<String> {
    match trireme_text::read_file(path) {
        Ok(text) => Ok(text),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// A kubeconfig as YAML, with a context for each of `servers`. Everything else in `existing` stays. The current context is the
/// first of `servers` unless `existing` names another one.
pub fn merge(existing: &str, servers: &[Server], ca: &str, admin: &Credentials) -> Result<String> {
    merge_for_user(existing, servers, ca, USER, credentials(admin))
}

/// As [`merge`], with another name and other fields for the user.
pub fn merge_for_user(existing: &str, servers: &[Server], ca: &str, name: &str, user: Value) -> Result<String> {
    let mut document = parse(existing)?;
    let ca = STANDARD.encode(ca);
    for server in servers {
        let cluster = json!({ "server": server.url, "certificate-authority-data": ca });
        put(&mut document, "clusters", &server.context, "cluster", cluster);
        put(&mut document, "contexts", &server.context, "context", json!({ "cluster": server.context, "user": name }));
    }
    put(&mut document, "users", name, "user", user);
    let first = servers.first().map(|server| json!(server.context)).unwrap_or_default();
    document.entry("current-context").or_insert(first);
    Ok(trireme_text::yaml::to_string(&document)?)
}

/// Makes `context` the current one.
pub fn use_context(existing: &str, context: &str) -> Result<String> {
    let mut document = parse(existing)?;
    document.insert("current-context".to_owned(), json!(context));
    Ok(trireme_text::yaml::to_string(&document)?)
}

/// Removes the context of the server `removed`. `None` if nothing changes.
///
/// Other contexts that used that server now use the first of `servers`.
pub fn remove_server(existing: &str, removed: &str, servers: &[Server]) -> Result<Option<String>> {
    let before = parse(existing)?;
    let mut document = before.clone();
    let first = servers.first().map(|server| json!(server.context)).unwrap_or_default();
    for list in ["clusters", "contexts"] {
        if let Some(entries) = document.get_mut(list).and_then(Value::as_array_mut) {
            entries.retain(|entry| entry["name"] != removed);
        }
    }
    for context in document.get_mut("contexts").and_then(Value::as_array_mut).into_iter().flatten() {
        if context["context"]["cluster"] == removed {
            context["context"]["cluster"] = first.clone();
        }
    }
    if document.get("current-context").is_some_and(|current| current == removed) {
        document.insert("current-context".to_owned(), first);
    }
    Ok(if document == before { None } else { Some(trireme_text::yaml::to_string(&document)?) })
}

/// Which users of a kubeconfig are the administrator.
#[derive(Clone, Copy, Debug)]
pub enum AdminUser<'a> {
    /// The user with the name that [`merge`] gives.
    Named,
    /// Every user with this certificate, PEM.
    WithCertificate(&'a str),
}

/// Replaces the administrator's certificate. `None` if nothing changes.
pub fn renew(existing: &str, user: AdminUser<'_>, admin: &Credentials) -> Result<Option<String>> {
    let mut document = parse(existing)?;
    let wanted = credentials(admin);
    let mut changed = false;
    for entry in document.get_mut("users").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_admin = match user {
            AdminUser::Named => entry["name"] == USER,
            AdminUser::WithCertificate(certificate) => entry["user"]["client-certificate-data"] == STANDARD.encode(certificate),
        };
        if is_admin && entry["user"] != wanted {
            entry["user"] = wanted.clone();
            changed = true;
        }
    }
    Ok(if changed { Some(trireme_text::yaml::to_string(&document)?) } else { None })
}

/// The fields of a user with this certificate.
pub fn credentials(admin: &Credentials) -> Value {
    json!({
        "client-certificate-data": STANDARD.encode(&admin.certificate),
        "client-key-data": STANDARD.encode(&admin.key),
    })
}

fn parse(text: &str) -> Result<Map<String, Value>> {
    if text.trim().is_empty() {
        let empty = json!({ "apiVersion": "v1", "kind": "Config" });
        return Ok(empty.as_object().cloned().unwrap_or_default());
    }
    trireme_text::yaml::from_str(text).context("it is not a YAML mapping")
}

/// Sets `field` of the entry `name` in a list. Adds the entry if it is missing.
fn put(document: &mut Map<String, Value>, list: &str, name: &str, field: &str, value: Value) {
    let entries = document.entry(list).or_insert_with(|| json!([]));
    if !entries.is_array() {
        *entries = json!([]);
    }
    let Some(entries) = entries.as_array_mut() else { return };
    match entries.iter_mut().find(|entry| entry["name"] == name) {
        Some(entry) => entry[field] = value,
        None => entries.push(json!({ "name": name, field: value })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(text: &str) -> Credentials {
        Credentials { certificate: format!("certificate {text}"), key: format!("key {text}") }
    }

    fn server() -> Server {
        Server { context: "trireme".to_owned(), url: "https://127.0.0.1:6443".to_owned() }
    }

    fn document(text: &str) -> Value {
        trireme_text::yaml::from_str(text).unwrap()
    }

    #[test]
    fn entries_that_users_have_added_stay() {
        let made = merge("", &[server()], "authority", &identity("1")).unwrap();
        let mut own = document(&made);
        own["contexts"].as_array_mut().unwrap().push(json!({ "name": "mine", "context": { "cluster": "far", "user": "me" } }));
        own["users"].as_array_mut().unwrap().push(json!({ "name": "me", "user": { "token": "t" } }));
        own["current-context"] = json!("mine");
        let text = trireme_text::yaml::to_string(&own).unwrap();

        let merged = merge(&text, &[server()], "authority", &identity("2")).unwrap();
        let renewed = renew(&text, AdminUser::WithCertificate("certificate 1"), &identity("2")).unwrap().unwrap();
        assert_eq!(renewed, renew(&text, AdminUser::Named, &identity("2")).unwrap().unwrap());
        own["users"][0]["user"] = credentials(&identity("2"));
        assert_eq!(document(&merged), own);
        assert_eq!(document(&renewed), own);
    }

    #[test]
    fn only_the_removed_server_disappears() {
        let leaving = Server { context: "master-2".to_owned(), url: "https://127.0.0.1:6445".to_owned() };
        let text = merge("", &[server(), leaving], "authority", &identity("1")).unwrap();
        let mut own = document(&text);
        let mine =
            |cluster: &str| json!({ "name": "mine", "context": { "cluster": cluster, "user": "admin", "namespace": "n" } });
        own["contexts"].as_array_mut().unwrap().push(mine("master-2"));
        own["current-context"] = json!("master-2");
        let with_own = trireme_text::yaml::to_string(&own).unwrap();

        let mut left = document(&merge("", &[server()], "authority", &identity("1")).unwrap());
        assert_eq!(document(&remove_server(&text, "master-2", &[server()]).unwrap().unwrap()), left);
        left["contexts"].as_array_mut().unwrap().push(mine("trireme"));
        assert_eq!(document(&remove_server(&with_own, "master-2", &[server()]).unwrap().unwrap()), left);
        assert_eq!(remove_server(&with_own, "master-3", &[server()]).unwrap(), None);
    }

    #[test]
    fn the_kubeconfig_of_another_user_stays_unchanged() {
        let text = merge("", &[server()], "authority", &identity("1")).unwrap();
        assert_eq!(renew(&text, AdminUser::WithCertificate("certificate 0"), &identity("2")).unwrap(), None);
        assert_eq!(renew(&text, AdminUser::Named, &identity("1")).unwrap(), None, "the certificate is the same");
        let error = merge("- a list", &[server()], "authority", &identity("1")).unwrap_err();
        assert_eq!(error.to_string(), "it is not a YAML mapping");
    }
}

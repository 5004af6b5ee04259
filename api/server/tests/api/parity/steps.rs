//! Turns steps into requests.

use std::time::Duration;

use serde_json::{Value, json};
use trireme_schema::{json::Json, patch::merge_patch, types};

use super::{compare::comparable, peer::Peer};

const JSON: &str = "application/json";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
/// The step, its method, and the type of its body.
const VERBS: &[(&str, &str, &str)] = &[
    ("create", "POST", JSON),
    ("try", "POST", JSON),
    ("post", "POST", JSON),
    ("put", "PUT", JSON),
    ("patch", "PATCH", "application/merge-patch+json"),
    ("strategic", "PATCH", "application/strategic-merge-patch+json"),
    ("json", "PATCH", "application/json-patch+json"),
    ("apply", "PATCH", "application/apply-patch+yaml"),
    ("get", "GET", JSON),
    ("table", "GET", JSON),
    ("list", "GET", JSON),
    ("delete", "DELETE", JSON),
    ("delete-all", "DELETE", JSON),
];

pub struct Session {
    peer: Peer,
    /// The last `create` or `use` step, and its object.
    chosen: Value,
    object: Value,
}

impl Session {
    /// The responses to the steps, in the form in which they are compared.
    pub async fn run(peer: Peer, steps: &[Value]) -> Vec<Value> {
        let mut session = Self::start(peer).await;
        let mut responses = Vec::new();
        for step in steps {
            let (code, mut body) = session.step(step).await;
            body.remove_at("all-warnings");
            responses.push(comparable(code, body));
        }
        responses
    }

    pub async fn start(peer: Peer) -> Self {
        let (code, _) = peer.json("POST", "/api/v1/namespaces", &json!({ "metadata": { "name": "parity" } })).await;
        assert_eq!(code, 201, "the server must not have run any steps before");
        // With a token volume, most steps that replace the containers of a pod would fail for the missing mount.
        let account = json!({ "metadata": { "name": "default" }, "automountServiceAccountToken": false });
        peer.json("POST", "/api/v1/namespaces/parity/serviceaccounts", &account).await;
        Self { peer, chosen: Value::Null, object: Value::Null }
    }

    pub async fn step(&mut self, step: &Value) -> (u16, Value) {
        let (code, body) = self.send(step).await;
        if code == 201 && step.at("create.kind") == "CustomResourceDefinition" {
            self.wait_until_established(step).await;
        }
        (code, body)
    }

    async fn send(&mut self, step: &Value) -> (u16, Value) {
        let other = step.get("as").map(|who| self.peer.impersonating(who));
        let sender = other.as_ref().unwrap_or(&self.peer);
        if (other.is_some() || step.has("try")) && std::env::var_os("TRIREME_RECORD").is_some() {
            // kube-apiserver follows changes of roles and namespaces with a delay.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        if let Some((method, path)) = step["request"].text().split_once(' ') {
            let types = (step["type"].as_str().unwrap_or(JSON), step["accept"].as_str().unwrap_or(JSON));
            return sender.send(method, path, types, &step["body"]).await;
        }
        if let Some(object) = step.get("create").or(step.get("use")) {
            (self.chosen, self.object) = (step.clone(), object.clone());
        }
        let Some(&(verb, method, body_type)) = VERBS.iter().find(|(verb, ..)| step.get(verb).is_some()) else {
            assert!(step.has("use"), "unknown step: {step}");
            return (0, Value::Null);
        };
        let path = if matches!(verb, "create" | "try" | "list" | "delete-all") { self.collection(step) } else { self.path(step) };
        let changed = |object: &Value| merge_patch(object, &step[verb]).expect("a merge patch");
        let (object, name) = (&self.object, self.object.at("metadata.name").text());
        let (body, query) = match verb {
            "try" => {
                (changed(&merge_patch(object, &json!({ "metadata": { "name": format!("try-{name}") } })).unwrap()), "dryRun=All")
            }
            "put" => {
                let mut stored = self.peer.json("GET", path.trim_end_matches("/finalize"), &Value::Null).await.1;
                stored.remove_at("all-warnings");
                (changed(&stored), "")
            }
            "apply" => {
                let mut body = step[verb].clone();
                body.set_default("apiVersion", self.api_version(step));
                body.set_default("kind", object["kind"].text());
                body.set_default("metadata.name", name);
                (body, "fieldManager=applier")
            }
            "table" => (Value::Null, "includeObject=None"),
            "get" | "list" => (Value::Null, ""),
            _ => (step[verb].clone(), ""),
        };
        let path = format!("{path}?{}&{query}", step["query"].text());
        sender.send(method, &path, (body_type, if verb == "table" { TABLE } else { JSON }), &body).await
    }

    fn api_version<'a>(&'a self, step: &'a Value) -> &'a str {
        step["version"].as_str().unwrap_or(self.object["apiVersion"].text())
    }

    fn collection(&self, step: &Value) -> String {
        let (api_version, kind) = (self.api_version(step), self.object["kind"].text());
        let facts = types::resource_facts(api_version, kind).unwrap_or_default();
        let plural = facts.get("resource").or(self.chosen["plural"].as_str()).map_or(kind.to_lowercase() + "s", str::to_owned);
        let namespace = if facts.has("scope=Cluster") || self.chosen["cluster"].flag() { "" } else { "/namespaces/parity" };
        format!("/{}/{api_version}{namespace}/{plural}", if api_version == "v1" { "api" } else { "apis" })
    }

    fn path(&self, step: &Value) -> String {
        let path = format!("{}/{}/{}", self.collection(step), self.object.at("metadata.name").text(), step["part"].text());
        path.trim_end_matches('/').to_owned()
    }

    /// Also returns when the names of the CRD are refused.
    async fn wait_until_established(&self, step: &Value) {
        let is_final = |condition: &Value| {
            matches!((condition["type"].text(), condition["status"].text()), ("Established", "True") | ("NamesAccepted", "False"))
        };
        for _ in 0..1000 {
            let (code, crd) = self.peer.json("GET", &self.path(step), &Value::Null).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
            if code == 404 || crd.at("status.conditions").items().iter().any(is_final) {
                return;
            }
        }
        panic!("the CRD is not established: {step}");
    }
}

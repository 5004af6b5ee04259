//! Gives permissions to the users of tests.

use serde_json::{Value, json};

use super::TestServer;

pub const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// A rule from `VERBS GROUP RESOURCES [NAMES]`, with commas in lists. `core` is the group without a name.
pub fn rule(text: &str) -> Value {
    let lists =
        text.split(' ').map(|list| list.split(',').map(|entry| if entry == "core" { "" } else { entry }).collect::<Value>());
    ["verbs", "apiGroups", "resources", "resourceNames"].into_iter().zip(lists).collect()
}

impl TestServer {
    /// Creates a ClusterRole and a binding, both with the name of the user.
    pub async fn grant_rules(&self, user: &str, rules: &[&str]) {
        let (metadata, rules) = (json!({ "name": user }), Value::from_iter(rules.iter().map(|text| rule(text))));
        let (role, subjects) = (json!({ "kind": "ClusterRole", "name": user }), json!([{ "kind": "User", "name": user }]));
        self.create_rbac("clusterroles", json!({ "metadata": metadata, "rules": rules })).await;
        self.create_rbac("clusterrolebindings", json!({ "metadata": metadata, "roleRef": role, "subjects": subjects })).await;
    }

    pub async fn create_rbac(&self, collection: &str, object: Value) {
        let created = self.post(&format!("{RBAC}/{collection}"), &object).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }
}

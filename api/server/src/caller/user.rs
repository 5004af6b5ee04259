//! Who a caller is: the result of authentication, and the input of authorization.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;
use trireme_transport::identity::NODES;

/// The group of all callers with valid credentials.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of all other callers.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The user of requests without credentials.
pub const ANONYMOUS: &str = "system:anonymous";
/// The key in `extra` that tells the certificates and tokens of one user apart.
pub const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";
/// The key in `extra` with the node of the pod that a token is bound to.
const NODE_NAME_KEY: &str = "authentication.kubernetes.io/node-name";
/// The user name of a node agent is this prefix and the name of its node.
pub const NODE_USER_PREFIX: &str = "system:node:";
/// The user name of a service account is this prefix and `NAMESPACE:NAME`.
pub const ACCOUNT_USER_PREFIX: &str = "system:serviceaccount:";

/// The namespace and the name of a service account.
pub fn service_account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(ACCOUNT_USER_PREFIX)?.split_once(':')?;
    (names::is_dns1123_label(namespace).is_empty() && names::is_dns1123_subdomain(name).is_empty()).then_some((namespace, name))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserInfo {
    pub name: String,
    /// Empty if the credentials have none.
    pub uid: String,
    pub groups: Vec<String>,
    pub extra: BTreeMap<String, Vec<String>>,
}

impl UserInfo {
    pub fn service_account(namespace: &str, name: &str) -> Self {
        let groups = vec!["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
        Self { name: format!("{ACCOUNT_USER_PREFIX}{namespace}:{name}"), groups, ..Self::default() }.authenticated()
    }

    /// Adds the group `system:authenticated`, unless the user is anonymous.
    pub fn authenticated(mut self) -> Self {
        if self.name != ANONYMOUS && !self.is_in(AUTHENTICATED) && !self.is_in(UNAUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        self
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|name| name == group)
    }

    /// The node whose agent the user is; `None` for all other users.
    pub fn node_name(&self) -> Option<&str> {
        let name = self.name.strip_prefix(NODE_USER_PREFIX).filter(|name| !name.is_empty())?;
        self.is_in(NODES).then_some(name)
    }

    /// Whether the user is the service account of a pod on this node.
    pub fn is_account_on(&self, node: &str) -> bool {
        service_account(&self.name).is_some() && self.extra.get(NODE_NAME_KEY).is_some_and(|names| *names == [node])
    }

    /// A `UserInfo` of `authentication.k8s.io`, without the empty fields.
    pub fn to_json(&self) -> Value {
        let Self { name, uid, groups, extra } = self;
        let fields = [("username", json!(name)), ("uid", json!(uid)), ("groups", json!(groups)), ("extra", json!(extra))];
        fields.into_iter().filter(|(_, value)| !value.is_zero()).collect()
    }
}

//! The caller of a request.

use std::net::SocketAddr;

use trireme_storage::model::Term;
use trireme_transport::identity::{Identity, MASTERS};

use crate::audit_notes::AuditNotes;

/// The group of all callers with a valid client certificate.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of all other callers.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The user of requests without a client certificate.
pub const ANONYMOUS: &str = "system:anonymous";
/// The user of the leader's scheduler.
pub const SCHEDULER: &str = "system:kube-scheduler";
/// The user of the leader's controllers.
pub const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";

/// The group of all node agents.
const NODES: &str = "system:nodes";
/// The user name of a node agent is this prefix and the name of its node.
const NODE_USER_PREFIX: &str = "system:node:";

/// The address from which a request came, as an extension of the request.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// The identity of a caller, and the Raft term that it works for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestContext {
    pub user: String,
    pub groups: Vec<String>,
    /// The term in which the caller was started. The store refuses its writes in any other term.
    pub fence: Option<Term>,
    pub audit: AuditNotes,
}

impl RequestContext {
    /// A caller that may do everything, for the binary's own tasks.
    pub fn master(user: impl Into<String>) -> Self {
        Self {
            user: user.into(),
            groups: vec![MASTERS.to_owned(), AUTHENTICATED.to_owned()],
            fence: None,
            audit: AuditNotes::default(),
        }
    }

    /// A caller without a client certificate.
    pub fn anonymous() -> Self {
        Self { user: ANONYMOUS.to_owned(), groups: vec![UNAUTHENTICATED.to_owned()], fence: None, audit: AuditNotes::default() }
    }

    /// The caller with this client certificate. A certificate without a user name counts as anonymous.
    pub fn from_certificate(client: &Identity) -> Self {
        match client.user.as_str() {
            "" => Self::anonymous(),
            user => Self::authenticated(user, client.groups.iter().cloned()),
        }
    }

    /// A caller that is known to be `user` in `groups`.
    pub fn authenticated(user: impl Into<String>, groups: impl IntoIterator<Item = String>) -> Self {
        let mut groups: Vec<String> = groups.into_iter().collect();
        groups.push(AUTHENTICATED.to_owned());
        Self { user: user.into(), groups, fence: None, audit: AuditNotes::default() }
    }

    /// The same caller, whose writes are valid only in `term`.
    pub fn fenced(mut self, term: Term) -> Self {
        self.fence = Some(term);
        self
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.groups.iter().any(|name| name == group)
    }

    /// The node whose agent the caller is; `None` for all other callers.
    pub fn node_name(&self) -> Option<&str> {
        let name = self.user.strip_prefix(NODE_USER_PREFIX).filter(|name| !name.is_empty())?;
        self.is_in(NODES).then_some(name)
    }
}

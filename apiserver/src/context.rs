//! The caller of a request.

use std::{net::SocketAddr, sync::Arc};

use trireme_storage::model::Term;
use trireme_transport::identity::{Identity, MASTERS};

use crate::audit_notes::AuditNotes;

use crate::user::UserInfo;
pub use crate::user::{ANONYMOUS, UNAUTHENTICATED};

/// The user of the leader's scheduler.
pub const SCHEDULER: &str = "system:kube-scheduler";
/// The user of the leader's controllers.
pub const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";

/// The address from which a request came, as an extension of the request.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// The identity of a caller, and the Raft term that it works for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestContext {
    pub user: Arc<UserInfo>,
    /// The term in which the caller was started. The store refuses its writes in any other term.
    pub fence: Option<Term>,
    pub audit: AuditNotes,
}

impl RequestContext {
    pub fn of(user: impl Into<Arc<UserInfo>>) -> Self {
        Self { user: user.into(), fence: None, audit: AuditNotes::default() }
    }

    /// A caller that may do everything, for the binary's own tasks.
    pub fn master(user: impl Into<String>) -> Self {
        Self::authenticated(user, [MASTERS.to_owned()])
    }

    /// A caller without a client certificate.
    pub fn anonymous() -> Self {
        Self::of(UserInfo { name: ANONYMOUS.to_owned(), groups: vec![UNAUTHENTICATED.to_owned()], ..UserInfo::default() })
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
        Self::of(UserInfo { name: user.into(), groups: groups.into_iter().collect(), ..UserInfo::default() }.authenticated())
    }

    /// The same caller, whose writes are valid only in `term`.
    pub fn fenced(mut self, term: Term) -> Self {
        self.fence = Some(term);
        self
    }

    pub fn is_in(&self, group: &str) -> bool {
        self.user.is_in(group)
    }

    /// The node whose agent the caller is; `None` for all other callers.
    pub fn node_name(&self) -> Option<&str> {
        self.user.node_name()
    }
}

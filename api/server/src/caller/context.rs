//! The caller of a request.

use std::{net::SocketAddr, sync::Arc};

use jiff::Timestamp;
use trireme_storage::model::Term;
use trireme_transport::identity::{Identity, MASTERS};

pub use super::user::{ANONYMOUS, UNAUTHENTICATED};
use super::{audit_notes::AuditNotes, user::UserInfo};

/// The user of the leader's scheduler.
pub const SCHEDULER: &str = "system:kube-scheduler";
/// The user of what the leader's controllers share: their informers, and the writer of their events.
pub const CONTROLLER_MANAGER: &str = "system:kube-controller-manager";

/// The address from which a request came, as an extension of the request.
#[derive(Clone, Copy, Debug)]
pub struct ClientAddress(pub SocketAddr);

/// What a caller is. No credentials can make a client count as a control loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Client,
    /// The scheduler or a controller of this process.
    ControlLoop,
    /// A loop in `loops/` with an account. It writes without requests.
    InternalLoop,
}

/// An extension of the requests on a connection whose client certificate is malformed or revoked, or has expired since the
/// handshake.
#[derive(Clone, Copy, Debug)]
pub struct RefusedCertificate;

/// The end of the client's certificate, as an extension of requests to the console.
#[derive(Clone, Copy, Debug)]
pub struct CertificateEnd(pub Timestamp);

/// The user of the client's certificate, as an extension of requests to the paths that the binary adds.
#[derive(Clone, Debug)]
pub struct ConnectionUser(pub Arc<UserInfo>);

/// The identity of a caller, and the Raft term that it works for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestContext {
    pub user: Arc<UserInfo>,
    /// The term in which the caller was started. The store refuses its writes in any other term.
    pub fence: Option<Term>,
    pub origin: Origin,
    pub audit: AuditNotes,
}

impl RequestContext {
    pub fn of(user: impl Into<Arc<UserInfo>>) -> Self {
        Self { user: user.into(), fence: None, origin: Origin::Client, audit: AuditNotes::default() }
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

    /// A control loop of this process, with the permissions of `user`.
    pub fn control_loop(user: &str) -> Self {
        Self { origin: Origin::ControlLoop, ..Self::authenticated(user, []) }
    }

    /// The same with the permissions of a service account in `kube-system`. It needs no token, so the account need not exist.
    pub fn controller(account: &str) -> Self {
        Self { origin: Origin::ControlLoop, ..Self::of(UserInfo::service_account("kube-system", account)) }
    }

    /// The caller for a loop in `loops/`, with the same fence.
    pub(crate) fn for_loop(&self, account: &str) -> Self {
        Self { origin: Origin::InternalLoop, fence: self.fence, ..Self::controller(account) }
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

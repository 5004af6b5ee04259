//! Authorization by client certificate: which keys a client may access, and whether it may administer the cluster.
//!
//! The store is shared with Kubernetes. Only members of the group `system:masters` may access Kubernetes' objects, which are
//! under [`KUBERNETES_PREFIX`]. For everyone else the API server decides what they may read, Secrets above all. Operations that
//! affect all data need the same group: member changes, compaction, alarms. Any other client needs a certificate that names its
//! key prefixes.

use std::sync::Arc;

use bytes::Bytes;
use tonic::Request;
use trireme_storage::model::KeyRange;
use trireme_transport::identity::{ETCD_PREFIX_GROUP, Identity, MASTERS};

use crate::error::EtcdError;

/// The prefix of the keys under which the API server stores its objects, and the masters their own state.
const KUBERNETES_PREFIX: &[u8] = b"/registry/";

/// The permissions of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// Belongs to `system:masters`.
    Administrator,
    /// May use the keys with one of these prefixes, except Kubernetes' keys.
    Limited(Arc<[Bytes]>),
}

impl Caller {
    /// Returns `None` for clients that may not connect.
    pub fn from_identity(client: &Identity) -> Option<Self> {
        if client.is_in(MASTERS) {
            return Some(Self::Administrator);
        }
        let prefixes = client.groups.iter().filter_map(|group| group.strip_prefix(ETCD_PREFIX_GROUP));
        let prefixes: Arc<[Bytes]> = prefixes.map(|prefix| prefix.to_owned().into()).collect();
        (!prefixes.is_empty()).then_some(Self::Limited(prefixes))
    }

    /// The caller that the connection added to the request's extensions. A call within the process has none, and gets the empty
    /// prefix.
    pub fn from_request<T>(request: &Request<T>) -> Self {
        request.extensions().get::<Self>().cloned().unwrap_or_else(|| Self::Limited([Bytes::new()].into()))
    }

    /// Checks that the caller may read and change the keys of `range`.
    pub fn check_keys(&self, range: &KeyRange) -> Result<(), EtcdError> {
        let Self::Limited(prefixes) = self else { return Ok(()) };
        let is_allowed = prefixes.iter().any(|prefix| is_under(range, prefix)) && !includes_kubernetes_keys(range);
        if is_allowed { Ok(()) } else { Err(EtcdError::PermissionDenied) }
    }

    /// Checks that the caller may run operations that affect all clients.
    pub fn check_administrator(&self) -> Result<(), EtcdError> {
        if *self == Self::Administrator { Ok(()) } else { Err(EtcdError::PermissionDenied) }
    }
}

/// Whether all keys of the range, existing or not, start with `prefix`.
fn is_under(range: &KeyRange, prefix: &Bytes) -> bool {
    match range {
        KeyRange::One(key) => key.starts_with(prefix),
        KeyRange::Span { start, end } => {
            let KeyRange::Span { end: past, .. } = KeyRange::prefix(prefix.clone()) else { return false };
            start.starts_with(prefix) && (past.is_empty() || !end.is_empty() && *end <= past)
        }
    }
}

/// Whether keys under [`KUBERNETES_PREFIX`], existing or not, are in the range.
fn includes_kubernetes_keys(range: &KeyRange) -> bool {
    let KeyRange::Span { start: first, end: past } = KeyRange::prefix(KUBERNETES_PREFIX) else { return true };
    match range {
        KeyRange::One(key) => first <= *key && *key < past,
        KeyRange::Span { start, end } => *start < past && (end.is_empty() || first < *end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: &'static str, end: &'static str) -> KeyRange {
        KeyRange::Span { start: start.into(), end: end.into() }
    }

    fn limited(prefixes: &[&'static str]) -> Caller {
        Caller::Limited(prefixes.iter().copied().map(Bytes::from).collect())
    }

    #[test]
    fn a_range_must_be_within_one_prefix() {
        let caller = limited(&["/a/", "/c/", "/registry/core/"]);
        for range in [KeyRange::One("/a/".into()), KeyRange::prefix("/a/"), KeyRange::prefix("/c/x"), span("/a/m", "/a0")] {
            assert_eq!(caller.check_keys(&range), Ok(()), "{range:?}");
        }
        for range in [
            KeyRange::One("/a".into()),
            KeyRange::One("/a0".into()),
            KeyRange::One("/registry/core/pods/a/b".into()),
            KeyRange::prefix("/a"),
            span("/a/", "/a0\0"),
            span("/a/", "/c/x"),
            span("", "/a/x"),
        ] {
            assert_eq!(caller.check_keys(&range), Err(EtcdError::PermissionDenied), "{range:?}");
        }
        assert_eq!(limited(&["x/"]).check_keys(&span("x/", "")), Err(EtcdError::PermissionDenied));
    }

    #[test]
    fn the_empty_prefix_gives_no_access_to_kubernetes_keys() {
        let refused = [
            KeyRange::One("/registry/core/pods/a/b".into()),
            KeyRange::prefix("/registry/"),
            KeyRange::prefix("/registry/x"),
            KeyRange::prefix("/reg"),
            KeyRange::all(),
            span("/registry/z", "/registryz"),
            span("/a", ""),
        ];
        let allowed = [
            KeyRange::One("/registry".into()),
            KeyRange::One("registry/x".into()),
            KeyRange::One("/registry0".into()),
            KeyRange::prefix("my/"),
            span("/registry0", ""),
            span("/a", "/registry/"),
            span("a", ""),
        ];
        for range in &refused {
            assert_eq!(limited(&[""]).check_keys(range), Err(EtcdError::PermissionDenied), "{range:?}");
            assert_eq!(Caller::Administrator.check_keys(range), Ok(()));
        }
        for range in &allowed {
            assert_eq!(limited(&[""]).check_keys(range), Ok(()), "{range:?}");
        }
    }
}

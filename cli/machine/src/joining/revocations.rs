//! The certificates of removed machines, which the masters refuse.
//!
//! A node has had many certificates, and the masters do not know them all. So a revocation is a node's name and a time: it covers every
//! certificate with that name that was issued until then. A machine that joins with the same name later is not affected.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use jiff::{SignedDuration, Timestamp};
use tokio::time::sleep;
use tracing::warn;
use trireme_storage::store::{Store, StoreError};

use super::stored;

const PREFIX: &str = "/registry/revokednodes/";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn key(node: &str) -> String {
    format!("{PREFIX}{node}")
}

pub(super) async fn revoke(store: &dyn Store, node: &str, now: Timestamp) -> Result<(), StoreError> {
    stored::put(store, key(node), &now).await
}

/// Whether a machine with this name has ever been removed.
pub(super) async fn exists(store: &dyn Store, node: &str) -> Result<bool, StoreError> {
    Ok(stored::get::<Timestamp>(store, key(node)).await?.is_some())
}

/// Makes sure that the first certificate of a new machine is accepted. It may be issued in the second in which its name was revoked,
/// or by a master whose clock is behind.
pub(super) async fn spare(store: &dyn Store, node: &str, issued_at: Timestamp) -> Result<(), StoreError> {
    // A certificate's times are whole seconds.
    let before = issued_at - SignedDuration::from_secs(1);
    match stored::get::<Timestamp>(store, key(node)).await? {
        Some(revoked_at) if revoked_at > before => revoke(store, node, before).await,
        _ => Ok(()),
    }
}

/// Passes the revocations that this master knows to `enforce`, at once and then twice a second.
pub async fn follow(store: &dyn Store, enforce: impl Fn(BTreeMap<String, Timestamp>)) -> Infallible {
    loop {
        match stored::list(store, PREFIX).await {
            Ok(revoked) => enforce(revoked.into_iter().collect()),
            Err(error) => warn!(%error, "failed to read the revoked certificates of nodes; retrying"),
        }
        sleep(POLL_INTERVAL).await;
    }
}

//! The list of masters that serve the API. Each master keeps a key with its address alive by a lease, as Kubernetes' API servers
//! do (`pkg/controlplane/reconcilers/lease.go`). The leader turns the list into the endpoints of the `kubernetes` Service.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::warn;
use trireme_storage::{
    model::{KeyRange, LeaseId, Operation, PutLease, PutValue, RangeRequest, Transaction},
    store::{Leases, Store, StoreError},
};

const PREFIX: &str = "/registry/masterleases/";
/// How long a dead master stays in the list (`DefaultEndpointReconcilerTTL`).
const TTL_SECONDS: u64 = 15;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Limits the revocation of the lease when the master stops.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Keeps this master's address in the list while `is_ready` returns true, until `shutdown`.
pub async fn run<S: Store + Leases>(
    store: Arc<S>,
    address: SocketAddr,
    is_ready: impl Fn() -> bool + Send,
    shutdown: CancellationToken,
) {
    // Positive, like all lease ids of etcd.
    let id = LeaseId(i64::from_be_bytes(uuid::Uuid::new_v4().as_u64_pair().0.to_be_bytes()) & i64::MAX);
    while !shutdown.is_cancelled() {
        // Without a quorum this takes long, so a shutdown cancels it.
        let renewing = shutdown.run_until_cancelled(renew(store.as_ref(), address, id));
        let renewed = if is_ready() { renewing.await } else { None };
        if let Some(Err(error)) = &renewed {
            warn!(%error, "failed to renew this master's lease; retrying");
        }
        let pause = if matches!(renewed, Some(Ok(()))) { RENEWAL_INTERVAL } else { RETRY_PAUSE };
        let _ = timeout(pause, shutdown.cancelled()).await;
    }
    let _ = timeout(REVOKE_TIMEOUT, store.revoke_lease(id)).await;
}

async fn renew<S: Store + Leases>(store: &S, address: SocketAddr, id: LeaseId) -> Result<(), StoreError> {
    match store.keep_lease_alive(id).await {
        Err(StoreError::LeaseNotFound(_)) => store.grant_lease(id, TTL_SECONDS).await?,
        renewed => renewed?,
    };
    if store.lease(id).is_some_and(|(_, keys)| !keys.is_empty()) {
        return Ok(());
    }
    let put = Operation::Put {
        key: format!("{PREFIX}{address}").into(),
        value: PutValue::Set(address.to_string().into()),
        lease: PutLease::Set(id),
        return_previous: false,
    };
    store.transact_exempt_from_limit(Transaction { success: vec![put], ..Transaction::default() }).await.map(|_| ())
}

/// The addresses in the list, as this member knows them.
pub async fn addresses(store: &dyn Store) -> Result<Vec<SocketAddr>, StoreError> {
    let listed = store.range(RangeRequest::new(KeyRange::prefix(PREFIX))).await?;
    Ok(listed.key_values.iter().filter_map(|key_value| parse_address(&key_value.value)).collect())
}

fn parse_address(value: &[u8]) -> Option<SocketAddr> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use trireme_storage::local::LocalStore;

    use super::*;

    async fn wait_for(store: &LocalStore, expected: &[SocketAddr]) {
        while addresses(store).await.expect("the addresses") != expected {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_master_is_listed_while_it_serves() {
        let store = Arc::new(LocalStore::in_memory().expect("a store"));
        let first = "10.0.0.1:6443".parse().expect("an address");
        let second = "10.0.0.2:6443".parse().expect("an address");
        let stop_first = CancellationToken::new();
        let stop_second = CancellationToken::new();
        let keeping = tokio::spawn(run(store.clone(), first, || true, stop_first.clone()));
        let stopped = tokio::spawn(run(store.clone(), second, || true, stop_second.clone()));
        wait_for(&store, &[first, second]).await;
        stop_second.cancel();
        stopped.await.expect("it stops");
        wait_for(&store, &[first]).await;
        // A master whose lease expired while it was cut off is listed again.
        store.set_now_ms(TTL_SECONDS * 1000 + 1);
        store.expire_leases().expect("its lease ends");
        wait_for(&store, &[]).await;
        wait_for(&store, &[first]).await;
        // A dead master is not.
        keeping.abort();
        store.set_now_ms(TTL_SECONDS * 2000 + 2);
        store.expire_leases().expect("its lease ends");
        wait_for(&store, &[]).await;
        let not_ready = tokio::spawn(run(store.clone(), first, || false, stop_first));
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        wait_for(&store, &[]).await;
        not_ready.abort();
    }
}

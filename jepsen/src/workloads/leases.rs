//! Keys with leases. Each lease is kept alive for a while, and its key must exist. Then the lease is revoked, or expires.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use tokio::time::{Instant, sleep};
use trireme_etcd::proto::etcdserverpb::PutRequest;

use super::{Round, Worker, run_all};
use crate::history::{
    Record,
    leases::{Action, Call, LeaseResponse},
};

pub const LEASE_SECONDS: u64 = 3;
/// Much shorter than the lease.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(700);
/// The longest time for which a lease is kept alive.
const MAX_USE_TIME: Duration = Duration::from_secs(8);
/// How late a lease may expire: each new leader starts the time of all leases again.
pub const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(20);

fn is_there(is_there: bool) -> LeaseResponse {
    if is_there { LeaseResponse::There } else { LeaseResponse::Gone }
}

/// Keeps keys alive until the round stops, and then waits until the remaining leases have expired.
///
/// # Errors
/// When an endpoint is invalid.
pub async fn run(round: Round) -> Result<()> {
    let clients = round.workers("leases")?.into_iter().map(|mut worker| {
        let prefix = format!("{}leases/{}", round.prefix, worker.name);
        async move {
            let mut left = Vec::new();
            for number in 0.. {
                if worker.is_over() {
                    break;
                }
                if let Some(key) = use_lease(&mut worker, format!("{prefix}/{number}")).await {
                    left.push(key);
                }
            }
            for key in left {
                wait_for_end(&mut worker, key).await;
            }
        }
    });
    run_all(clients).await
}

/// Uses one lease. Returns its key if the lease was not revoked and will expire.
async fn use_lease(worker: &mut Worker, key: String) -> Option<String> {
    let client = worker.client.clone();
    let call = |action| Call { key: key.clone(), action };
    let mut lease = 0;
    let put = async {
        lease = client.grant_lease(i64::try_from(LEASE_SECONDS).unwrap_or(i64::MAX)).await?;
        client.put(PutRequest { key: key.clone().into(), lease, ..PutRequest::default() }).await.map(|_| LeaseResponse::Done)
    };
    worker.perform(Record::Lease, call(Action::Put), put).await?;
    let end = Instant::now() + MAX_USE_TIME.mul_f64(worker.random.random_range(0.0..1.0));
    while Instant::now() < end && !worker.is_over() {
        let kept = async { client.keep_alive(lease).await.map(is_there) };
        if worker.perform(Record::Lease, call(Action::KeepAlive), kept).await == Some(LeaseResponse::Gone) {
            break;
        }
        let found = async { client.has(&key).await.map(is_there) };
        worker.perform(Record::Lease, call(Action::Read), found).await;
        sleep(KEEP_ALIVE_INTERVAL).await;
    }
    if worker.random.random_bool(0.5) {
        return Some(key);
    }
    let revoked = async { client.revoke_lease(lease).await.map(|()| LeaseResponse::Done) };
    worker.perform(Record::Lease, call(Action::Revoke), revoked).await?;
    let found = async { client.has(&key).await.map(is_there) };
    worker.perform(Record::Lease, call(Action::Read), found).await;
    None
}

/// Reads a key until it is gone, or until its lease is clearly overdue.
async fn wait_for_end(worker: &mut Worker, key: String) {
    let client = worker.client.clone();
    let deadline = Instant::now() + Duration::from_secs(LEASE_SECONDS) + MAX_EXPIRY_DELAY + KEEP_ALIVE_INTERVAL;
    while Instant::now() < deadline {
        let found = async { client.has(&key).await.map(is_there) };
        let call = Call { key: key.clone(), action: Action::Read };
        if worker.perform(Record::Lease, call, found).await == Some(LeaseResponse::Gone) {
            return;
        }
        sleep(KEEP_ALIVE_INTERVAL).await;
    }
}

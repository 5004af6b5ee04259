//! Locks with etcd's Lock service. A holder does not keep its lease alive. So some clients wait longer than their lease lasts,
//! and some locks are never released. Holders write only on the condition that their key still exists.

use std::time::Duration;

use anyhow::Result;
use rand::RngExt;
use tokio::time::sleep;
use trireme_etcd::proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest, compare, request_op::Request};

use super::{Round, Worker, run_all};
use crate::{
    client::{Client, Response, revision},
    history::{
        Record,
        locks::{Call, LockResponse},
    },
};

/// Few, so that clients have to wait for each other.
const LOCKS: u32 = 2;
const LEASE_SECONDS: i64 = 2;
const LOCK_TIMEOUT: Duration = Duration::from_secs(6);
/// The most writes of a holder, and the pause before each of them.
const MAX_WRITES: u32 = 3;
const PAUSE_BEFORE_WRITE: Duration = Duration::from_millis(60);
/// One of this many holders does not release its lock.
const HOLDERS_PER_UNRELEASED_LOCK: u32 = 4;

/// Acquires and releases locks until the round stops.
///
/// # Errors
/// When an endpoint is invalid.
pub async fn run(round: Round) -> Result<()> {
    let clients = round.workers("locks")?.into_iter().map(|mut worker| {
        let prefix = round.prefix.clone();
        async move {
            while !worker.is_over() {
                let lock = format!("{prefix}locks/{}", worker.random.random_range(0..LOCKS));
                match worker.client.grant_lease(LEASE_SECONDS).await {
                    Ok(lease) => hold(&mut worker, lock, lease).await,
                    Err(_) => sleep(PAUSE_BEFORE_WRITE).await,
                }
            }
        }
    });
    run_all(clients).await
}

async fn hold(worker: &mut Worker, lock: String, lease: i64) {
    let client = worker.client.clone();
    let call = Call::Acquire { lock: lock.clone(), lease };
    if let Some(LockResponse::Acquired { key, .. }) = worker.perform(Record::Lock, call, acquire(&client, &lock, lease)).await {
        for _ in 0..worker.random.random_range(1..=MAX_WRITES) {
            sleep(PAUSE_BEFORE_WRITE).await;
            let call = Call::Write { lock: lock.clone(), key: key.clone() };
            worker.perform(Record::Lock, call, write(&client, &lock, &key)).await;
        }
        if worker.random.random_range(0..HOLDERS_PER_UNRELEASED_LOCK) == 0 {
            return;
        }
    }
    // If this fails, the lock is released when its lease expires.
    let _ = client.revoke_lease(lease).await;
}

async fn acquire(client: &Client, lock: &str, lease: i64) -> Response<LockResponse> {
    let held = client.clone().with_timeout(LOCK_TIMEOUT).lock(lock, lease).await?;
    let revision = revision(held.header)?;
    let had_key = client.had(&held.key, revision).await.ok();
    Ok(LockResponse::Acquired { key: String::from_utf8_lossy(&held.key).into_owned(), revision, had_key })
}

async fn write(client: &Client, lock: &str, key: &str) -> Response<LockResponse> {
    let still_held = Compare {
        key: key.to_owned().into(),
        result: compare::CompareResult::Greater.into(),
        target: compare::CompareTarget::Create.into(),
        target_union: Some(compare::TargetUnion::CreateRevision(0)),
        ..Compare::default()
    };
    let put = PutRequest { key: format!("{lock}-guarded").into(), value: key.to_owned().into(), ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
    let response = client.transact(TxnRequest { compare: vec![still_held], success, failure: Vec::new() }).await?;
    if response.succeeded { Ok(LockResponse::Written { revision: revision(response.header)? }) } else { Ok(LockResponse::Lost) }
}

//! The loads: which requests the clients send repeatedly.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::{Result, ensure};
use bytes::Bytes;
use tonic::Status;
use trireme_etcd::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};

use super::{
    keys::{PREFIX, key, prefix_end},
    target::{Recipients, TargetStore},
    upkeep,
    watchers::{self, Clock},
};
use crate::measure::load::{self, LoadSettings, Measurement};

/// The number of keys that puts overwrite.
const PUT_KEYS: u64 = 100_000;
/// The most keys that one transaction writes when the store is filled.
const FILL_BATCH_KEYS: u64 = 100;
const FILL_CLIENTS: usize = 16;
/// The most bytes of values that one transaction writes, so that it stays below etcd's size limit.
const FILL_BATCH_BYTES: u64 = 1 << 20;

/// The requests of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requests {
    Puts,
    /// Puts while the store is compacted and snapshotted.
    PutsDuringUpkeep,
    Gets {
        recipients: Recipients,
        serializable: bool,
    },
    /// Ranges of this many keys.
    Ranges {
        keys: u64,
    },
    /// Transactions that create a key if it does not exist. It never does.
    Creates,
    /// Each operation grants and revokes a lease.
    Leases,
    /// Watchers of one prefix, in which puts happen at a constant rate.
    Watchers {
        watchers: usize,
        puts_per_second: u64,
    },
}

/// A load. `--only` selects it by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scenario {
    pub name: &'static str,
    pub clients: usize,
    pub requests: Requests,
}

const fn gets(recipients: Recipients, serializable: bool) -> Requests {
    Requests::Gets { recipients, serializable }
}

/// All loads, in the order in which they run.
pub const SCENARIOS: [Scenario; 16] = [
    Scenario { name: "puts-1", clients: 1, requests: Requests::Puts },
    Scenario { name: "puts-16", clients: 16, requests: Requests::Puts },
    Scenario { name: "puts-64", clients: 64, requests: Requests::Puts },
    Scenario { name: "puts-256", clients: 256, requests: Requests::Puts },
    Scenario { name: "puts-1000", clients: 1000, requests: Requests::Puts },
    Scenario { name: "upkeep-16", clients: 16, requests: Requests::PutsDuringUpkeep },
    Scenario { name: "gets-linearizable-1", clients: 1, requests: gets(Recipients::All, false) },
    Scenario { name: "gets-linearizable-64", clients: 64, requests: gets(Recipients::All, false) },
    Scenario { name: "gets-followers-64", clients: 64, requests: gets(Recipients::Followers, false) },
    Scenario { name: "gets-serializable-64", clients: 64, requests: gets(Recipients::All, true) },
    Scenario { name: "ranges-1000", clients: 4, requests: Requests::Ranges { keys: 1000 } },
    Scenario { name: "ranges-100000", clients: 1, requests: Requests::Ranges { keys: 100_000 } },
    Scenario { name: "creates-64", clients: 64, requests: Requests::Creates },
    Scenario { name: "leases-64", clients: 64, requests: Requests::Leases },
    Scenario { name: "watchers-100", clients: 1, requests: Requests::Watchers { watchers: 100, puts_per_second: 1000 } },
    Scenario { name: "watchers-1000", clients: 1, requests: Requests::Watchers { watchers: 1000, puts_per_second: 1000 } },
];

/// A pseudorandom number. It is the same in every run.
fn scatter(client: usize, sequence: u64) -> u64 {
    (client as u64 ^ 0x9e37_79b9_7f4a_7c15).wrapping_add(sequence).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(31)
}

impl Scenario {
    /// How many keys must exist for the reads of this load.
    pub fn keys_to_read(&self) -> u64 {
        match self.requests {
            Requests::Gets { .. } => 10_000,
            Requests::Ranges { keys } => keys,
            _ => 0,
        }
    }

    /// Runs the load once.
    pub async fn run(&self, target: &TargetStore, settings: &LoadSettings, clock: &Arc<Clock>) -> Result<Measurement> {
        let warm_up = settings.warm_up;
        let duration = settings.duration;
        let numbers = 0..self.clients;
        match self.requests {
            Requests::Puts => self.puts(target, settings).await,
            Requests::PutsDuringUpkeep => upkeep::run_with_upkeep(target, self.puts(target, settings)).await,
            Requests::Gets { recipients, serializable } => {
                let clients = numbers.map(|number| (target.key_value(recipients, number), serializable)).collect();
                let keys = self.keys_to_read();
                load::run(clients, warm_up, duration, move |number, sequence, (mut client, serializable)| async move {
                    let key = key("read", scatter(number, sequence) % keys);
                    let found = client.range(RangeRequest { key, serializable, ..RangeRequest::default() }).await?;
                    check_count(found.into_inner().kvs.len() as u64, 1)?;
                    Ok((client, serializable))
                })
                .await
            }
            Requests::Ranges { keys } => {
                let clients = numbers.map(|number| target.key_value(Recipients::All, number)).collect();
                load::run(clients, warm_up, duration, move |_, _, mut client| async move {
                    let start = key("read", 0);
                    let range_end = key("read", keys);
                    let found = client.range(RangeRequest { key: start, range_end, ..RangeRequest::default() }).await?;
                    check_count(found.into_inner().kvs.len() as u64, keys)?;
                    Ok(client)
                })
                .await
            }
            Requests::Creates => {
                static CREATED: AtomicU64 = AtomicU64::new(0);
                let clients = numbers.map(|number| (target.key_value(Recipients::All, number), settings.value.clone())).collect();
                load::run(clients, warm_up, duration, |_, _, (mut client, value)| async move {
                    let key = key("create", CREATED.fetch_add(1, Ordering::Relaxed));
                    let created = client.txn(create(key, value.clone())).await?;
                    check_count(u64::from(created.into_inner().succeeded), 1)?;
                    Ok((client, value))
                })
                .await
            }
            Requests::Leases => {
                let clients = numbers.map(|number| target.lease(number)).collect();
                load::run(clients, warm_up, duration, |_, _, mut client| async move {
                    let granted = client.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await?.into_inner();
                    client.lease_revoke(LeaseRevokeRequest { id: granted.id }).await?;
                    Ok(client)
                })
                .await
            }
            Requests::Watchers { watchers: number, puts_per_second } => {
                watchers::run(target, number, puts_per_second, settings, clock).await
            }
        }
    }

    async fn puts(&self, target: &TargetStore, settings: &LoadSettings) -> Result<Measurement> {
        let numbers = 0..self.clients;
        let clients = numbers.map(|number| (target.key_value(Recipients::All, number), settings.value.clone())).collect();
        load::run(clients, settings.warm_up, settings.duration, |number, sequence, (mut client, value)| async move {
            let key = key("put", scatter(number, sequence) % PUT_KEYS);
            client.put(PutRequest { key, value: value.clone(), ..PutRequest::default() }).await?;
            Ok((client, value))
        })
        .await
    }
}

fn check_count(found: u64, wanted: u64) -> Result<(), Status> {
    if found == wanted { Ok(()) } else { Err(Status::data_loss(format!("the response has {found} of {wanted} entries"))) }
}

fn create(key: Bytes, value: Bytes) -> TxnRequest {
    let absent = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(0)),
        ..Compare::default()
    };
    let put = Request::RequestPut(PutRequest { key, value, ..PutRequest::default() });
    TxnRequest { compare: vec![absent], success: vec![RequestOp { request: Some(put) }], failure: Vec::new() }
}

/// Writes the keys that the loads read.
pub async fn fill(target: &TargetStore, keys: u64, value: &Bytes) -> Result<()> {
    let batch = (FILL_BATCH_BYTES / (value.len() as u64 + 64)).clamp(1, FILL_BATCH_KEYS);
    let next = &AtomicU64::new(0);
    let fillers = (0..FILL_CLIENTS).map(|number| async move {
        let mut client = target.key_value(Recipients::All, number);
        loop {
            let first = next.fetch_add(batch, Ordering::Relaxed);
            if first >= keys {
                return Ok::<_, Status>(());
            }
            let puts = (first..keys.min(first + batch)).map(|number| {
                let put = PutRequest { key: key("read", number), value: value.clone(), ..PutRequest::default() };
                RequestOp { request: Some(Request::RequestPut(put)) }
            });
            let success = puts.collect();
            client.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
        }
    });
    futures::future::try_join_all(fillers).await?;
    let range = RangeRequest { key: key("read", 0), range_end: key("read", keys), count_only: true, ..RangeRequest::default() };
    let count = target.key_value(Recipients::All, 0).range(range).await?.into_inner().count;
    ensure!(count == i64::try_from(keys)?, "the store has {count} of {keys} keys after it was filled");
    Ok(())
}

/// Deletes all keys of the benchmark.
pub async fn clear(target: &TargetStore) -> Result<()> {
    let request = DeleteRangeRequest { key: PREFIX.into(), range_end: prefix_end(PREFIX), prev_kv: false };
    target.key_value(Recipients::All, 0).delete_range(request).await?;
    Ok(())
}

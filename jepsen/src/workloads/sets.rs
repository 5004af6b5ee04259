//! Sets: elements that are added by one put each, and read together.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::Result;
use rand::RngExt;
use trireme_etcd::proto::etcdserverpb::{PutRequest, RangeRequest};

use super::{Round, Worker, run_all};
use crate::{
    client::{Client, Response, under},
    history::{
        Record,
        sets::{Call, Elements},
    },
};

/// After this many elements the next set is used, so that reads stay cheap.
const ELEMENTS_PER_SET: u64 = 250;
/// One of this many operations is a read.
const OPERATIONS_PER_READ: u32 = 12;

/// Adds elements until the round stops. Then reads all sets through every member.
///
/// # Errors
/// When an endpoint is invalid.
pub async fn run(round: Round) -> Result<()> {
    let count = Arc::new(AtomicU64::new(0));
    let prefix = format!("{}sets/", round.prefix);
    let clients = round.workers("sets")?.into_iter().map(|mut worker| {
        let prefix = prefix.clone();
        let count = count.clone();
        async move {
            while !worker.is_over() {
                if worker.random.random_range(0..OPERATIONS_PER_READ) == 0 {
                    read(&mut worker, &prefix, count.load(Ordering::Relaxed) / ELEMENTS_PER_SET).await;
                    continue;
                }
                let element = count.fetch_add(1, Ordering::Relaxed);
                let set = element / ELEMENTS_PER_SET;
                let client = worker.client.clone();
                let added = add(&client, format!("{}{element}", dir(&prefix, set)));
                worker.perform(Record::Set, Call::Add { set, element }, added).await;
            }
        }
    });
    run_all(clients).await?;
    let sets = 0..=count.load(Ordering::Relaxed) / ELEMENTS_PER_SET;
    let last_reads = round.workers("last-reads")?.into_iter().take(round.members.len()).map(|mut worker| {
        let prefix = prefix.clone();
        let sets = sets.clone();
        async move {
            for set in sets {
                read(&mut worker, &prefix, set).await;
            }
        }
    });
    run_all(last_reads).await
}

fn dir(prefix: &str, set: u64) -> String {
    format!("{prefix}{set}/")
}

async fn add(client: &Client, key: String) -> Response<Elements> {
    client.put(PutRequest { key: key.into(), ..PutRequest::default() }).await.map(|_| Elements::default())
}

async fn read(worker: &mut Worker, prefix: &str, set: u64) {
    let client = worker.client.clone();
    let dir = dir(prefix, set);
    let found = async {
        let found = client.range(RangeRequest { keys_only: true, ..under(&dir) }).await?;
        let mut elements = Elements::default();
        for one in found.kvs {
            let element = std::str::from_utf8(&one.key).ok().and_then(|key| key.strip_prefix(&dir)?.parse().ok());
            let element = element.ok_or_else(|| tonic::Status::internal(format!("a set holds {:?}", one.key)))?;
            elements.present.insert(element);
            if one.version != 1 {
                elements.repeated.insert(element);
            }
        }
        Ok::<_, tonic::Status>(elements)
    };
    worker.perform(Record::Set, Call::Read { set }, found).await;
}

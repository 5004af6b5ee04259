//! Writers that put two keys in one transaction, and a check of their results.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::task::JoinHandle;
use trireme_consensus::Consensus;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    model::{KeyRange, Operation, RangeRequest, Revision, Transaction},
    store::{Store, StoreError},
};

use crate::cluster::eventually;

/// The response to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteResult {
    Acknowledged(Revision),
    Failed,
    Unknown,
}

/// The members that writers may use: those with power.
pub type Members = Arc<Mutex<BTreeMap<MemberId, Arc<Consensus>>>>;

type History = Vec<(String, WriteResult)>;

/// Running writers, one for each member.
pub struct Writers {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    tasks: Vec<JoinHandle<History>>,
}

impl Writers {
    /// Every key starts with `run`.
    pub fn start(run: &str, members: &Members) -> Self {
        let (stop, acknowledged): (Arc<AtomicBool>, Arc<AtomicUsize>) = Default::default();
        let ids: Vec<MemberId> = members.lock().unwrap().keys().copied().collect();
        let start = |member_id: MemberId| {
            let (run, members, stop, acknowledged) = (run.to_owned(), members.clone(), stop.clone(), acknowledged.clone());
            tokio::spawn(async move {
                let mut history = Vec::new();
                let mut newest = Revision(0);
                while !stop.load(Ordering::Relaxed) {
                    let member = members.lock().unwrap().get(&member_id).cloned();
                    let Some(member) = member else {
                        tokio::time::sleep(Duration::from_millis(10)).await;
                        continue;
                    };
                    let key = format!("{run}/{member_id}/{}", history.len());
                    let result = write(&member, &key).await;
                    if let WriteResult::Acknowledged(revision) = result {
                        assert!(revision > newest, "{key} is acknowledged at {revision}, the write before at {newest}");
                        newest = revision;
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                    history.push((key, result));
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                history
            })
        };
        let tasks = ids.into_iter().map(start).collect();
        Self { stop, acknowledged, tasks }
    }

    /// Waits until `count` more writes are acknowledged.
    pub async fn wait_acknowledged(&self, count: usize) {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + count;
        let enough = || async { (self.acknowledged.load(Ordering::Relaxed) >= wanted).then_some(()) };
        eventually("writes are acknowledged", enough).await;
    }

    /// Stops the writers, and checks that `members` hold every acknowledged write, and both keys of a write or none.
    pub async fn check(self, members: &BTreeMap<MemberId, Arc<Consensus>>) {
        self.stop.store(true, Ordering::Relaxed);
        let mut histories = Vec::new();
        for task in self.tasks {
            histories.extend(task.await.unwrap());
        }
        for (member_id, member) in members {
            if let Err(error) = member.read_barrier().await {
                let statuses: Vec<_> = members.values().map(|member| member.status()).collect();
                panic!("{member_id} cannot read: {error}\n{statuses:#?}");
            }
            for (key, result) in &histories {
                let [left, right] = [stored(member, key, "left").await, stored(member, key, "right").await];
                assert_eq!(left, right, "{member_id} has one half of {key}");
                match result {
                    WriteResult::Acknowledged(revision) => {
                        assert_eq!(left, Some((key.clone(), *revision)), "{member_id}: {key} was acknowledged");
                    }
                    WriteResult::Failed => assert_eq!(left, None, "{member_id}: {key} failed"),
                    WriteResult::Unknown => {}
                }
            }
        }
    }
}

async fn write(member: &Consensus, key: &str) -> WriteResult {
    let put = |half: &str| Operation::put(format!("{key}/{half}"), key.to_owned());
    let pair = Transaction { success: vec![put("left"), put("right")], ..Transaction::default() };
    match member.transact(pair).await {
        Ok(done) => WriteResult::Acknowledged(done.revision),
        Err(StoreError::Unavailable(_)) => WriteResult::Failed,
        Err(_) => WriteResult::Unknown,
    }
}

async fn stored(member: &Consensus, key: &str, half: &str) -> Option<(String, Revision)> {
    let key = format!("{key}/{half}");
    let found = member.range(RangeRequest::new(KeyRange::One(key.into()))).await.unwrap();
    found.key_values.first().map(|one| (String::from_utf8_lossy(&one.value).into_owned(), one.mod_revision))
}

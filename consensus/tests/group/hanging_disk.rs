//! A disk that hangs: no operation fails, and none ends. The member still answers keep-alives.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use trireme_consensus::{Limits, Timing};
use trireme_storage::{
    engine::{
        Checkpoint, CheckpointFile, Durability, Engine, EngineError, Keyspace, Reader, Stage, WriteBatch, memory::MemoryEngine,
    },
    log::RaftLog,
};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, converge, eventually, test_timing, write};

#[derive(Default)]
struct HangingDisk {
    disk: MemoryEngine,
    writes: Operations,
    deletions: Arc<Operations>,
    checkpoints: AtomicUsize,
}

#[derive(Default)]
struct Operations {
    hangs: Mutex<bool>,
    resumed: Condvar,
    begun: AtomicUsize,
}

impl Operations {
    fn set_hanging(&self, hangs: bool) {
        *self.hangs.lock() = hangs;
        self.resumed.notify_all();
    }

    fn wait(&self) {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.resumed.wait_while(&mut self.hangs.lock(), |hangs| *hangs);
    }
}

impl Engine for HangingDisk {
    fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<(), EngineError> {
        self.writes.wait();
        self.disk.write(batch, durability)
    }

    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<bytes::Bytes>, EngineError> {
        self.disk.get(keyspace, key)
    }

    fn view(&self, reader: &mut Reader<'_>) -> Result<(), EngineError> {
        self.disk.view(reader)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.writes.wait();
        self.disk.sync()
    }

    fn discard_below(&self, revision: u64) {
        self.disk.discard_below(revision);
    }

    fn prepare_checkpoint(&self) -> Result<(), EngineError> {
        self.disk.prepare_checkpoint()
    }

    fn checkpoint(&self) -> Result<Box<dyn Checkpoint>, EngineError> {
        self.checkpoints.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(HangingCheckpoint { inner: self.disk.checkpoint()?, deletions: self.deletions.clone() }))
    }

    fn stage(&self) -> Result<Box<dyn Stage>, EngineError> {
        self.writes.wait();
        self.disk.stage()
    }

    fn size_bytes(&self) -> u64 {
        self.disk.size_bytes()
    }
}

struct HangingCheckpoint {
    inner: Box<dyn Checkpoint>,
    deletions: Arc<Operations>,
}

impl Checkpoint for HangingCheckpoint {
    fn verify(&self) -> Result<(), EngineError> {
        self.inner.verify()
    }

    fn files(&self) -> &[CheckpointFile] {
        self.inner.files()
    }

    fn read_at(&self, file: &str, offset: u64, length: usize) -> Result<bytes::Bytes, EngineError> {
        self.inner.read_at(file, offset, length)
    }
}

impl Drop for HangingCheckpoint {
    fn drop(&mut self) {
        self.deletions.wait();
    }
}

/// While a leader waits for a member, it keeps what it sends there: the log, and the tables of a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_does_not_wait_for_a_member_whose_disk_hangs() {
    let timing = Timing { response_timeout: Duration::from_millis(300), ..test_timing() };
    let limits = Limits { snapshot_entries: 20, kept_entries: 10, ..Limits::default() };
    let disks = Mutex::new(BTreeMap::new());
    let cluster = Cluster::start_with(3, timing, limits, |member_id| {
        let [log, state] = [Arc::<HangingDisk>::default(), Arc::default()];
        disks.lock().insert(member_id, [log.clone(), state.clone()]);
        Disk { log, state }
    })
    .await;
    let (leader, _) = cluster.leader().await;
    let hanging = disks.lock()[&cluster.followers(leader)[0]].clone();
    hanging.iter().for_each(|disk| disk.writes.set_hanging(true));
    for number in 0..200 {
        write(&cluster.members[&leader], "key", format!("{number}")).await.unwrap();
    }
    let oldest = || RaftLog::open(cluster.disks[&leader].log.clone()).unwrap().bounds().first;
    eventually("the leader's log is purged", || async { (oldest() > Some(150)).then_some(()) }).await;
    let [_, state] = disks.lock()[&leader].clone();
    eventually("the leader stops sending a snapshot, and takes a new one", || async {
        (state.checkpoints.load(Ordering::Relaxed) > 1).then_some(())
    })
    .await;
    hanging.iter().for_each(|disk| disk.writes.set_hanging(false));
    converge(&cluster).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_snapshot_is_enough_for_a_member_that_is_slow_to_take_it() {
    let timing = Timing { response_timeout: WAIT_TIMEOUT, ..test_timing() };
    let limits = Limits { snapshot_entries: 20, kept_entries: 10, ..Limits::default() };
    let states = Mutex::new(BTreeMap::new());
    let mut cluster = Cluster::start_with(3, timing, limits, |member_id| {
        let state = Arc::<HangingDisk>::default();
        states.lock().insert(member_id, state.clone());
        Disk { state, ..Disk::in_memory() }
    })
    .await;
    let (leader, _) = cluster.leader().await;
    let slow = cluster.followers(leader)[0];
    let [leader_state, slow_state] = [leader, slow].map(|member| states.lock()[&member].clone());
    let (writer, log) = (cluster.members[&leader].clone(), cluster.disks[&leader].log.clone());
    let write_many = || async {
        for number in 0..100 {
            write(&writer, "key", format!("{number}")).await.unwrap();
        }
    };
    let oldest = || RaftLog::open(log.clone()).unwrap().bounds().first;
    let snapshots = || leader_state.checkpoints.load(Ordering::Relaxed);

    cluster.kill(slow).await;
    write_many().await;
    eventually("the log is purged", || async { (oldest() > Some(50)).then_some(()) }).await;
    write_many().await;
    eventually("the log is purged again", || async { (oldest() > Some(150)).then_some(()) }).await;
    cluster.links.isolate(slow, &cluster.ids());
    cluster.restart(slow).await.unwrap();
    slow_state.writes.set_hanging(true);
    cluster.links.heal();
    eventually("a snapshot is on its way", || async { (snapshots() > 0).then_some(()) }).await;
    write_many().await;
    // Several passes of the purger.
    tokio::time::sleep(Duration::from_millis(500)).await;
    slow_state.writes.set_hanging(false);
    converge(&cluster).await;
    assert_eq!(snapshots(), 1);
    eventually("the log is purged once the member has caught up", || async { (oldest() > Some(250)).then_some(()) }).await;
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_goes_on_while_it_deletes_a_snapshot_that_it_has_sent() {
    let limits = Limits { snapshot_entries: 20, kept_entries: 10, ..Limits::default() };
    let deletions = Arc::<Operations>::default();
    let state = || Arc::new(HangingDisk { deletions: deletions.clone(), ..HangingDisk::default() });
    let mut cluster = Cluster::start_with(3, test_timing(), limits, |_| Disk { state: state(), ..Disk::in_memory() }).await;
    let (leader, _) = cluster.leader().await;
    let behind = cluster.followers(leader)[0];
    cluster.kill(behind).await;
    for number in 0..100 {
        write(&cluster.members[&leader], "key", format!("{number}")).await.unwrap();
    }
    let oldest = || RaftLog::open(cluster.disks[&leader].log.clone()).unwrap().bounds().first;
    eventually("the log is purged", || async { (oldest() > Some(50)).then_some(()) }).await;

    deletions.set_hanging(true);
    cluster.restart(behind).await.unwrap();
    eventually("the deletion has begun", || async { (deletions.begun.load(Ordering::Relaxed) > 0).then_some(()) }).await;
    let written = tokio::time::timeout(WAIT_TIMEOUT, write(&cluster.members[&leader], "key", "later")).await;
    written.expect("the leader answers").unwrap();
    converge(&cluster).await;
    deletions.set_hanging(false);
    cluster.shutdown().await;
}

//! Members stop and start again, on disk and after the loss of unsynced data.

use std::{path::Path, sync::Arc};

use trireme_consensus::{ConsensusError, Limits};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::{
        Engine, EngineError,
        memory::MemoryEngine,
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    log::RaftLog,
};

use crate::cluster::{Cluster, Disk, converge, eventually, id, read, test_timing, write};

fn on_disk(dir: &Path, member_id: MemberId) -> Disk {
    open_disk(dir, member_id).unwrap()
}

fn open_disk(dir: &Path, member_id: MemberId) -> Result<Disk, EngineError> {
    let log = SegmentEngine::open(dir.join(format!("{member_id}-log")))?;
    let state = RocksEngine::open(dir.join(format!("{member_id}-state")), RocksOptions::for_state())?;
    Ok(Disk { log: Arc::new(log), state: Arc::new(state) })
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_restart_from_rocksdb_with_everything_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits { snapshot_entries: 50, kept_entries: 10, ..Limits::default() };
    let mut cluster = Cluster::start_with(3, test_timing(), limits, |id| on_disk(dir.path(), id)).await;
    for round in 0..3 {
        let (leader, _) = cluster.leader().await;
        for number in 0..60 {
            write(&cluster.members[&leader], format!("{round}/{number}"), format!("value {number}")).await.unwrap();
        }
        let held = converge(&cluster).await;
        let ids = cluster.ids();
        for one in &ids {
            cluster.kill(*one).await;
        }
        cluster.disks.clear();
        for one in &ids {
            // Tasks of a stopped member can hold its engines for a moment.
            let disk = eventually("the engines are closed", || async { open_disk(dir.path(), *one).ok() }).await;
            cluster.disks.insert(*one, disk);
            cluster.restart(*one).await.unwrap();
        }
        cluster.leader().await;
        assert_eq!(converge(&cluster).await, held);
        for member in cluster.members.values() {
            for number in [0, 30, 59] {
                let found = read(member, &format!("{round}/{number}")).await.unwrap();
                assert_eq!(found, Some(format!("value {number}")));
            }
        }
    }
    // A member that is far behind receives a snapshot, which consists of RocksDB's files.
    let (leader, _) = cluster.leader().await;
    let away = cluster.followers(leader)[0];
    cluster.kill(away).await;
    for number in 0..150 {
        write(&cluster.members[&leader], format!("later/{number}"), "x".repeat(500)).await.unwrap();
    }
    cluster.restart(away).await.unwrap();
    converge(&cluster).await;
    cluster.shutdown().await;
}

/// Few entries with large commands must not fill the disk before the log is purged by the number of entries.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_bounded_by_its_bytes() {
    const KIB: usize = 1024;
    let limits = Limits { snapshot_bytes: 64 * KIB as u64, kept_bytes: 32 * KIB as u64, ..Limits::default() };
    let mut cluster = Cluster::start_with(3, test_timing(), limits, |_| Disk::in_memory()).await;
    let (leader, _) = cluster.leader().await;
    for number in 0..100 {
        write(&cluster.members[&leader], format!("key/{number}"), "x".repeat(10 * KIB)).await.unwrap();
    }
    for disk in cluster.disks.values() {
        let held = async || {
            Some(RaftLog::open(disk.log.clone()).unwrap().measure(|sizes| sizes.bytes_after(None)))
                .filter(|held| *held < 128 * KIB as u64)
        };
        let held = eventually("the log is purged", held).await;
        assert!(held >= 32 * KIB as u64, "only {held} bytes are kept for followers that are behind");
    }
    let state = converge(&cluster).await;
    for one in cluster.ids() {
        cluster.kill(one).await;
        cluster.restart(one).await.unwrap();
        cluster.leader().await;
    }
    assert_eq!(converge(&cluster).await, state);
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_power_loss_of_all_members_loses_no_acknowledged_write() {
    let engines: Vec<(Arc<MemoryEngine>, Arc<MemoryEngine>)> = (0..3).map(|_| Default::default()).collect();
    let disk = |member_id: MemberId| {
        let (log, state) = &engines[(member_id.0 - id(1).0) as usize];
        Disk { log: log.clone(), state: state.clone() }
    };
    let mut cluster = Cluster::start_with(3, test_timing(), Limits::default(), disk).await;
    let (leader, _) = cluster.leader().await;
    for number in 0..100 {
        write(&cluster.members[&leader], format!("key/{number}"), format!("value {number}")).await.unwrap();
    }
    let ids = cluster.ids();
    for one in &ids {
        cluster.kill(*one).await;
    }
    for (log, state) in &engines {
        log.crash();
        state.crash();
    }
    for one in &ids {
        cluster.restart(*one).await.unwrap();
    }
    cluster.leader().await;
    for member in cluster.members.values() {
        for number in 0..100 {
            let found = read(member, &format!("key/{number}")).await.unwrap();
            assert_eq!(found, Some(format!("value {number}")), "key/{number} was acknowledged before the power loss");
        }
    }
    converge(&cluster).await;
    cluster.shutdown().await;
}

/// A copy of an engine.
fn copy_of(engine: &dyn Engine) -> Arc<dyn Engine> {
    let (checkpoint, copy) = (engine.checkpoint().unwrap(), MemoryEngine::new());
    let mut stage = copy.stage().unwrap();
    for file in checkpoint.files() {
        let bytes = checkpoint.read_at(&file.name, 0, file.size_bytes as usize).unwrap();
        stage.write_at(&file.name, 0, &bytes).unwrap();
    }
    stage.commit(&mut |_| Ok(())).unwrap();
    Arc::new(copy)
}

/// A virtual machine may be reset to a snapshot of its disk. Its vote would help to overwrite what it acknowledged since.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_disk_was_reset_does_not_take_part() {
    let mut cluster = Cluster::start().await;
    let (leader, term) = cluster.leader().await;
    let victim = cluster.followers(leader)[0];
    write(&cluster.members[&leader], "key", "earlier").await.unwrap();
    converge(&cluster).await;
    cluster.kill(victim).await;
    let disk = &cluster.disks[&victim];
    let earlier = Disk { log: copy_of(&*disk.log), state: copy_of(&*disk.state) };
    cluster.restart(victim).await.unwrap();
    write(&cluster.members[&leader], "key", "later").await.unwrap();
    eventually("the leader knows that the victim has the write", || async {
        let status = cluster.members[&leader].status();
        status.members.iter().any(|one| one.member_id == victim && one.matched == status.last_log).then_some(())
    })
    .await;

    cluster.kill(victim).await;
    cluster.disks.insert(victim, earlier);
    cluster.restart(victim).await.unwrap();
    let removal = eventually("the member notices it", || async { cluster.members[&victim].removal() }).await;
    assert!(matches!(removal, ConsensusError::RolledBack(one) if one == victim), "{removal:?}");
    cluster.kill(victim).await;
    let again = cluster.restart(victim).await;
    assert!(matches!(again, Err(ConsensusError::RolledBack(one)) if one == victim), "{again:?}");
    assert_eq!(cluster.leader().await, (leader, term), "an election was needed");
    write(&cluster.members[&leader], "key", "latest").await.unwrap();
    cluster.shutdown().await;
}

//! Members of two versions in one group.

use std::time::Duration;

use trireme_consensus::{Commands, Consensus, ConsensusError, Limits, Timing};
use trireme_storage::{
    command::{COMMAND_VERSION, Command},
    model::{Operation, Revision, Transaction},
    store::{Store, StoreError},
};

use crate::cluster::{Cluster, Disk, converge, eventually, test_timing, write};

const NEXT_VERSION: u32 = COMMAND_VERSION + 1;

/// The commands of a next version, in which compactions and transactions with several revisions are new.
fn next_version() -> Commands {
    let since = |command: &Command| if matches!(command, Command::Compact(_)) || command.since() > 0 { NEXT_VERSION } else { 0 };
    Commands { version: NEXT_VERSION, since }
}

/// How many revisions a transaction gets that asks for two.
async fn revisions_used(member: &Consensus) -> u64 {
    let success = vec![Operation::put("a", ""), Operation::NextRevision, Operation::put("b", "")];
    let first = member.transact(Transaction { success, ..Transaction::default() }).await.unwrap().revision;
    member.revision().0 - first.0 + 1
}

/// A member that finds an unknown command in its log must stop.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_command_waits_until_every_member_knows_it() {
    let timing = Timing { request_timeout: Duration::from_secs(1), ..test_timing() };
    let mut cluster = Cluster::start_with(3, timing, Limits::default(), |_| Disk::in_memory()).await;
    let ids = cluster.ids();
    let [first, second, last] = ids[..] else { panic!("three members were started") };
    for upgraded in [first, second] {
        cluster.kill(upgraded).await;
        cluster.commands.insert(upgraded, next_version());
        cluster.restart(upgraded).await.unwrap();
        cluster.leader().await;
        write(&cluster.members[&upgraded], "key", "value").await.unwrap();
    }
    cluster.members[&first].transfer_leadership(first).await.unwrap();
    for member in cluster.members.values() {
        let refused = member.compact(Revision(1)).await;
        assert!(matches!(&refused, Err(StoreError::Unavailable(why)) if why.contains("upgrade")), "{refused:?}");
    }
    write(&cluster.members[&first], "key", "other commands are accepted").await.unwrap();
    assert_eq!(revisions_used(&cluster.members[&first]).await, 1);

    cluster.kill(last).await;
    cluster.commands.insert(last, next_version());
    cluster.restart(last).await.unwrap();
    eventually("the new command is used", || async { cluster.members[&last].compact(Revision(1)).await.ok() }).await;
    // A follower reads the versions from openraft's metrics, which can be behind the entries that it has applied.
    eventually("a follower uses it too", || async { (revisions_used(&cluster.members[&last]).await == 2).then_some(()) }).await;
    converge(&cluster).await;

    cluster.kill(last).await;
    cluster.commands.remove(&last);
    cluster.restart(last).await.unwrap();
    let removal = eventually("the old version is refused", || async { cluster.members[&last].removal() }).await;
    assert!(matches!(removal, ConsensusError::TooOld { known: COMMAND_VERSION, needed: NEXT_VERSION }), "{removal:?}");
    cluster.shutdown().await;
}

//! A member shares its process with the API server, which may be busy for a long time.

use std::sync::mpsc::channel;

use tokio::{runtime::Builder, time::timeout};
use trireme_consensus::{Consensus, Limits};

use crate::cluster::{Cluster, Disk, WAIT_TIMEOUT, read, test_timing, write};

/// A group works, and can change its leader, which opens new connections, while other tasks and blocking work fill the process.
#[test]
fn a_group_works_while_everything_else_in_the_process_is_blocked() {
    let busy = Builder::new_multi_thread().worker_threads(1).max_blocking_threads(1).enable_all().build().unwrap();
    let cluster = busy.block_on(async {
        let (mut cluster, configs) = Cluster::prepare(3, test_timing(), Limits::default(), |_| Disk::in_memory()).await;
        let ids: Vec<_> = configs.iter().map(|config| config.member_id).collect();
        let members = futures::future::join_all(
            configs.into_iter().map(|config| Consensus::start_on(trireme_consensus::Threads::for_member().unwrap(), config)),
        )
        .await;
        cluster.members = ids.into_iter().zip(members.into_iter().map(Result::unwrap)).collect();
        cluster
    });

    let (has_started, started) = channel();
    let block = || {
        let (release, released) = channel::<()>();
        let has_started = has_started.clone();
        let wait = move || {
            has_started.send(()).unwrap();
            // Ends when the sender is dropped.
            let _ = released.recv();
        };
        (release, wait)
    };
    let (release_task, wait) = block();
    busy.spawn(async move { wait() });
    let (release_work, wait) = block();
    busy.spawn_blocking(wait);
    (0..2).for_each(|_| started.recv().unwrap());

    let client = Builder::new_current_thread().enable_all().build().unwrap();
    client.block_on(async {
        let (leader, _) = cluster.leader().await;
        let successor = cluster.followers(leader)[0];
        cluster.members[&leader].transfer_leadership(successor).await.unwrap();
        assert_eq!(cluster.leader().await.0, successor);
        for (member_id, member) in &cluster.members {
            let value = member_id.to_string();
            timeout(WAIT_TIMEOUT, write(member, "key", &value)).await.expect("writes continue").unwrap();
            assert_eq!(timeout(WAIT_TIMEOUT, read(member, "key")).await.expect("reads continue").unwrap(), Some(value));
        }
    });
    drop((release_task, release_work));
    client.block_on(cluster.shutdown());
}

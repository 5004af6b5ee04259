//! Checks the nine properties of watches. Many watchers of three masters record events while clients write, the leader is killed,
//! and history is compacted.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use trireme_etcd::proto::etcdserverpb::{
    CompactionRequest, LeaseLeasesRequest, LeaseTimeToLiveRequest, RangeRequest, kv_client::KvClient, lease_client::LeaseClient,
};
use trireme_jepsen::{
    access::Access,
    watch::{
        check,
        coverage::Coverage,
        history::{EventKind, History, Keys, Revision},
        recorder::{Recorder, WatchOptions as Wish, read_changes},
        writer::Writer,
    },
};
use trireme_tests::{
    cluster::{Cluster, Pods},
    etcd_client::access,
    wait::until,
};

const WRITERS: usize = 3;
const PREFIX: &str = "w/";
/// How long clients write before, between and after the faults.
const PHASE: Duration = Duration::from_secs(4);
const TIMEOUT: Duration = Duration::from_secs(60);
/// If a transaction replaces two values of this size, its events with the previous values are too large for one message, so a
/// watcher with fragments gets several.
const LARGE_BYTES: usize = 600_000;

fn all() -> Keys {
    Keys::between("w/", "w0")
}

/// The watcher with which the others are compared.
fn all_from(start: Revision) -> Wish {
    Wish { start, ..Wish::of("reference", all()) }
}

/// The current revision of the store, from a linearizable read.
async fn revision(access: &Access) -> Revision {
    until("a linearizable read", TIMEOUT, || async {
        for member in 0..access.endpoints.len() {
            let Ok(channel) = access.connect(member).await else { continue };
            let request = RangeRequest { key: "w/".into(), count_only: true, ..RangeRequest::default() };
            if let Ok(answer) = KvClient::new(channel).range(request).await {
                return Ok(answer.into_inner().header.map_or(0, |header| u64::try_from(header.revision).unwrap_or(0)));
            }
        }
        Err("no member answers")
    })
    .await
}

/// Compacts the history up to a revision.
async fn compact(access: &Access, revision: Revision) {
    let revision = i64::try_from(revision).expect("revisions are small");
    until("a compaction", TIMEOUT, || async {
        let channel = access.connect(0).await.map_err(|error| error.to_string())?;
        match KvClient::new(channel).compact(CompactionRequest { revision, physical: true }).await {
            Ok(_) => Ok(()),
            // An earlier attempt succeeded, but its answer was lost.
            Err(status) if status.code() == Code::OutOfRange => Ok(()),
            Err(status) => Err(status.to_string()),
        }
    })
    .await;
}

/// Waits until no key of the writers has a lease. After that, no key changes without a write. The masters have other leases.
async fn wait_for_leases_to_end(access: &Access) {
    until("the end of the writers' leases", TIMEOUT, || async {
        let channel = access.connect(0).await.map_err(|error| error.to_string())?;
        let mut client = LeaseClient::new(channel);
        let answer = client.lease_leases(LeaseLeasesRequest {}).await;
        for lease in answer.map_err(|error| error.to_string())?.into_inner().leases {
            let request = LeaseTimeToLiveRequest { id: lease.id, keys: true };
            let held = client.lease_time_to_live(request).await.map_err(|error| error.to_string())?.into_inner().keys;
            if held.iter().any(|key| key.starts_with(b"w/")) {
                return Err(format!("lease {:x} is left", lease.id));
            }
        }
        Ok(())
    })
    .await;
}

/// Watchers with all kinds of options. Those in one list share a stream.
fn wishes() -> Vec<Vec<Wish>> {
    let without = |kind: EventKind, wish: Wish| Wish { without: vec![kind], ..wish };
    let one = |name, key: &str| Wish { wants_previous: false, ..Wish::of(name, Keys::one(key)) };
    vec![
        vec![Wish { fragments: true, ..Wish::of("all with fragments", all()) }],
        vec![Wish { start: 1, ..Wish::of("all from the beginning", all()) }, one("one key", "w/k2")],
        vec![
            without(EventKind::Put, Wish::of("deletes", all())),
            without(EventKind::Delete, Wish { fragments: true, ..Wish::of("puts", all()) }),
            Wish::of("a part", Keys::between("w/k2", "w/k5")),
        ],
        vec![Wish { wants_previous: false, ..Wish::of("all without previous values", all()) }],
        vec![without(EventKind::Put, one("deletes of one key", "w/k4")), Wish::of("to the end", Keys::between("w/k6", "\0"))],
        vec![Wish::of("nothing", Keys::between("x/", "x0"))],
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_have_all_nine_properties() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    let access = access(&cluster);
    let mut recorders = Vec::new();
    for (number, wishes) in wishes().into_iter().enumerate() {
        let count = wishes.len();
        let mut recorder = Recorder::start(&access, number, wishes);
        recorder.ready(count).await.expect("the watchers are created");
        recorders.push(recorder);
    }
    let (stop, origin) = (CancellationToken::new(), Instant::now());
    let writers: Vec<_> =
        (0..WRITERS).map(|number| tokio::spawn(Writer::new(&access, PREFIX, number, origin).run(stop.clone()))).collect();
    let mut large = Writer::new(&access, PREFIX, WRITERS, origin);
    sleep(PHASE).await;
    large.put_large(&["large1", "large2"], LARGE_BYTES).await;
    large.put_large(&["large1", "large2"], LARGE_BYTES).await;

    // Watchers of the leader continue at another member.
    let leader = cluster.leader().await;
    cluster.kill_at_once(std::slice::from_ref(&leader));
    sleep(PHASE).await;
    cluster.up();
    recorders.push(Recorder::start(&access, 1, vec![Wish { start: 1, ..Wish::of("all from the past", all()) }]));

    // Read the history before it is compacted. A watcher that starts later must continue after the compacted revision.
    let compacted = revision(&access).await;
    let mut reference = read_changes(&access, 0, all_from(1), compacted).await.expect("a member answers");
    compact(&access, compacted).await;
    let mut late = Recorder::start(&access, 2, vec![Wish { start: 1, ..Wish::of("all from before the compaction", all()) }]);
    late.ready(1).await.expect("the watcher is created");
    recorders.push(late);
    sleep(PHASE).await;

    stop.cancel();
    let mut operations = large.operations();
    for writer in writers {
        operations.extend(writer.await.expect("a writer does not panic"));
    }
    wait_for_leases_to_end(&access).await;
    let last = revision(&access).await;
    reference.extend(read_changes(&access, 1, all_from(compacted + 1), last).await.expect("a member answers"));
    let mut watchers = Vec::new();
    for recorder in recorders {
        watchers.extend(recorder.finish(last).await.expect("the watcher gets all events"));
    }

    let history = History { reference, operations, watchers };
    let coverage = Coverage::of(&history);
    assert_eq!(coverage.missing(), Vec::<&str>::new(), "too little happened: {coverage:?}");
    let violations = check(&history).expect("the store's history agrees with the writers' operations");
    let violations: Vec<String> = violations.iter().map(|violation| violation.to_string().chars().take(1000).collect()).collect();
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
    println!("{} operations, {coverage:?}", history.operations.len());
}

//! Data directories and snapshots that released binaries wrote. `tests/released/record.sh` made them, and says what they contain.

use std::{fs, process::Command, sync::Arc};

use tempfile::TempDir;
use tokio::net::TcpListener;
use trireme_consensus::{Consensus, LOG_DIR, Limits, MasterConfig, Member, Restore, STATE_DIR, restore};
use trireme_primitives::member::MemberId;
use trireme_storage::{
    engine::{
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    model::{KeyRange, KeyValue, LeaseId, RangeRequest, Revision},
    store::{Leases, Store},
};
use trireme_transport::certificates::peer_dns_name;

use crate::cluster::{Cluster, Disk, eventually, id, test_timing, write};

const RELEASES: [&str; 3] = ["0.1.0", "0.2.0", "0.3.0"];
const NAME: &str = "master-1";

struct Fixture(TempDir);

impl Fixture {
    fn unpack(release: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive = std::env::current_dir().unwrap().join(format!("tests/released/{release}.tar.gz"));
        assert!(Command::new("tar").arg("-xzf").arg(archive).current_dir(&dir).status().unwrap().success());
        Self(dir)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap().trim_end().to_owned()
    }

    fn disk(&self) -> Disk {
        let log = SegmentEngine::open(self.0.path().join(LOG_DIR)).unwrap();
        let state = RocksEngine::open(self.0.path().join(STATE_DIR), RocksOptions::for_state()).unwrap();
        Disk { log: Arc::new(log), state: Arc::new(state) }
    }

    fn member_id(&self) -> MemberId {
        MemberId::of_initial_master(&self.text("cluster-id"), NAME)
    }

    /// Starts the only master of the fixture's cluster, with new certificates.
    async fn start(&self, disk: &Disk, listener: TcpListener) -> Arc<Consensus> {
        let (cluster, _) = Cluster::prepare(1, test_timing(), Limits::default(), |_| disk.clone()).await;
        let cluster_id = self.text("cluster-id");
        let config = MasterConfig {
            member_id: self.member_id(),
            name: NAME.to_owned(),
            members: vec![(self.member_id(), member_at(&listener))],
            tls: cluster.ca.keys(&peer_dns_name(&cluster_id)),
            cluster_id,
            ..cluster.config(id(1), listener)
        };
        let member = Consensus::start(config).await.unwrap();
        eventually("the log is applied", || async { member.read_barrier().await.ok() }).await;
        member
    }
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

fn member_at(listener: &TcpListener) -> Member {
    Member::new(NAME, "zone-a", listener.local_addr().unwrap().to_string())
}

async fn all_keys(member: &Consensus, revision: Option<Revision>) -> Vec<KeyValue> {
    let everything = KeyRange::Span { start: vec![0].into(), end: vec![u8::MAX].into() };
    member.range(RangeRequest { revision, ..RangeRequest::new(everything) }).await.unwrap().key_values
}

/// A line of `keys.tsv`.
fn line(one: &KeyValue) -> String {
    let key = String::from_utf8_lossy(&one.key);
    format!("{}\t{}\t{}\t{}\t{key}", one.create_revision.0, one.mod_revision.0, one.version, one.value.len())
}

fn assert_keeps_its_lease(member: &Consensus, keys: &[KeyValue]) {
    let lease: LeaseId = keys.iter().find(|one| one.key == "leased").unwrap().lease;
    assert!(keys.iter().all(|one| one.key != "expired"));
    assert!(member.leases().iter().all(|lease| lease.ttl_seconds != 2), "the lease that expired is back");
    let (lease, attached) = member.lease(lease).unwrap();
    assert_eq!((lease.ttl_seconds, attached), (1_000_000, vec!["leased".into()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn released_data_directories_open_with_every_key_at_its_revision() {
    for release in RELEASES {
        let fixture = Fixture::unpack(release);
        let revision = Revision(fixture.text("revision").parse().unwrap());
        let disk = fixture.disk();
        // The second start finds the records of both versions.
        for _ in 0..2 {
            let member = fixture.start(&disk, listen().await).await;
            let keys = all_keys(&member, Some(revision)).await;
            assert_eq!(keys.iter().map(line).collect::<Vec<_>>().join("\n"), fixture.text("keys.tsv"), "{release}");
            assert_keeps_its_lease(&member, &keys);
            let members: Vec<_> = member.status().members.into_iter().map(|one| (one.member_id, one.member.name)).collect();
            assert_eq!(members, [(fixture.member_id(), NAME.to_owned())]);
            write(&member, "new", "value").await.unwrap();
            member.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_snapshots_are_restored() {
    for release in RELEASES {
        let fixture = Fixture::unpack(release);
        let listener = listen().await;
        let (log, state) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let disk = Disk {
            log: Arc::new(SegmentEngine::open(log.path()).unwrap()),
            state: Arc::new(RocksEngine::open(state.path(), RocksOptions::for_state()).unwrap()),
        };
        let target = Restore {
            cluster_id: &fixture.text("cluster-id"),
            member_id: fixture.member_id(),
            members: vec![(fixture.member_id(), member_at(&listener))],
            bump_revision: 1000,
            log_engine: disk.log.clone(),
            state_engine: disk.state.clone(),
        };
        restore(target, &mut fs::File::open(fixture.0.path().join("snapshot")).unwrap()).unwrap();
        let member = fixture.start(&disk, listener).await;
        let keys = all_keys(&member, None).await;
        // The cluster's own loops went on writing before the snapshot, so only the revisions of creation are compared.
        let recorded = fixture.text("keys.tsv");
        for fields in recorded.lines().map(|line| line.split('\t').collect::<Vec<_>>()) {
            let created = keys.iter().find(|one| one.key == fields[4]).map(|one| one.create_revision.0.to_string());
            assert_eq!(created.as_deref(), Some(fields[0]), "{release}: {}", fields[4]);
        }
        assert_keeps_its_lease(&member, &keys);
        member.stop().await;
    }
}

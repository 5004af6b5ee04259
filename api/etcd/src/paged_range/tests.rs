//! Responses in pages: they equal the unpaged response, read only what is needed, and hold little memory.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use proptest::prelude::*;
use prost::Message;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Status, body::Body};
use trireme_storage::{
    command::Command,
    content::Content,
    local::LocalStore,
    model::{KeyRange, Operation, RangeContent, RangeRequest, RangeResult, Revision, Transaction, TransactionResult},
    rows::{Row, RowVisitor},
    store::{Store, StoreError, Watch},
};

use super::{PageBytes, RangeSizeCache, start};
use crate::{
    convert,
    error::EtcdError,
    proto::etcdserverpb::{RangeResponse, ResponseHeader},
};

const SMALL_PAGES: PageBytes = PageBytes { first: 300, following: 100 };

/// Stops a scan at a row until the test resumes it.
struct Pause {
    row: u64,
    reached: oneshot::Sender<()>,
    resume: std::sync::mpsc::Receiver<()>,
}

/// A store that counts the rows and bytes that scans visit.
struct CountingStore {
    store: LocalStore,
    sizes: Arc<RangeSizeCache>,
    rows: AtomicU64,
    bytes: AtomicU64,
    pause: Mutex<Option<Pause>>,
    /// Receives a message after each scan.
    scan_ended: Mutex<Option<mpsc::UnboundedSender<()>>>,
}

impl CountingStore {
    fn new() -> Arc<Self> {
        let store = LocalStore::in_memory().unwrap();
        Arc::new(Self {
            store,
            sizes: Arc::default(),
            rows: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            pause: Mutex::default(),
            scan_ended: Mutex::default(),
        })
    }

    fn write(&self, operations: Vec<Operation>) {
        self.store.apply(Command::Transact(Transaction { success: operations, ..Transaction::default() })).unwrap();
    }

    /// Puts `keys` keys, each with a value of `value_bytes` bytes.
    fn fill(&self, keys: u64, value_bytes: usize) {
        self.write((0..keys).map(|number| Operation::put(format!("k{number:06}"), vec![7; value_bytes])).collect());
    }

    async fn start(self: &Arc<Self>, request: RangeRequest, pages: PageBytes) -> Result<Body, EtcdError> {
        start(self.clone(), self.sizes.clone(), request, pages, header).await
    }
}

fn header(revision: Revision) -> Option<ResponseHeader> {
    Some(ResponseHeader { cluster_id: 1, member_id: 2, revision: convert::signed(revision.0), raft_term: 3 })
}

#[async_trait]
impl Store for CountingStore {
    async fn transact(&self, transaction: Transaction) -> Result<TransactionResult, StoreError> {
        self.store.transact(transaction).await
    }

    async fn read_barrier(&self) -> Result<Revision, StoreError> {
        self.store.read_barrier().await
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResult, StoreError> {
        self.store.range(request).await
    }

    fn visit(&self, range: &KeyRange, revision: Option<Revision>, visitor: &mut RowVisitor<'_>) -> Result<Revision, StoreError> {
        let visited = self.store.visit(range, revision, &mut |row: Row<'_>| {
            let number = self.rows.fetch_add(1, Ordering::SeqCst) + 1;
            self.bytes.fetch_add((row.key.len() + row.value.len()) as u64, Ordering::SeqCst);
            if let Some(pause) = self.pause.lock().take_if(|pause| pause.row == number) {
                pause.reached.send(()).unwrap();
                pause.resume.recv().unwrap();
            }
            visitor(row)
        });
        if let Some(scan_ended) = self.scan_ended.lock().as_ref() {
            let _ = scan_ended.send(());
        }
        visited
    }

    async fn watch(&self, from: Revision) -> Result<Box<dyn Watch>, StoreError> {
        self.store.watch(from).await
    }

    async fn compact(&self, revision: Revision) -> Result<(), StoreError> {
        self.store.compact(revision).await
    }

    async fn content_at(&self, revision: Revision) -> Result<Content, StoreError> {
        self.store.content_at(revision).await
    }

    fn revision(&self) -> Revision {
        self.store.revision()
    }

    fn compacted_revision(&self) -> Revision {
        self.store.compacted_revision()
    }
}

/// Receives a whole body. Returns its bytes and its status. Calls `after_frame` with the number of received bytes after each data
/// frame.
async fn receive(mut body: Body, mut after_frame: impl FnMut(usize)) -> (Vec<u8>, Status) {
    let mut bytes = Vec::new();
    loop {
        let frame = body.frame().await.expect("a response ends with a status").unwrap();
        match frame.into_data() {
            Ok(data) => {
                bytes.extend_from_slice(&data);
                after_frame(bytes.len());
            }
            Err(frame) => {
                let status = Status::from_header_map(&frame.into_trailers().unwrap()).unwrap();
                assert!(body.frame().await.is_none(), "nothing follows the status");
                return (bytes, status);
            }
        }
    }
}

/// The message without gRPC's prefix.
fn message(bytes: Vec<u8>) -> Vec<u8> {
    let mut bytes = Bytes::from(bytes);
    assert_eq!(bytes.get_u8(), 0, "not compressed");
    assert_eq!(bytes.get_u32() as usize, bytes.len(), "the message has the announced length");
    bytes.to_vec()
}

/// The message of a response that is read without pages.
async fn unpaged(store: &CountingStore, request: RangeRequest) -> Vec<u8> {
    let found = store.range(request).await.unwrap();
    let kvs = found.key_values.into_iter().map(convert::key_value).collect();
    RangeResponse { header: header(found.revision), kvs, more: found.more, count: convert::signed(found.count) }.encode_to_vec()
}

/// A key, and the size of the value to put, or `None` to delete the key.
type Change = (u8, Option<usize>);

fn changes(max_value_bytes: usize) -> impl Strategy<Value = Vec<Change>> {
    prop::collection::vec((0..40_u8, prop::option::weighted(0.8, 0..max_value_bytes)), 1..80)
}

fn apply(store: &CountingStore, (key, value): Change) {
    let key = format!("k{key:02}");
    store.write(vec![match value {
        Some(bytes) => Operation::put(key, vec![b'v'; bytes]),
        None => Operation::delete(key),
    }]);
}

fn requests() -> impl Strategy<Value = RangeRequest> {
    let range = prop_oneof![
        Just(KeyRange::all()),
        Just(KeyRange::Span { start: "k05".into(), end: "k30".into() }),
        Just(KeyRange::Span { start: "k3".into(), end: "k2".into() }),
    ];
    let content =
        prop::sample::select(vec![RangeContent::Values, RangeContent::Values, RangeContent::KeysOnly, RangeContent::CountOnly]);
    (range, prop::option::of(0..30_u64), content).prop_map(|(range, limit, content)| RangeRequest {
        limit,
        content,
        ..RangeRequest::new(range)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    /// Pages of any size give the same bytes as an unpaged response, at the newest and at older revisions, and with
    /// concurrent writes.
    #[test]
    fn pages_equal_the_unpaged_response(
        before in changes(120),
        during in changes(120),
        request in requests(),
        older in prop::option::of(any::<prop::sample::Index>()),
        first in 1..900_usize,
        following in 1..400_usize,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let store = CountingStore::new();
            before.into_iter().for_each(|change| apply(&store, change));
            let revision = older.map(|index| Revision(index.index(store.revision().0 as usize + 1) as u64));
            let request = RangeRequest { revision, ..request };
            let mut during = during.into_iter();
            // From the second time on, the size of the range may be cached for an earlier revision.
            for _ in 0..3 {
                let expected = unpaged(&store, request.clone()).await;
                let body = store.start(request.clone(), PageBytes { first, following }).await.unwrap();
                let (bytes, status) = receive(body, |_| during.by_ref().take(7).for_each(|change| apply(&store, change))).await;
                prop_assert_eq!(status.code(), Code::Ok);
                prop_assert!(message(bytes) == expected);
                during.by_ref().take(3).for_each(|change| apply(&store, change));
            }
            Ok(())
        })?;
    }
}

/// Tries every page size around the size of the response, where a second page starts to be necessary.
#[tokio::test]
async fn no_row_is_lost_or_repeated_between_pages() {
    let store = CountingStore::new();
    store.fill(12, 40);
    let request = RangeRequest::new(KeyRange::all());
    let expected = unpaged(&store, request.clone()).await;
    for first in expected.len() - 130..expected.len() + 10 {
        let body = store.start(request.clone(), PageBytes { first, following: 50 }).await.unwrap();
        let (bytes, status) = receive(body, |_| ()).await;
        assert_eq!((status.code(), message(bytes) == expected), (Code::Ok, true), "a first page of {first} bytes");
    }
}

#[tokio::test]
async fn a_compaction_during_the_response_ends_it_with_etcds_error() {
    let store = CountingStore::new();
    store.fill(100, 50);
    let expected = unpaged(&store, RangeRequest::new(KeyRange::all())).await;
    let body = store.start(RangeRequest::new(KeyRange::all()), SMALL_PAGES).await.unwrap();
    let mut is_compacted = false;
    let (bytes, status) = receive(body, |_| {
        if !std::mem::replace(&mut is_compacted, true) {
            store.write(vec![Operation::put("k000050", "new")]);
            store.store.apply(Command::Compact(Revision(2))).unwrap();
        }
    })
    .await;
    let message = "etcdserver: mvcc: required revision has been compacted";
    assert_eq!((status.code(), status.message()), (Code::OutOfRange, message));
    assert!(bytes.len() < expected.len() && expected.starts_with(&bytes[5..]), "the response is correct up to where it ends");
}

#[tokio::test]
async fn compacted_and_future_revisions_fail_before_the_response_starts() {
    let store = CountingStore::new();
    store.fill(3, 10);
    store.write(vec![Operation::put("k", "v")]);
    store.store.apply(Command::Compact(Revision(2))).unwrap();
    for (revision, error) in [(1, EtcdError::Compacted), (9, EtcdError::FutureRevision)] {
        let refused = store.start(RangeRequest::new(KeyRange::all()).at(Revision(revision)), SMALL_PAGES).await;
        assert_eq!(refused.err(), Some(error));
    }
}

/// The second request reads only pages. After many changes, or after a compaction of the cached revision, the whole range is
/// scanned again.
#[tokio::test]
async fn a_range_with_a_cached_size_is_not_scanned_again() {
    let store = CountingStore::new();
    store.fill(1000, 10);
    let mut rows = Vec::new();
    for round in 0..4 {
        match round {
            1 => store.write(vec![Operation::put("k000500", "longer than it was")]),
            2 => (0..1001).for_each(|_| store.write(vec![Operation::put("k000400", "x")])),
            3 => {
                ["k000998", "k000999"].into_iter().for_each(|key| store.write(vec![Operation::delete(key)]));
                let newest = store.store.revision();
                store.store.apply(Command::Compact(newest)).unwrap();
            }
            _ => {}
        }
        let expected = unpaged(&store, RangeRequest::new(KeyRange::all())).await;
        store.rows.store(0, Ordering::SeqCst);
        let body = store.start(RangeRequest::new(KeyRange::all()), SMALL_PAGES).await.unwrap();
        let (bytes, status) = receive(body, |_| ()).await;
        assert_eq!((status.code(), message(bytes) == expected), (Code::Ok, true));
        rows.push(store.rows.load(Ordering::SeqCst));
    }
    let [first, second, third, fourth] = rows[..] else { panic!("four rounds") };
    assert!(first > second + 900 && third > second + 900, "{rows:?}");
    assert!(fourth > second + 900, "the cached revision is compacted: {rows:?}");
}

/// Memory holds the first page, or later the page that is being sent and the next one.
#[tokio::test]
async fn a_response_to_a_slow_client_needs_little_memory() {
    let store = CountingStore::new();
    store.fill(2000, 1000);
    let pages = PageBytes { first: 100_000, following: 50_000 };
    let body = store.start(RangeRequest::new(KeyRange::all()), pages).await.unwrap();
    // The first scan visits every row, but keeps only one page.
    let visited = store.bytes.swap(0, Ordering::SeqCst);
    assert!(visited > 2_000_000);
    let mut pages_read = Vec::new();
    let (bytes, status) = receive(body, |received| {
        // Gives the reader time for the next page. It must not read the one after that.
        std::thread::sleep(Duration::from_millis(1));
        let read = pages.first as u64 + store.bytes.load(Ordering::SeqCst);
        let held = read.saturating_sub(received as u64);
        assert!(held <= (pages.first + 2 * pages.following) as u64, "{held} bytes are in memory after {received}");
        pages_read.push(read);
    })
    .await;
    assert_eq!((status.code(), message(bytes).len() > 2_000_000), (Code::Ok, true));
    assert!(pages_read.windows(2).filter(|reads| reads[0] < reads[1]).count() > 10, "the range is read while it is sent");
}

/// Pauses the next scan at a row. Returns a receiver for when it gets there, and a sender that resumes it.
fn pause_at(store: &CountingStore, row: u64) -> (oneshot::Receiver<()>, std::sync::mpsc::Sender<()>) {
    let (reached, is_reached) = oneshot::channel();
    let (sender, resume) = std::sync::mpsc::channel();
    *store.pause.lock() = Some(Pause { row, reached, resume });
    (is_reached, sender)
}

#[tokio::test]
async fn a_scan_stops_when_the_client_disconnects() {
    let store = CountingStore::new();
    store.fill(50_000, 10);
    let (scan_ended, mut scans) = mpsc::unbounded_channel();
    *store.scan_ended.lock() = Some(scan_ended);
    // Before the response starts.
    let (reached, resume) = pause_at(&store, 5000);
    tokio::select! {
        _ = store.start(RangeRequest::new(KeyRange::all()), SMALL_PAGES) => panic!("the scan did not pause"),
        reached = reached => reached.unwrap(),
    }
    resume.send(()).unwrap();
    scans.recv().await.unwrap();
    assert!(store.rows.swap(0, Ordering::SeqCst) < 5000 + 1025, "the scan stops early");
    // While the response is sent: the first scan visits all rows, and the read of the second page, which has all the others, is
    // cancelled.
    let (reached, resume) = pause_at(&store, 55_000);
    let pages = PageBytes { first: 100, following: 16 << 20 };
    let body = store.start(RangeRequest::new(KeyRange::all()), pages).await.unwrap();
    reached.await.unwrap();
    drop(body);
    resume.send(()).unwrap();
    scans.recv().await.unwrap();
    scans.recv().await.unwrap();
    assert!(store.rows.load(Ordering::SeqCst) < 55_000 + 1025, "the read of the second page stops early");
}

//! Watchers on streams.

use std::{collections::HashMap, time::Duration};

use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use trireme_etcd::proto::{
    etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
        WatchResponse, watch_create_request::FilterType, watch_request::RequestUnion,
    },
    mvccpb::{Event, event::EventType},
};

use crate::service::{Service, by_administrator};

/// A stream and its client.
struct Client {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Client {
    async fn open(service: &Service) -> Self {
        let (requests, outgoing) = mpsc::unbounded_channel();
        let responses = service.watches().watch(UnboundedReceiverStream::new(outgoing)).await.unwrap().into_inner();
        Self { requests, responses }
    }

    fn send(&self, request: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    }

    async fn next(&mut self) -> WatchResponse {
        let response = tokio::time::timeout(Duration::from_secs(10), self.responses.message()).await;
        response.expect("a response comes in time").unwrap().expect("the stream goes on")
    }

    /// Creates a watcher, and returns its id.
    async fn create(&mut self, request: WatchCreateRequest) -> i64 {
        self.send(RequestUnion::CreateRequest(request));
        let response = self.next().await;
        assert!(response.created && !response.canceled && response.events.is_empty(), "{response:?}");
        response.watch_id
    }

    /// The next events, of any number of responses, one line each.
    async fn events(&mut self, count: usize) -> Vec<String> {
        let mut lines = Vec::new();
        while lines.len() < count {
            let response = self.next().await;
            assert!(!response.events.is_empty(), "{response:?}");
            let through = response.header.unwrap().revision;
            assert!(response.events.iter().all(|event| event.kv.as_ref().unwrap().mod_revision <= through));
            lines.extend(response.events.iter().map(|event| format!("{}: {}", response.watch_id, line(event))));
        }
        lines
    }
}

fn line(event: &Event) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kv = event.kv.as_ref().unwrap();
    let kind = if event.r#type() == EventType::Put { "put" } else { "delete" };
    let previous = event.prev_kv.as_ref().map(|previous| format!(" after {}", text(&previous.value)));
    format!("{kind} {}={}@{}{}", text(&kv.key), text(&kv.value), kv.mod_revision, previous.unwrap_or_default())
}

fn prefix(key: &'static str, end: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), range_end: end.into(), ..WatchCreateRequest::default() }
}

async fn delete(service: &Service, key: &'static str) {
    service.key_values().delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }).await.unwrap();
}

#[tokio::test]
async fn watchers_of_one_stream_get_what_each_asked_for() {
    let service = Service::new();
    service.put("a1", "1").await;
    let mut client = Client::open(&service).await;
    let past = WatchCreateRequest { start_revision: 1, prev_kv: true, ..prefix("a", "b") };
    assert_eq!(client.create(past).await, 0);
    assert_eq!(client.events(1).await, ["0: put a1=1@1"]);
    let no_puts = WatchCreateRequest { filters: vec![FilterType::Noput.into()], watch_id: 9, ..prefix("a", "b") };
    assert_eq!(client.create(no_puts).await, 9);
    let one = WatchCreateRequest { filters: vec![FilterType::Nodelete.into()], ..prefix("b1", "") };
    assert_eq!(client.create(one).await, 1);
    // Not for anyone.
    service.put("c", "1").await;
    service.put("a1", "2").await;
    delete(&service, "a1").await;
    service.put("b1", "3").await;
    delete(&service, "b1").await;
    let mut events = client.events(4).await;
    events.sort();
    assert_eq!(events, ["0: delete a1=@4 after 2", "0: put a1=2@3 after 1", "1: put b1=3@5", "9: delete a1=@4"]);

    // The ninth says no more; the id may be given again, while those in use may not.
    client.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 9 }));
    let canceled = client.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.compact_revision), (9, true, 0));
    client.send(RequestUnion::CreateRequest(WatchCreateRequest { watch_id: 1, ..prefix("a", "b") }));
    let refused = client.next().await;
    assert!(refused.created && refused.canceled);
    assert_eq!((refused.watch_id, refused.cancel_reason.as_str()), (-1, "mvcc: duplicate watch ID provided on the WatchStream"));
    client.send(RequestUnion::CreateRequest(prefix("b", "a")));
    assert_eq!(client.next().await.cancel_reason, "mvcc: watcher range is empty");
    client.send(RequestUnion::CreateRequest(prefix("/registry/core/secrets/", "")));
    let denied = client.next().await;
    assert!(denied.created && denied.canceled);
    assert_eq!(denied.cancel_reason, "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
    assert_eq!(client.create(WatchCreateRequest { watch_id: 9, ..prefix("z", "") }).await, 9);
    service.put("z", "1").await;
    assert_eq!(client.events(1).await, ["9: put z=1@7"]);
}

#[tokio::test]
async fn a_watcher_of_a_compacted_revision_is_canceled_with_the_revision_to_begin_at() {
    let service = Service::new();
    for number in 0..6 {
        service.put("k", &number.to_string()).await;
    }
    service.key_values().compact(by_administrator(CompactionRequest { revision: 4, physical: false })).await.unwrap();
    let mut client = Client::open(&service).await;
    client.create(WatchCreateRequest { start_revision: 2, ..prefix("k", "") }).await;
    let canceled = client.next().await;
    assert_eq!((canceled.watch_id, canceled.canceled, canceled.compact_revision), (0, true, 4));
    // The stream goes on, and a watcher at the compaction point is told everything since.
    assert_eq!(client.create(WatchCreateRequest { start_revision: 4, ..prefix("k", "") }).await, 1);
    assert_eq!(client.events(3).await, ["1: put k=3@4", "1: put k=4@5", "1: put k=5@6"]);
}

#[tokio::test]
async fn a_watcher_may_wait_for_a_revision_in_the_future() {
    let service = Service::new();
    let mut client = Client::open(&service).await;
    client.create(WatchCreateRequest { start_revision: 3, ..prefix("k", "") }).await;
    for number in 0..4 {
        service.put("k", &number.to_string()).await;
    }
    assert_eq!(client.events(2).await, ["0: put k=2@3", "0: put k=3@4"]);
}

#[tokio::test]
async fn progress_is_told_after_everything_before_it() {
    let service = Service::new();
    let mut client = Client::open(&service).await;
    client.create(prefix("k", "")).await;
    client.create(prefix("other", "")).await;
    for number in 0..50 {
        service.put("k", &number.to_string()).await;
    }
    client.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    let mut seen = 0;
    loop {
        let response = client.next().await;
        if response.watch_id == -1 {
            assert_eq!(response.header.unwrap().revision, 50);
            break;
        }
        seen += response.events.len();
    }
    assert_eq!(seen, 50);
}

#[tokio::test]
async fn progress_is_not_told_before_the_history_of_a_watcher_that_was_created_since_it_was_asked_for() {
    const REVISIONS: i64 = 400;
    /// Where the first watcher starts, so that it is done before the second.
    const HALF: i64 = REVISIONS / 2;
    let service = Service::new();
    let value = "x".repeat(130 << 10);
    for _ in 0..REVISIONS {
        service.put("k", &value).await;
    }
    let mut client = Client::open(&service).await;
    let history = |start_revision| RequestUnion::CreateRequest(WatchCreateRequest { start_revision, ..prefix("k", "") });
    // What the first watcher has to say does not fit into the queue, so that the response waits while the second is created.
    client.send(history(HALF + 1));
    client.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    client.send(history(1));
    let mut seen = HashMap::new();
    loop {
        let response = client.next().await;
        if response.watch_id == -1 {
            break;
        }
        *seen.entry(response.watch_id).or_insert(0) += response.events.len() as i64;
    }
    assert_eq!(seen, HashMap::from([(0, HALF), (1, REVISIONS)]));
}

#[tokio::test(start_paused = true)]
async fn requests_for_progress_of_a_client_that_does_not_read_pile_up_nothing() {
    let service = Service::new();
    let mut client = Client::open(&service).await;
    for _ in 0..5000 {
        client.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }
    // The clock stands still, so that this ends when nobody has anything more to do.
    tokio::time::sleep(Duration::from_secs(1)).await;
    client.send(RequestUnion::CreateRequest(prefix("k", "")));
    let mut responses = 0;
    while !client.next().await.created {
        responses += 1;
    }
    assert!((1..300).contains(&responses), "{responses}");
}

#[tokio::test(start_paused = true)]
async fn an_idle_watcher_that_asked_for_it_is_told_its_progress() {
    let service = Service::with_progress_period(Duration::from_secs(5));
    let mut client = Client::open(&service).await;
    client.create(WatchCreateRequest { progress_notify: true, ..prefix("k", "") }).await;
    service.put("other", "1").await;
    let told = client.next().await;
    assert!(told.events.is_empty() && !told.canceled && !told.created);
    assert_eq!((told.watch_id, told.header.unwrap().revision), (0, 1));
}

#[tokio::test]
async fn large_responses_are_split_for_those_who_take_fragments() {
    let service = Service::new();
    let value = "x".repeat(900_000);
    let keys = ["k1", "k2", "k3"];
    // One revision of three keys.
    let operations = keys.map(|key| trireme_storage::model::Operation::put(key, value.clone()));
    let transaction = trireme_storage::model::Transaction { success: operations.into(), ..Default::default() };
    service.store.apply(trireme_storage::command::Command::Transact(transaction)).unwrap();
    let mut client = Client::open(&service).await;
    client.create(WatchCreateRequest { start_revision: 1, fragment: true, ..prefix("k", "l") }).await;
    let mut fragments = Vec::new();
    loop {
        let response = client.next().await;
        fragments.push((response.events.len(), response.fragment));
        if !response.fragment {
            break;
        }
    }
    assert_eq!(fragments, [(1, true), (1, true), (1, false)]);
}

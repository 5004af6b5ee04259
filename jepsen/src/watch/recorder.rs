//! Watchers over the etcd API that record what they receive, for the checkers of [`super`]. When a stream breaks, they resume at
//! another member.

use std::{collections::HashMap, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use tokio::{sync::watch, task::JoinHandle, time::interval};
use tonic::Streaming;
use trireme_etcd::proto::{
    etcdserverpb::{
        WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse, watch_client::WatchClient,
        watch_create_request::FilterType, watch_request::RequestUnion,
    },
    mvccpb,
};

use super::history::{Event, EventKind, KeyState, Keys, Response, Revision, Session, SessionEnd, Watcher, shortened};
use crate::access::Access;

/// How often a watcher requests a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(300);
/// The pause between two attempts to connect.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The timeout for the creation of watchers, and for the last events after the last change.
const LAST_EVENTS_TIMEOUT: Duration = Duration::from_secs(60);
/// The size limit of responses to watchers that accept no fragments.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// The options of a watcher.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    pub name: &'static str,
    pub keys: Keys,
    pub without: Vec<EventKind>,
    pub wants_previous: bool,
    pub start: Revision,
    pub fragments: bool,
    /// Whether it requests progress notifications. Otherwise only events show its progress.
    pub asks_progress: bool,
}

impl WatchOptions {
    /// All events of these keys from now on.
    pub fn new(name: &'static str, keys: Keys) -> Self {
        Self { name, keys, without: Vec::new(), wants_previous: true, start: 0, fragments: false, asks_progress: true }
    }
}

/// Running watchers that share a stream.
pub struct Recorder {
    task: JoinHandle<Result<Vec<Watcher>>>,
    settled: watch::Sender<Option<Revision>>,
    created: watch::Receiver<usize>,
}

impl Recorder {
    /// Starts the watchers, first at the member with this number.
    pub fn start(access: &Access, member: usize, options: Vec<WatchOptions>) -> Self {
        let (settled, stop) = watch::channel(None);
        let (creations, created) = watch::channel(0);
        let group = WatcherGroup {
            access: access.clone(),
            member,
            watchers: options.iter().map(new_watcher).collect(),
            options,
            running: HashMap::new(),
            next_id: 1,
            creations,
        };
        Self { task: tokio::spawn(group.run(stop)), settled, created }
    }

    /// Waits until `count` watchers have been created.
    ///
    /// # Errors
    /// When a response is invalid, or the watchers are not created in time.
    pub async fn ready(&mut self, count: usize) -> Result<()> {
        let created = tokio::time::timeout(LAST_EVENTS_TIMEOUT, self.created.wait_for(|created| *created >= count)).await;
        match created.map(|created| created.is_ok()) {
            Ok(true) => Ok(()),
            Ok(false) => (&mut self.task).await?.and_then(|_| bail!("the watchers ended too early")),
            Err(_) => bail!("{count} watchers were not created within {LAST_EVENTS_TIMEOUT:?}"),
        }
    }

    /// Waits until all events up to `last`, the last change, have come. Returns what was recorded.
    ///
    /// # Errors
    /// When they do not come in time, or a response is invalid.
    pub async fn finish(mut self, last: Revision) -> Result<Vec<Watcher>> {
        self.settled.send_replace(Some(last));
        let ended = tokio::time::timeout(LAST_EVENTS_TIMEOUT, &mut self.task).await;
        ended.map_err(|_| anyhow!("not all events up to revision {last} came within {LAST_EVENTS_TIMEOUT:?}"))??
    }
}

/// Reads all events for `options` from its start revision to `through`, first from the member with this number.
///
/// # Errors
/// When the events do not come in time.
pub async fn read_changes(access: &Access, member: usize, options: WatchOptions, through: Revision) -> Result<Vec<Event>> {
    let watchers = Recorder::start(access, member, vec![options]).finish(through).await?;
    let events = watchers.into_iter().flat_map(|watcher| watcher.sessions).flat_map(|session| session.responses);
    let events = events.flat_map(|response| match response {
        Response::Events { events, .. } => events,
        Response::Progress(_) => Vec::new(),
    });
    Ok(events.filter(|event| event.revision() <= through).collect())
}

fn new_watcher(options: &WatchOptions) -> Watcher {
    Watcher {
        name: options.name.to_owned(),
        keys: options.keys.clone(),
        without: options.without.clone(),
        wants_previous: options.wants_previous,
        sessions: Vec::new(),
    }
}

/// A running session.
struct RunningSession {
    watcher: usize,
    /// `None` until the member has created it.
    session: Option<Session>,
    /// The first messages of a fragmented response.
    chunks: Vec<Vec<Event>>,
}

struct WatcherGroup {
    access: Access,
    member: usize,
    options: Vec<WatchOptions>,
    watchers: Vec<Watcher>,
    /// The running sessions, by the watch id on the stream.
    running: HashMap<i64, RunningSession>,
    next_id: i64,
    creations: watch::Sender<usize>,
}

/// The two directions of a stream.
struct Stream {
    requests: Requests,
    responses: Streaming<WatchResponse>,
}

struct Requests(tokio::sync::mpsc::UnboundedSender<WatchRequest>);

impl Requests {
    fn send(&self, request: RequestUnion) {
        // If the stream broke, reading it returns the error.
        let _ = self.0.send(WatchRequest { request_union: Some(request) });
    }
}

impl WatcherGroup {
    async fn run(mut self, mut settled: watch::Receiver<Option<Revision>>) -> Result<Vec<Watcher>> {
        loop {
            if let Some(mut stream) = self.open().await
                && let Some(last) = self.record_responses(&mut stream, &mut settled).await?
            {
                self.end_all_sessions(SessionEnd::Settled(last));
                return Ok(self.watchers);
            }
            self.end_all_sessions(SessionEnd::Broken);
            self.member += 1;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Opens a stream and creates all watchers on it.
    async fn open(&mut self) -> Option<Stream> {
        let channel = self.access.connect(self.member).await.ok()?;
        let (requests, mut queue) = tokio::sync::mpsc::unbounded_channel();
        let outgoing = futures::stream::poll_fn(move |context| queue.poll_recv(context));
        let requests = Requests(requests);
        // etcd sends nothing before the first request.
        for watcher in 0..self.watchers.len() {
            self.create(&requests, watcher);
        }
        let mut client = WatchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let responses = client.watch(outgoing).await.ok()?.into_inner();
        Some(Stream { requests, responses })
    }

    /// Creates a watcher that continues where it stopped.
    fn create(&mut self, requests: &Requests, watcher: usize) {
        let options = &self.options[watcher];
        let start = self.start_revision(watcher);
        let request = WatchCreateRequest {
            key: options.keys.key.clone().into(),
            range_end: options.keys.range_end.clone().into(),
            start_revision: i64::try_from(start).unwrap_or(i64::MAX),
            filters: options.without.iter().map(|kind| filter_without(*kind).into()).collect(),
            prev_kv: options.wants_previous,
            fragment: options.fragments,
            watch_id: self.next_id,
            ..WatchCreateRequest::default()
        };
        self.running.insert(self.next_id, RunningSession { watcher, session: None, chunks: Vec::new() });
        self.next_id += 1;
        requests.send(RequestUnion::CreateRequest(request));
    }

    fn start_revision(&self, watcher: usize) -> Revision {
        let Some(before) = self.watchers[watcher].sessions.last() else { return self.options[watcher].start };
        match before.end {
            SessionEnd::Compacted(oldest) => before.next_revision().max(oldest),
            SessionEnd::Broken | SessionEnd::Settled(_) => before.next_revision(),
        }
    }

    /// Records all responses. Returns `None` when the stream breaks, and the last revision when all events up to it have come.
    async fn record_responses(
        &mut self,
        stream: &mut Stream,
        settled: &mut watch::Receiver<Option<Revision>>,
    ) -> Result<Option<Revision>> {
        let mut ticks = interval(PROGRESS_INTERVAL);
        let mut may_settle = true;
        loop {
            let last = *settled.borrow();
            if let Some(last) = last
                && self.has_received_all(last)
            {
                return Ok(Some(last));
            }
            tokio::select! {
                _ = ticks.tick(), if self.options.iter().all(|options| options.asks_progress) => stream.requests.send(RequestUnion::ProgressRequest(WatchProgressRequest {})),
                changed = settled.changed(), if may_settle => may_settle = changed.is_ok(),
                response = stream.responses.message() => match response {
                    Ok(Some(response)) => self.handle_response(stream, response)?,
                    Ok(None) | Err(_) => return Ok(None),
                },
            }
        }
    }

    fn has_received_all(&self, last: Revision) -> bool {
        let is_complete =
            |running: &RunningSession| running.session.as_ref().is_some_and(|session| session.next_revision() > last);
        self.running.len() == self.watchers.len() && self.running.values().all(is_complete)
    }

    /// Records one response in its watcher's session. Fragments are collected until the last one arrives. A watcher that a
    /// compaction has canceled is created again. A response that breaks the watch protocol is an error.
    fn handle_response(&mut self, stream: &Stream, response: WatchResponse) -> Result<()> {
        let revision = number(response.header.as_ref().map_or(0, |header| header.revision))?;
        if response.watch_id == -1 {
            ensure!(!response.created && !response.canceled, "a watcher is refused: {response:?}");
            // Goes to all watchers on the stream. A session that is not created yet did not exist when this was sent.
            for session in self.running.values_mut().filter_map(|running| running.session.as_mut()) {
                session.responses.push(Response::Progress(revision));
            }
            return Ok(());
        }
        let member = self.access.endpoints[self.member % self.access.endpoints.len()].clone();
        let start = self.running.get(&response.watch_id).map(|running| self.start_revision(running.watcher));
        let Some(running) = self.running.get_mut(&response.watch_id) else {
            bail!("a response for a watcher that was never created, or that has ended: {response:?}")
        };
        if response.created {
            ensure!(running.session.is_none() && response.events.is_empty(), "created twice, or with events: {response:?}");
            let start = start.unwrap_or(0);
            let end = SessionEnd::Broken;
            running.session = Some(Session { member, start, created_at: revision, responses: Vec::new(), end });
            self.creations.send_modify(|created| *created += 1);
            return Ok(());
        }
        let session = running.session.as_mut().with_context(|| format!("a response before the creation: {response:?}"))?;
        if response.canceled {
            ensure!(response.compact_revision > 0, "canceled for another reason than a compaction: {response:?}");
            session.end = SessionEnd::Compacted(number(response.compact_revision)?);
            let watcher = running.watcher;
            self.end_session(response.watch_id);
            self.create(&stream.requests, watcher);
            return Ok(());
        }
        if response.events.is_empty() {
            session.responses.push(Response::Progress(revision));
            return Ok(());
        }
        running.chunks.push(response.events.into_iter().map(event).collect::<Result<_>>()?);
        if !response.fragment {
            let fragments = running.chunks.len() as u64;
            let events = running.chunks.drain(..).flatten().collect();
            session.responses.push(Response::Events { events, fragments });
        }
        Ok(())
    }

    /// Adds a session that has ended to its watcher.
    fn end_session(&mut self, id: i64) {
        let running = self.running.remove(&id);
        if let Some(RunningSession { watcher, session: Some(session), .. }) = running {
            self.watchers[watcher].sessions.push(session);
        }
    }

    fn end_all_sessions(&mut self, end: SessionEnd) {
        for running in self.running.values_mut() {
            if let Some(session) = &mut running.session {
                session.end = end;
            }
        }
        let ids: Vec<i64> = self.running.keys().copied().collect();
        for id in ids {
            self.end_session(id);
        }
    }
}

/// Bytes that are not UTF-8 are replaced. Our writers write text, but other clients may not.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn number(signed: i64) -> Result<u64> {
    u64::try_from(signed).with_context(|| format!("{signed} is not a valid revision or version"))
}

fn state(found: &mvccpb::KeyValue) -> Result<KeyState> {
    Ok(KeyState {
        value: shortened(text(&found.value)),
        create_revision: number(found.create_revision)?,
        mod_revision: number(found.mod_revision)?,
        version: number(found.version)?,
        lease: found.lease,
    })
}

fn event(received: mvccpb::Event) -> Result<Event> {
    let kind = match received.r#type() {
        mvccpb::event::EventType::Put => EventKind::Put,
        mvccpb::event::EventType::Delete => EventKind::Delete,
    };
    let changed = received.kv.as_ref().context("an event without a key")?;
    Ok(Event { kind, key: text(&changed.key), now: state(changed)?, previous: received.prev_kv.as_ref().map(state).transpose()? })
}

/// The filter that leaves out events of this kind.
fn filter_without(kind: EventKind) -> FilterType {
    match kind {
        EventKind::Put => FilterType::Noput,
        EventKind::Delete => FilterType::Nodelete,
    }
}

//! One watch stream: creates and cancels its watchers, and responds to requests for progress.

use std::collections::HashMap;

use tokio::{
    sync::{mpsc, watch},
    task::{JoinHandle, JoinSet},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Streaming;
use trireme_storage::model::{KeyRange, Revision};

use super::{
    queue::{Gone, ResponseQueue},
    watcher::{self, WatcherSpec},
};
use crate::{
    caller::Caller,
    convert,
    error::EtcdError,
    proto::etcdserverpb::{
        WatchCreateRequest, WatchRequest, WatchResponse, watch_create_request::FilterType, watch_request::RequestUnion,
    },
    server::EtcdServer,
};

/// The id in responses that belong to no watcher, or to the whole stream.
const NO_WATCHER: i64 = -1;

/// One watcher of the stream. Ends when it is dropped.
struct Watcher {
    task: JoinHandle<()>,
    /// Every event up to this revision is in the stream's queue.
    reached: watch::Receiver<Revision>,
    stop: DropGuard,
}

struct WatchStream {
    server: EtcdServer,
    caller: Caller,
    responses: ResponseQueue,
    watchers: HashMap<i64, Watcher>,
    next_id: i64,
    /// Where watchers that end by themselves say so.
    ended: mpsc::UnboundedSender<i64>,
    /// Waits until every watcher has sent its events up to the revision of the next progress notification. Empty when none is
    /// due.
    progress: JoinSet<()>,
    /// The revision that this notification reports.
    progress_revision: Revision,
    /// Watchers that were created while the notification was waiting. It speaks for every watcher of the stream, so it waits for
    /// them, too.
    newcomers: Vec<watch::Receiver<Revision>>,
    /// Whether the client asked for progress again while the notification was waiting.
    progress_requested: bool,
}

/// Serves a stream until its client closes it.
pub async fn serve(server: EtcdServer, caller: Caller, mut requests: Streaming<WatchRequest>, responses: ResponseQueue) {
    let (ended, mut endings) = mpsc::unbounded_channel();
    let mut stream = WatchStream {
        server,
        caller,
        responses,
        watchers: HashMap::new(),
        next_id: 0,
        ended,
        progress: JoinSet::new(),
        progress_revision: Revision(0),
        newcomers: Vec::new(),
        progress_requested: false,
    };
    loop {
        tokio::select! {
            () = stream.responses.closed() => return,
            Some(id) = endings.recv() => {
                // Only one that has ended: the id may have been given again.
                if stream.watchers.get(&id).is_some_and(|watcher| watcher.task.is_finished()) {
                    stream.watchers.remove(&id);
                }
            }
            Some(_) = stream.progress.join_next() => if stream.report_progress().await.is_err() {
                return;
            },
            request = requests.message() => match request {
                Ok(Some(request)) => if stream.take(request).await.is_err() {
                    return;
                },
                Ok(None) => break,
                Err(_) => return,
            },
        }
    }
    // The client sends no more, but may still listen.
    stream.responses.closed().await;
}

impl WatchStream {
    async fn take(&mut self, request: WatchRequest) -> Result<(), Gone> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await,
            Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id).await,
            Some(RequestUnion::ProgressRequest(_)) => {
                self.prepare_progress();
                Ok(())
            }
            None => Ok(()),
        }
    }

    async fn send(&self, response: WatchResponse) -> Result<(), Gone> {
        self.responses.send(response).await
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Gone> {
        let now = self.server.inner.store.revision();
        let created = WatchResponse { header: self.server.header_at(now), created: true, ..WatchResponse::default() };
        let (id, spec) = match self.plan(&request, now) {
            Ok(planned) => planned,
            Err(refusal) => {
                let cancel_reason = refusal.to_string();
                return self.send(WatchResponse { watch_id: NO_WATCHER, canceled: true, cancel_reason, ..created }).await;
            }
        };
        self.send(WatchResponse { watch_id: id, ..created }).await?;
        let stop = CancellationToken::new();
        let (progress, reached) = watch::channel(Revision(spec.start.0 - 1));
        let server = self.server.clone();
        let responses = self.responses.clone();
        let ended = self.ended.clone();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                () = stopped.cancelled() => {}
                () = watcher::run(server, spec, responses, progress) => {
                    // The stream may have ended.
                    let _ = ended.send(id);
                }
            }
        });
        if !self.progress.is_empty() {
            self.newcomers.push(reached.clone());
        }
        self.watchers.insert(id, Watcher { task, reached, stop: stop.drop_guard() });
        Ok(())
    }

    /// The id and the description of the watcher that a request asks for.
    fn plan(&mut self, request: &WatchCreateRequest, now: Revision) -> Result<(i64, WatcherSpec), WatchRefusal> {
        let range = watched(request).ok_or(WatchRefusal::EmptyRange)?;
        self.caller.check_keys(&range).map_err(|error| WatchRefusal::Denied { error })?;
        let is_taken = |id: &i64| self.watchers.get(id).is_some_and(|watcher| !watcher.task.is_finished());
        let id = match request.watch_id {
            0 => {
                let free = (self.next_id..).find(|id| !is_taken(id)).unwrap_or(i64::MAX);
                self.next_id = free.saturating_add(1);
                free
            }
            id if is_taken(&id) => return Err(WatchRefusal::DuplicateId),
            id => id,
        };
        let has = |filter: FilterType| request.filters.contains(&filter.into());
        let start = u64::try_from(request.start_revision).ok().filter(|start| *start > 0).map_or(now.next(), Revision);
        let spec = WatcherSpec {
            id,
            range,
            start,
            puts: !has(FilterType::Noput),
            deletes: !has(FilterType::Nodelete),
            previous: request.prev_kv,
            fragments: request.fragment,
            notifies: request.progress_notify,
        };
        Ok((id, spec))
    }

    /// Ends a watcher. There is no response for a watcher that does not exist, as in etcd.
    async fn cancel(&mut self, id: i64) -> Result<(), Gone> {
        let Some(Watcher { task, stop, .. }) = self.watchers.remove(&id) else { return Ok(()) };
        if task.is_finished() {
            return Ok(());
        }
        drop(stop);
        // Whatever it still had to say is in the queue, or never comes.
        if let Err(error) = task.await {
            tracing::error!(%error, "a watcher failed");
        }
        self.send(WatchResponse { header: self.server.header(), watch_id: id, canceled: true, ..WatchResponse::default() }).await
    }

    /// Schedules a progress notification for the current revision. Requests that arrive before it is sent share the next one: a
    /// client may send any number of requests without reading.
    fn prepare_progress(&mut self) {
        if !self.progress.is_empty() {
            self.progress_requested = true;
            return;
        }
        self.progress_revision = self.server.inner.store.revision();
        self.wait_for(self.watchers.values().map(|watcher| watcher.reached.clone()).collect());
    }

    fn wait_for(&mut self, mut watchers: Vec<watch::Receiver<Revision>>) {
        let revision = self.progress_revision;
        self.progress.spawn(async move {
            // A watcher that has ended sends nothing else.
            for reached in &mut watchers {
                let _has_reached = reached.wait_for(|reached| *reached >= revision).await.is_ok();
            }
        });
    }

    async fn report_progress(&mut self) -> Result<(), Gone> {
        if !self.newcomers.is_empty() {
            let newcomers = std::mem::take(&mut self.newcomers);
            self.wait_for(newcomers);
            return Ok(());
        }
        let header = self.server.header_at(self.progress_revision);
        self.send(WatchResponse { header, watch_id: NO_WATCHER, ..WatchResponse::default() }).await?;
        if std::mem::take(&mut self.progress_requested) {
            self.prepare_progress();
        }
        Ok(())
    }
}

/// The keys that a request watches; `None` when there can be none. An empty key is the first of all.
fn watched(request: &WatchCreateRequest) -> Option<KeyRange> {
    let key = if request.key.is_empty() { bytes::Bytes::from_static(&[0]) } else { request.key.clone() };
    let range = convert::key_range(&key, &request.range_end);
    match &range {
        KeyRange::Span { start, end } if !end.is_empty() && start >= end => None,
        _ => Some(range),
    }
}

/// Why a watcher is not created. Clients match on the messages, so they are worded as in etcd and grpc-go.
#[derive(Debug, thiserror::Error)]
enum WatchRefusal {
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    #[error("rpc error: code = {:?} desc = {error}", .error.code())]
    Denied { error: EtcdError },
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
}

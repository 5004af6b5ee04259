//! `GET` of a collection with `watch=true`: a stream of events without gaps, duplicates or changes of order.

use std::{collections::VecDeque, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture, stream};
use rand::RngExt;
use serde_json::json;
use tokio::time::{Instant, Sleep, sleep, timeout};
use trireme_kinds::status::Status;
use trireme_storage::{model::Revision, planted_bug};

use super::list_options::{Bookmarks, InitialEvents, ListOptions};
use crate::{
    ApiServer,
    caller::context::Origin,
    conversion::UnconvertedEvents,
    fairness::give_up_seat_if_slow,
    http::{body, request::ApiRequest, response::ApiResponse, table::IncludeObject, watch_frames::WatchFrames},
    limits::{stream_limit::StreamPermit, unsent::Unsent},
    objects::{
        cache::{CachedObject, Delivery, EventType, Filter, ResourceCache, SubscribeError, Subscription, TryNext, WatchEvent},
        store_error::too_large_resource_version,
    },
};

/// A watch without a timeout of the client runs for one to two times this duration.
const DEFAULT_WATCH_TIMEOUT: Duration = Duration::from_secs(1800);
/// The longest timeout that a client can set.
const MAX_WATCH_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Events that are waiting are sent together, up to about this size.
const BATCH_BYTES: usize = 32 * 1024;

/// Starts a watch, and returns the stream of its events.
///
/// Events come from this master's watch cache. A watch without a resourceVersion takes a snapshot of the cache and subscribes in
/// one step, so no change falls between the initial objects and the first event. So does a watch with the resourceVersion 0, but
/// without a read barrier, so its snapshot may be stale. Any other watch first waits until the cache has reached its revision. It
/// then subscribes to the changes after it, or starts from a snapshot if it has `sendInitialEvents=true`. Revisions are the same
/// on all masters, so a client can resume at any of them.
///
/// A client gets every change in order, or its stream ends. The stream ends without an error when the cache disconnects the
/// watcher, at the timeout and at shutdown, and the client then resumes from its last event. If the events after the
/// resourceVersion are no longer available, the only event is the error 410. Clients list again when they get this error in the
/// stream, as from `k8s.io/apiserver/pkg/storage/cacher`.
///
/// A master that is cut off from the quorum applies no more changes. It ends its watches every few seconds
/// ([`ApiServer::disconnect_clients`]), again without an error. A new watch without a resourceVersion fails on such a master,
/// because it needs a read barrier. After 10 s, so does every new watch that only a role allows.
///
/// # Errors
/// 400 or 422 for invalid parameters, 429 when too many watches are open, 504 for a resourceVersion that this server does not
/// reach in time.
pub async fn watch(server: &Arc<ApiServer>, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let options = ListOptions::parse(&request.query, true)?;
    let filter = Filter::parse(&request.resource, request.namespace.as_deref(), request.name.as_deref(), &request.query)?;
    let include = IncludeObject::parse(request.query.get("includeObject"))?;
    let mut frames = WatchFrames::new(request.resource.clone(), request.accepted, include, server.objects.clock().clone());
    let content_type = frames.content_type();
    // The leader's own loops must work however many watches others have.
    let is_own_loop = request.context.origin == Origin::ControlLoop;
    let permit = if is_own_loop { None } else { Some(server.limits.open_watch(&request.context.user.name)?) };
    // A streaming list (`sendInitialEvents=true`). Without that parameter, a watch from a snapshot also sends the initial
    // objects.
    let is_watch_list = options.initial_events == Some(InitialEvents::Sent);
    let start = choose_start(server, &options, is_watch_list).await?;
    let cache = server.objects.refreshed_cache(&request.resource).await?;
    if !request.resource.has_crd_of(cache.resource()) {
        // The CRD has changed since the request began. The client watches again, as after any such change.
        return Ok(ApiResponse::Stream { content_type, body: body::empty() });
    }
    let mut initial = None;
    let cache_filter = filter.before_conversion(&request.resource);
    let (subscription, from) = match start {
        WatchStart::Snapshot => {
            let (snapshot, subscription) = cache.snapshot_and_subscribe(cache_filter, server.objects.caches().applied());
            if options.initial_events != Some(InitialEvents::Skipped) {
                server.metrics.count_list(&filter);
                let (objects, _) = server.conversions.select(&request.resource, &snapshot, &filter, None, usize::MAX).await?;
                if is_watch_list || !objects.is_empty() {
                    initial = Some(Unsent::new(objects.into()));
                }
            }
            (subscription, snapshot.revision)
        }
        WatchStart::After(revision) => match resume(server, &cache, &cache_filter, with_planted_late_start(revision)).await {
            Ok(subscription) => (subscription, revision),
            Err(SubscribeError::TooOld { requested, oldest }) => {
                frames.add_error(&Status::expired(format!("too old resource version: {requested} ({oldest})")));
                return Ok(ApiResponse::Stream { content_type, body: body::full(frames.encoded.pop().unwrap_or_default()) });
            }
        },
    };
    let duration = watch_duration(server, options.timeout_seconds);
    // The informers of control loops get a bookmark at once. After a change of leader they count as synced only when they have
    // seen the new leader's revision, and a resource without changes sends no other event.
    let first_bookmark = if is_own_loop { Duration::ZERO } else { server.settings.bookmark_period };
    let disconnect = server.disconnects.requested_of(Some(&request.context));
    let running = RunningWatch {
        server: server.clone(),
        frames,
        initial,
        needs_initial_bookmark: is_watch_list && options.bookmarks == Bookmarks::Allowed,
        subscription,
        unconverted: UnconvertedEvents::new(&request.resource, filter),
        sent_up_to: from,
        bookmarks: options.bookmarks,
        next_bookmark: Box::pin(sleep(first_bookmark)),
        end: timeout(duration, server.shutdown.clone().run_until_cancelled_owned(disconnect)).map(drop).boxed(),
        is_finished: false,
        _permit: permit,
    };
    let chunks = stream::unfold(running, |mut running| async move { running.next().await.map(|chunk| (chunk, running)) });
    Ok(ApiResponse::Stream { content_type, body: body::stream(chunks) })
}

/// Without a timeout from the client, the duration is random, so that watches which began together do not end together.
fn watch_duration(server: &ApiServer, timeout_seconds: Option<u64>) -> Duration {
    match timeout_seconds {
        Some(seconds) if seconds > 0 => Duration::from_secs(seconds).min(MAX_WATCH_TIMEOUT),
        _ => {
            let jitter_seconds = server.objects.random().random_range(0..DEFAULT_WATCH_TIMEOUT.as_secs());
            DEFAULT_WATCH_TIMEOUT + Duration::from_secs(jitter_seconds)
        }
    }
}

/// Returns `revision` unchanged, except with a planted bug that skips an event, which the tests must detect.
fn with_planted_late_start(revision: Revision) -> Revision {
    if planted_bug!("watch/late-start") { revision.next() } else { revision }
}

/// Starts a watch after a revision. Loads events from the store's history if the cache no longer has them.
async fn resume(
    server: &ApiServer,
    cache: &Arc<ResourceCache>,
    filter: &Filter,
    after: Revision,
) -> Result<Subscription, SubscribeError> {
    let subscribed = cache.subscribe(filter.clone(), after);
    if subscribed.is_ok() {
        return subscribed;
    }
    if let Err(error) = give_up_seat_if_slow(server.objects.caches().load_events(server.objects.store(), after)).await {
        tracing::debug!(%error, %after, "failed to load events from history for a watch");
    }
    cache.subscribe(filter.clone(), after)
}

/// The start of a watch.
enum WatchStart {
    /// A snapshot of the current objects, and the changes after it.
    Snapshot,
    /// The first event after a revision.
    After(Revision),
}

async fn choose_start(server: &ApiServer, options: &ListOptions, is_watch_list: bool) -> Result<WatchStart, Status> {
    match options.revision {
        // "Get State and Start at Most Recent" in Kubernetes' documentation.
        None => {
            server.objects.catch_up().await?;
            Ok(WatchStart::Snapshot)
        }
        Some(Revision(0)) => {
            // The watch needs the current objects, so the caches must be filled.
            server
                .objects
                .caches()
                .wait_for(Revision(0))
                .await
                .map_err(|_| Status::unavailable("the watch cache is not filled yet"))?;
            Ok(WatchStart::Snapshot)
        }
        Some(revision) => {
            let reached = server.objects.caches().wait_for(revision).await;
            reached.map_err(|behind| too_large_resource_version(behind.requested, behind.current))?;
            Ok(if is_watch_list { WatchStart::Snapshot } else { WatchStart::After(revision) })
        }
    }
}

/// A running watch. The body of the response owns it, so it ends when the client disconnects.
struct RunningWatch {
    server: Arc<ApiServer>,
    frames: WatchFrames,
    /// The initial objects that have not been sent yet.
    initial: Option<Unsent<VecDeque<Arc<CachedObject>>>>,
    /// Whether a bookmark must follow the initial objects.
    needs_initial_bookmark: bool,
    subscription: Subscription,
    /// Only for a kind with a conversion webhook.
    unconverted: Option<UnconvertedEvents>,
    /// The client has all changes up to this revision.
    sent_up_to: Revision,
    bookmarks: Bookmarks,
    next_bookmark: Pin<Box<Sleep>>,
    /// The timeout, the shutdown of the server, or its request to go to another master.
    end: BoxFuture<'static, ()>,
    is_finished: bool,
    _permit: Option<Arc<StreamPermit>>,
}

impl RunningWatch {
    /// The next bytes for the client; `None` at the end. The initial objects come first, and then the changes in batches.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(chunk) = self.frames.encoded.pop() {
                return Some(chunk);
            }
            if self.is_finished {
                return None;
            }
            if self.initial.is_some() {
                self.server.limits.work_pool().throttle_bulk_step().await;
                self.encode_initial();
                continue;
            }
            if self.unconverted_bytes() > 0 {
                Box::pin(self.encode_converted()).await;
                continue;
            }
            tokio::select! {
                biased;
                () = &mut self.end => self.is_finished = true,
                delivery = self.subscription.next() => {
                    match delivery {
                        Some(delivery) => self.encode_delivery(delivery),
                        None => self.finish_disconnected(),
                    }
                    self.drain_ready_events();
                }
                () = &mut self.next_bookmark, if self.bookmarks == Bookmarks::Allowed => self.encode_bookmark(),
            }
        }
    }

    fn has_room(&self) -> bool {
        !self.is_finished && self.frames.encoded.size_bytes() + self.unconverted_bytes() < BATCH_BYTES
    }

    fn unconverted_bytes(&self) -> usize {
        self.unconverted.as_ref().map_or(0, UnconvertedEvents::size_bytes)
    }

    async fn encode_converted(&mut self) {
        let Some(unconverted) = &mut self.unconverted else { return };
        tokio::select! {
            biased;
            () = &mut self.end => self.is_finished = true,
            events = unconverted.convert(self.server.conversions.clone()) => {
                if let Err(status) = events.and_then(|events| encode_events(&mut self.frames, &events)) {
                    self.fail(&status);
                }
            }
        }
    }

    fn encode_initial(&mut self) {
        let Some(initial) = self.initial.take() else { return };
        let Some(mut objects) = initial.take() else {
            // The client has only some of the objects, so it must not resume from the last of them.
            return self.fail(&Status::expired("The client has stopped reading the initial events of the watch."));
        };
        while self.has_room()
            && let Some(object) = objects.pop_front()
        {
            self.encode_object(EventType::Added, &object);
        }
        if self.is_finished {
            return;
        }
        if !objects.is_empty() {
            initial.put_back(objects);
            self.initial = Some(initial);
        } else if self.needs_initial_bookmark {
            let annotations = json!({ "k8s.io/initial-events-end": "true" });
            self.frames.add_bookmark(json!({ "resourceVersion": self.sent_up_to.to_string(), "annotations": annotations }));
        }
    }

    fn encode_delivery(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Event(event) => self.encode_event(&event),
            Delivery::SameRevision(events) => {
                for event in events {
                    self.encode_event(&event);
                }
            }
            Delivery::Expired => self.fail(&Status::expired("The resourceVersion for the provided watch is too old.")),
        }
    }

    /// An event that needs a conversion webhook is queued for [`Self::encode_converted`] instead.
    fn encode_event(&mut self, event: &WatchEvent) {
        self.sent_up_to = self.sent_up_to.max(event.change.revision);
        match &mut self.unconverted {
            Some(unconverted) => unconverted.push(&event.change),
            None => self.encode_object(event.kind, event.object()),
        }
    }

    /// The stream of a disconnected watcher ends without an error, and the client resumes from its last event.
    fn finish_disconnected(&mut self) {
        self.is_finished = true;
    }

    /// Encodes the events that are ready, while the batch has room. Returns whether the watcher is still connected and has no
    /// more.
    fn drain_ready_events(&mut self) -> bool {
        while self.has_room() {
            match self.subscription.try_next() {
                TryNext::Delivery(delivery) => self.encode_delivery(delivery),
                TryNext::Disconnected => self.finish_disconnected(),
                TryNext::Empty => return true,
            }
        }
        false
    }

    /// A bookmark at the newest revision, after all waiting events. A disconnected watcher has missed changes. It gets its
    /// remaining events but no bookmark, because it would then resume after the changes that it has missed.
    fn encode_bookmark(&mut self) {
        // Every change up to this revision is already marked as unread for this watcher, unless the watcher was disconnected. The
        // revision must be read before the events are drained.
        let applied = self.server.objects.caches().applied();
        let is_drained = self.drain_ready_events();
        if is_drained && self.unconverted_bytes() == 0 {
            self.sent_up_to = self.sent_up_to.max(applied);
            self.frames.add_bookmark(json!({ "resourceVersion": self.sent_up_to.to_string() }));
            self.next_bookmark.as_mut().reset(Instant::now() + self.server.settings.bookmark_period);
        }
    }

    fn encode_object(&mut self, kind: EventType, object: &CachedObject) {
        if let Err(status) = self.frames.add_object(kind.name(), object) {
            self.fail(&status);
        }
    }

    fn fail(&mut self, status: &Status) {
        self.frames.add_error(status);
        self.is_finished = true;
    }
}

fn encode_events(frames: &mut WatchFrames, events: &[WatchEvent]) -> Result<(), Status> {
    for event in events {
        frames.add_object(event.kind.name(), event.object())?;
    }
    Ok(())
}

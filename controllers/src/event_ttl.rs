//! Deletes Events that were not seen for an hour, the default of kube-apiserver's `--event-ttl`.
//!
//! Lists Events page by page, and remembers only those that expire before the next list. It deletes an Event only in the state in which it was listed,
//! so that an Event that was seen again meanwhile stays.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Event;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, Preconditions},
};
use tracing::warn;
use trireme_controlloop::{
    ControllerError, Lean, ObjectKey,
    error::{Doing, is_conflict, is_not_found},
};
use trireme_primitives::clock::Clock;

use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "event-ttl";

/// How long an Event is kept after it was last seen.
const TIME_TO_LIVE: SignedDuration = SignedDuration::from_hours(1);
/// How often all Events are listed. A large cluster has hundreds of thousands.
const LIST_INTERVAL: SignedDuration = SignedDuration::from_mins(15);
/// The pause before the first list, because a new leader has more urgent work, and after a failed one.
const START_DELAY: Duration = Duration::from_secs(60);
const EVENTS_PER_PAGE: u32 = 500;
/// Few, so that a large backlog does not slow down the work that users wait for.
const CONCURRENT_DELETIONS: usize = 4;

struct Collector {
    client: Client,
    clock: Arc<dyn Clock>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let collector = Collector { client: context.client, clock: context.clock };
    let shutdown = context.shutdown;
    Box::pin(async move {
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = collector.run() => {}
        }
    })
}

/// An Event as it was listed.
struct Expiring {
    at: Timestamp,
    key: ObjectKey,
    as_listed: Preconditions,
}

impl Collector {
    async fn run(&self) {
        loop {
            tokio::time::sleep(START_DELAY).await;
            let Err(failure) = self.delete_when_expired().await;
            warn!(error = %failure, "failed to find expired events; retrying");
        }
    }

    async fn delete_when_expired(&self) -> Result<Infallible, ControllerError> {
        loop {
            let next_list = self.clock.now().saturating_add(LIST_INTERVAL).unwrap_or(Timestamp::MAX);
            let mut expiring = self.list_expiring_before(next_list).await?;
            expiring.sort_unstable_by_key(|event| event.at);
            stream::iter(expiring).for_each_concurrent(CONCURRENT_DELETIONS, |event| self.delete_in_time(event)).await;
            self.sleep_until(next_list).await;
        }
    }

    async fn list_expiring_before(&self, end: Timestamp) -> Result<Vec<Expiring>, ControllerError> {
        let events: Api<Lean<Event>> = Api::all(self.client.clone());
        let mut page = ListParams::default().limit(EVENTS_PER_PAGE);
        let mut expiring = Vec::new();
        loop {
            let list = events.list(&page).await.doing(|| "listing events".to_owned())?;
            expiring.extend(list.items.into_iter().filter_map(|Lean(event)| {
                let at = expiry(&event).filter(|at| *at < end)?;
                let as_listed = Preconditions { uid: event.uid(), resource_version: event.resource_version() };
                Some(Expiring { at, key: ObjectKey::of(&event), as_listed })
            }));
            match list.metadata.continue_.filter(|token| !token.is_empty()) {
                Some(token) => page = page.continue_token(&token),
                None => return Ok(expiring),
            }
            tokio::task::yield_now().await;
        }
    }

    async fn delete_in_time(&self, Expiring { at, key, as_listed }: Expiring) {
        self.sleep_until(at).await;
        let events: Api<Lean<Event>> = Api::namespaced(self.client.clone(), &key.namespace);
        match events.delete(&key.name, &DeleteParams::default().preconditions(as_listed)).await {
            Err(failure) if !is_not_found(&failure) && !is_conflict(&failure) => {
                warn!(event = %key, error = %failure, "failed to delete an expired event; retrying later");
            }
            _ => {}
        }
    }

    async fn sleep_until(&self, time: Timestamp) {
        if let Ok(pause) = Duration::try_from(time.duration_since(self.clock.now())) {
            tokio::time::sleep(pause).await;
        }
    }
}

fn expiry(event: &Event) -> Option<Timestamp> {
    last_seen(event)?.checked_add(TIME_TO_LIVE).ok()
}

/// The newest time in the Event. Old and new API versions write different fields.
fn last_seen(event: &Event) -> Option<Timestamp> {
    let times = [&event.last_timestamp, &event.first_timestamp, &event.metadata.creation_timestamp];
    let micro_times = [event.event_time.as_ref(), event.series.as_ref().and_then(|series| series.last_observed_time.as_ref())];
    let times = times.into_iter().flatten().map(|time| time.0);
    times.chain(micro_times.into_iter().flatten().map(|time| time.0)).max()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::Method;
    use jiff::Timestamp;
    use serde_json::{Value, json};
    use trireme_controlloop::testing::FakeApi;

    use super::expiry;
    use crate::testing::{PausedClock, RunningController, with};

    fn event(name: &str, more: Value) -> Value {
        let old = "2026-01-01T00:00:00Z";
        let plain = json!({"apiVersion": "v1", "kind": "Event", "involvedObject": {"kind": "Pod", "name": "p", "namespace": "n"},
            "metadata": {"name": name, "namespace": "n", "creationTimestamp": old}, "lastTimestamp": old});
        with(plain, more)
    }

    #[test]
    fn the_newest_time_counts() {
        let in_an_hour: Timestamp = "2026-01-01T01:00:00Z".parse().unwrap();
        let cases = [
            (json!({}), true),
            (json!({"lastTimestamp": "2026-01-01T00:00:02Z"}), false),
            (json!({"eventTime": "2026-01-01T00:00:02.000000Z"}), false),
            (json!({"series": {"count": 2, "lastObservedTime": "2026-01-01T00:30:00.000000Z"}}), false),
            (json!({"metadata": {"creationTimestamp": "2026-01-01T00:30:00Z"}}), false),
        ];
        for (more, expired) in cases {
            let event = serde_json::from_value(event("e", more.clone())).unwrap();
            assert_eq!(expiry(&event).unwrap() <= in_an_hour, expired, "{more}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn expired_events_are_deleted_and_others_stay() {
        let api = FakeApi::with_clock(PausedClock::start());
        for name in ["old", "failing", "seen-again"] {
            api.add(event(name, json!({})));
        }
        api.add(event("newer", json!({"lastTimestamp": "2026-01-01T00:30:00Z"})));
        api.fail(Method::DELETE, "failing", 500, 1);
        let running = RunningController::start(&api, super::NAME, super::start);
        let left_after = async |seconds| -> Vec<Value> {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            api.list("events").iter().map(|event| event["metadata"]["name"].clone()).collect()
        };
        assert_eq!(left_after(3599).await.len(), 4);
        api.edit("events", "seen-again", |event| event["lastTimestamp"] = json!("2026-01-01T00:59:59Z"));
        assert_eq!(left_after(2).await, ["failing", "newer", "seen-again"]);
        assert_eq!(left_after(1800).await, ["seen-again"]);
        assert!(api.reads().len() <= 7, "one list in 15 minutes: {:?}", api.reads());
        running.stop().await;
    }
}

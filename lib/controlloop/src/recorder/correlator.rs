//! Decides how an event is written: as a new object, as a higher count of an earlier one, combined with similar ones, or not at
//! all. No I/O. The rules and numbers are those of client-go's `EventCorrelator`.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::core::v1::{Event, EventSource},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time},
};

use super::event::RecordedEvent;

/// Similar events are combined once they have this many different messages.
const MAX_DIFFERENT_MESSAGES: usize = 10;
/// The messages are forgotten after this time without a similar event.
const SIMILAR_EVENTS_INTERVAL: SignedDuration = SignedDuration::from_secs(600);
/// How many events about one object can be written at once before it is rate-limited.
const BURST_EVENTS: f64 = 25.0;
/// The long-term rate of events about one object: one in five minutes.
const EVENTS_PER_SECOND: f64 = 1.0 / 300.0;
/// A table with this many entries is cleared.
const MAX_TABLE_ENTRIES: usize = 4096;

/// How to write an event.
#[derive(Debug)]
pub enum Write {
    /// The object is rate-limited.
    Nothing,
    Create(Box<Event>),
    /// The object exists already. Only its count, time and message change.
    UpdateCount(Box<Event>),
}

/// The tables keep hashes instead of texts, because each pod leaves several entries in them.
type Fingerprint = u64;

struct Similar {
    /// At most [`MAX_DIFFERENT_MESSAGES`].
    messages: Vec<Fingerprint>,
    last: Timestamp,
}

/// What a repetition keeps of an Event object.
struct Written {
    name: Option<String>,
    count: i32,
    first: Option<Time>,
}

struct TokenBucket {
    tokens: f64,
    refilled: Timestamp,
}

/// Remembers recent events.
#[derive(Default)]
pub struct Correlator {
    /// By reporter and involved object.
    buckets: HashMap<Fingerprint, TokenBucket>,
    /// Also by type and reason.
    similar: HashMap<Fingerprint, Similar>,
    /// Also by message. Combined events have none.
    written: HashMap<Fingerprint, Written>,
}

fn fingerprint(parts: impl Hash) -> Fingerprint {
    let mut hasher = DefaultHasher::new();
    parts.hash(&mut hasher);
    hasher.finish()
}

fn object_key(recorded: &RecordedEvent) -> Fingerprint {
    let involved = &recorded.details.involved;
    fingerprint((&recorded.reporter, [&involved.kind, &involved.namespace, &involved.name, &involved.uid, &involved.api_version]))
}

fn similar_key(recorded: &RecordedEvent) -> Fingerprint {
    fingerprint((object_key(recorded), recorded.details.kind, recorded.details.reason))
}

fn written_key(recorded: &RecordedEvent, event: &Event) -> Fingerprint {
    fingerprint((similar_key(recorded), event.message.as_ref().filter(|message| **message == recorded.details.message)))
}

fn clear_if_full<K, V>(table: &mut HashMap<K, V>) {
    if table.len() >= MAX_TABLE_ENTRIES {
        table.clear();
    }
}

impl Correlator {
    /// Decides how to write an event.
    pub fn correlate(&mut self, recorded: &RecordedEvent) -> Write {
        let message = &recorded.details.message;
        let message =
            if self.is_combined(recorded) { format!("(combined from similar events): {message}") } else { message.clone() };
        if !self.take_token(recorded) {
            return Write::Nothing;
        }
        let mut event = Box::new(new_event(recorded, message));
        let Some(earlier) = self.written.get(&written_key(recorded, &event)) else { return Write::Create(event) };
        event.metadata.name.clone_from(&earlier.name);
        event.first_timestamp.clone_from(&earlier.first);
        event.count = Some(earlier.count.saturating_add(1));
        Write::UpdateCount(event)
    }

    /// Remembers a written event, so that the same event increases its count later.
    pub fn on_written(&mut self, recorded: &RecordedEvent, event: &Event) {
        clear_if_full(&mut self.written);
        let written =
            Written { name: event.metadata.name.clone(), count: event.count.unwrap_or(1), first: event.first_timestamp.clone() };
        self.written.insert(written_key(recorded, event), written);
    }

    /// Notes the event's message. Returns whether similar events have too many different ones.
    fn is_combined(&mut self, recorded: &RecordedEvent) -> bool {
        clear_if_full(&mut self.similar);
        let similar = self.similar.entry(similar_key(recorded)).or_insert(Similar { messages: Vec::new(), last: recorded.at });
        if recorded.at.duration_since(similar.last) > SIMILAR_EVENTS_INTERVAL {
            similar.messages.clear();
        }
        similar.last = recorded.at;
        let message = fingerprint(&recorded.details.message);
        if similar.messages.len() < MAX_DIFFERENT_MESSAGES && !similar.messages.contains(&message) {
            similar.messages.push(message);
        }
        similar.messages.len() == MAX_DIFFERENT_MESSAGES
    }

    fn take_token(&mut self, recorded: &RecordedEvent) -> bool {
        clear_if_full(&mut self.buckets);
        let bucket =
            self.buckets.entry(object_key(recorded)).or_insert(TokenBucket { tokens: BURST_EVENTS, refilled: recorded.at });
        let passed = recorded.at.duration_since(bucket.refilled).as_secs_f64().max(0.0);
        bucket.tokens = (bucket.tokens + passed * EVENTS_PER_SECOND).min(BURST_EVENTS);
        bucket.refilled = recorded.at;
        if bucket.tokens < 1.0 {
            return false;
        }
        bucket.tokens -= 1.0;
        true
    }
}

fn new_event(recorded: &RecordedEvent, message: String) -> Event {
    // Events about cluster-scoped objects are in the namespace "default".
    let namespace =
        recorded.details.involved.namespace.clone().filter(|namespace| !namespace.is_empty()).unwrap_or_else(|| "default".into());
    let component = recorded.reporter.component.to_string();
    let host = recorded.reporter.host.as_deref().map(str::to_owned);
    Event {
        metadata: ObjectMeta { name: Some(recorded.name()), namespace: Some(namespace), ..ObjectMeta::default() },
        involved_object: recorded.details.involved.clone(),
        type_: Some(recorded.details.kind.as_str().to_owned()),
        reason: Some(recorded.details.reason.to_owned()),
        message: Some(message),
        count: Some(1),
        first_timestamp: Some(Time(recorded.at)),
        last_timestamp: Some(Time(recorded.at)),
        action: recorded.details.action.map(str::to_owned),
        source: Some(EventSource { component: Some(component.clone()), host: host.clone() }),
        reporting_component: Some(component),
        reporting_instance: host,
        ..Event::default()
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ObjectReference;

    use super::{
        super::event::{EventDetails, EventKind, Reporter},
        *,
    };

    fn event(message: &str, second: i64) -> RecordedEvent {
        RecordedEvent {
            reporter: Reporter { component: "replicaset-controller".into(), host: None },
            details: EventDetails {
                involved: ObjectReference { name: Some("web".into()), namespace: Some("n".into()), ..ObjectReference::default() },
                kind: EventKind::Normal,
                reason: "SuccessfulCreate",
                action: None,
                message: message.into(),
            },
            at: Timestamp::from_second(1_000_000 + second).unwrap(),
        }
    }

    fn write(correlator: &mut Correlator, recorded: &RecordedEvent) -> String {
        match correlator.correlate(recorded) {
            Write::Nothing => "dropped".into(),
            Write::Create(event) => {
                correlator.on_written(recorded, &event);
                format!("new {}", event.message.unwrap())
            }
            Write::UpdateCount(event) => {
                correlator.on_written(recorded, &event);
                format!("{} times {}", event.count.unwrap(), event.message.unwrap())
            }
        }
    }

    #[test]
    fn the_same_event_is_counted() {
        let mut correlator = Correlator::default();
        assert_eq!(write(&mut correlator, &event("a", 0)), "new a");
        assert_eq!(write(&mut correlator, &event("a", 1)), "2 times a");
        assert_eq!(write(&mut correlator, &event("b", 2)), "new b");
        assert_eq!(write(&mut correlator, &event("a", 3)), "3 times a");
    }

    #[test]
    fn ten_similar_events_are_combined() {
        let mut correlator = Correlator::default();
        for index in 0..9 {
            assert_eq!(write(&mut correlator, &event(&format!("m{index}"), index)), format!("new m{index}"));
        }
        assert_eq!(write(&mut correlator, &event("m9", 9)), "new (combined from similar events): m9");
        assert_eq!(write(&mut correlator, &event("n0", 10)), "2 times (combined from similar events): n0");
        assert_eq!(write(&mut correlator, &event("later", 10_000)), "new later");
    }

    #[test]
    fn a_flood_is_limited_and_recovers_slowly() {
        let mut correlator = Correlator::default();
        let results: Vec<String> = (0..30).map(|_| write(&mut correlator, &event("a", 0))).collect();
        assert_eq!(results.iter().filter(|result| *result == "dropped").count(), 5);
        assert_eq!(write(&mut correlator, &event("a", 301)), "26 times a");
        assert_eq!(write(&mut correlator, &event("a", 302)), "dropped");
    }
}

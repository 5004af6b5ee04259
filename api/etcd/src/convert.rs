//! Conversions between the store's types and etcd's messages. Keys and values are shared, never copied.

use bytes::Bytes;
use trireme_storage::model::{Event, EventKind, KeyRange, KeyValue};

use crate::proto::mvccpb;

/// A number as etcd's messages carry it, which are signed. The store's numbers never get near the limit.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// The keys from `key` to `range_end`. An empty `range_end` means one key, a zero byte means all keys from `key` on.
pub fn key_range(key: &Bytes, range_end: &Bytes) -> KeyRange {
    match range_end.as_ref() {
        [] => KeyRange::One(key.clone()),
        [0] => KeyRange::Span { start: key.clone(), end: Bytes::new() },
        _ => KeyRange::Span { start: key.clone(), end: range_end.clone() },
    }
}

pub fn key_value(found: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: found.key,
        create_revision: signed(found.create_revision.0),
        mod_revision: signed(found.mod_revision.0),
        version: signed(found.version),
        value: found.value,
        lease: found.lease.0,
    }
}

/// An event. `with_previous` includes the key-value before the change.
pub fn event(event: &Event, with_previous: bool) -> mvccpb::Event {
    let kind = match event.kind {
        EventKind::Put => mvccpb::event::EventType::Put,
        EventKind::Delete => mvccpb::event::EventType::Delete,
    };
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(key_value(event.key_value.clone())),
        prev_kv: if with_previous { event.previous.clone().map(key_value) } else { None },
    }
}

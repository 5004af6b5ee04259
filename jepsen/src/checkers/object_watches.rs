//! Checks that watchers of the Kubernetes API get every change once and in order, also after they resume at another master.

use std::collections::BTreeMap;

use super::{finding::Finding, object_changes::changes};
use crate::{
    history::{
        Record,
        object_watches::{Event, Session, WatchEventKind, Watcher},
    },
    workloads::objects::VALUE,
};

const CHECKER: &str = "watches of the Kubernetes API";

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut happened: BTreeMap<u64, Event> = BTreeMap::new();
    for change in changes(records, "core/configmaps") {
        let kind = match (&change.object, change.event.now.version) {
            (None, _) => WatchEventKind::Deleted,
            (Some(_), 1) => WatchEventKind::Added,
            (Some(_), _) => WatchEventKind::Modified,
        };
        // The event of a deletion contains the last state of the object.
        let object = change.object.clone().or_else(|| change.previous());
        let value = object.and_then(|object| object["data"][VALUE].as_str().map(str::to_owned));
        happened.insert(change.revision(), Event { kind, revision: change.revision(), name: change.name.to_owned(), value });
    }
    let watchers = records.iter().filter_map(|record| match record {
        Record::ObjectWatcher(watcher) => Some(watcher),
        _ => None,
    });
    let sessions = watchers.flat_map(|watcher| watcher.sessions.iter().map(move |session| (watcher, session)));
    sessions.filter_map(|(watcher, session)| check_session(watcher, session, &happened)).collect()
}

fn check_session(watcher: &Watcher, session: &Session, happened: &BTreeMap<u64, Event>) -> Option<Finding> {
    let through = session.events.last()?.revision;
    let received = session.events.iter().filter(|event| event.kind != WatchEventKind::Bookmark);
    let expected = happened.range(session.from + 1..=through.max(session.from + 1)).map(|(_, event)| event);
    let expected = expected.filter(|event| event.revision <= through);
    let difference = first_difference(received, expected)?;
    let evidence = vec![Record::ObjectWatcher(Watcher { name: watcher.name.clone(), sessions: vec![session.clone()] })];
    let what = format!("{} at {}, after revision {}: {difference}", watcher.name, session.member, session.from);
    Some(Finding { evidence, ..Finding::new(CHECKER, what) })
}

fn first_difference<'a>(
    mut received: impl Iterator<Item = &'a Event>,
    mut expected: impl Iterator<Item = &'a Event>,
) -> Option<String> {
    loop {
        match (received.next(), expected.next()) {
            (None, None) => return None,
            (received, expected) if received == expected => {}
            (received, expected) => return Some(format!("received {received:?}, expected {expected:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::object_changes::samples::{change, config_map, round};

    fn event(kind: WatchEventKind, revision: u64, value: &str) -> Event {
        Event { kind, revision, name: "a".into(), value: Some(value.into()) }
    }

    fn check(events: Vec<Event>) -> Vec<Finding> {
        let session = Session { member: "master-1".into(), from: 4, events };
        let stored = |revision, now: Option<&str>, previous: Option<&str>| {
            change("core/configmaps", "a", revision, now.map(config_map), previous.map(config_map))
        };
        findings(&[
            round(),
            stored(4, Some("0"), None),
            stored(5, Some("1"), Some("0")),
            stored(7, None, Some("1")),
            Record::ObjectWatcher(Watcher { name: "w".into(), sessions: vec![session] }),
        ])
    }

    #[test]
    fn skipped_repeated_and_reordered_events_are_found() {
        let [modified, deleted] = [event(WatchEventKind::Modified, 5, "1"), event(WatchEventKind::Deleted, 7, "1")];
        let bookmark = Event { kind: WatchEventKind::Bookmark, revision: 6, name: String::new(), value: None };
        for good in [vec![], vec![modified.clone()], vec![modified.clone(), bookmark.clone(), deleted.clone()]] {
            assert_eq!(check(good), []);
        }
        for bad in [
            vec![deleted.clone()],
            vec![bookmark],
            vec![modified.clone(), modified.clone()],
            vec![deleted.clone(), modified.clone()],
            vec![event(WatchEventKind::Added, 5, "1")],
            vec![event(WatchEventKind::Modified, 5, "2")],
        ] {
            assert_eq!(check(bad.clone()).len(), 1, "{bad:?}");
        }
    }
}

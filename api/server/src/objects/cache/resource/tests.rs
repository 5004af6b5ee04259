//! Tests of the cache of one resource.

use proptest::prelude::*;
use trireme_kinds::builtin;

use super::{ring::RING_LIMIT_BYTES, *};
use crate::{
    objects::cache::{Delivery, Subscription, TryNext},
    query::Query,
};

fn cache(ring_capacity: usize) -> Arc<ResourceCache> {
    let registry = builtin::default_registry();
    let resource = registry.get("", "v1", "configmaps").expect("config maps").clone();
    Arc::new(ResourceCache::new(resource, ring_capacity).expect("a cache"))
}

fn put(cache: &ResourceCache, path: &str, revision: u64) {
    let stored = br#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{}}"#;
    let object = cache.parse(path, stored, Revision(revision)).expect("an object");
    cache.apply(Revision(revision), vec![(path.to_owned(), Some(object))]);
}

fn filter(cache: &ResourceCache, namespace: Option<&str>) -> Filter {
    Filter::parse(cache.resource(), namespace, None, &Query::default()).expect("a filter")
}

#[tokio::test]
async fn only_slow_watchers_are_disconnected() {
    let cache = cache(100);
    let mut slow = cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
    let mut elsewhere = cache.subscribe(filter(&cache, Some("other")), Revision(0)).expect("a watch");
    let events = 101;
    for revision in 1..=events {
        put(&cache, "n/a", revision);
    }
    put(&cache, "other/a", events + 1);
    assert_eq!((cache.terminated_count(), cache.watcher_count()), (1, 1));
    assert!(matches!(slow.try_next(), TryNext::Disconnected), "not the same as a watcher that has received everything");
    assert!(slow.next().await.is_none());
    assert!(matches!(elsewhere.next().await, Some(Delivery::Event(event)) if event.change.revision == Revision(events + 1)));
    assert!(matches!(elsewhere.try_next(), TryNext::Empty));
    drop(elsewhere);
    assert_eq!(cache.watcher_count(), 0);
}

#[test]
fn a_resumed_watch_of_one_object_gets_exactly_its_later_changes() {
    let cache = cache(10);
    for (path, revision) in [("n/a", 1), ("n/a", 2), ("n/b", 3)] {
        put(&cache, path, revision);
    }
    let replayed = |after| {
        let filter = Filter::parse(cache.resource(), Some("n"), Some("a"), &Query::default()).expect("a filter");
        let mut watch = cache.subscribe(filter, Revision(after)).expect("a watch");
        std::iter::from_fn(|| matches!(watch.try_next(), TryNext::Delivery(_)).then_some(())).count()
    };
    assert_eq!([0, 1, 2, 3].map(replayed), [2, 1, 0, 0]);
    cache.apply(Revision(4), vec![("n/a".to_owned(), None)]);
    assert_eq!([2, 3, 4].map(replayed), [1, 1, 0]);
}

#[test]
fn a_list_of_one_node_reads_only_its_pods() {
    let registry = builtin::default_registry();
    let cache = ResourceCache::new(registry.get("", "v1", "pods").expect("pods").clone(), 10).expect("a cache");
    for (revision, path, node) in [(1, "a/x", "n1"), (2, "a/y", "n2"), (3, "b/x", "n1"), (4, "b/y", "")] {
        let stored = format!(r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{}},"spec":{{"nodeName":"{node}"}}}}"#);
        let object = cache.parse(path, stored.as_bytes(), Revision(revision)).expect("an object");
        cache.apply(Revision(revision), vec![(path.to_owned(), Some(object))]);
    }
    let paths = |selector: &str| {
        let query = Query::parse(Some(&format!("fieldSelector={selector}")));
        let filter = Filter::parse(cache.resource(), None, None, &query).expect("a filter");
        let snapshot = cache.snapshot_for(&filter, Revision(0));
        assert_eq!(snapshot.revision, Revision(4));
        snapshot.objects.keys().map(|path| path.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(paths("spec.nodeName%3Dn1"), ["a/x", "b/x"]);
    assert_eq!(paths("spec.nodeName%3Dn3"), [""; 0]);
    assert_eq!(paths("spec.nodeName%3D").len(), 4, "pods without a node are not indexed");
}

fn pod_cache(ring_capacity: usize) -> Arc<ResourceCache> {
    let pods = builtin::default_registry().get("", "v1", "pods").expect("pods").clone();
    Arc::new(ResourceCache::new(pods, ring_capacity).expect("a cache"))
}

/// Each change is the number of a pod, and the number of its node unless the pod is deleted.
fn change_pods(cache: &ResourceCache, revision: u64, changes: impl IntoIterator<Item = (u8, Option<u8>)>) {
    let changes = changes.into_iter().map(|(pod, node)| {
        let path = format!("n/{pod}");
        let stored = |node| format!(r#"{{"metadata":{{}},"spec":{{"nodeName":"{node}"}}}}"#);
        let object = node.and_then(|node| cache.parse(&path, stored(node).as_bytes(), Revision(revision)));
        (path, object)
    });
    cache.apply(Revision(revision), changes.collect());
}

/// The paths and revisions in up to `limit` deliveries.
fn read_changes(watch: &mut Subscription, limit: usize) -> Vec<String> {
    let deliveries = std::iter::from_fn(|| match watch.try_next() {
        TryNext::Delivery(Delivery::Event(event)) => Some(vec![event]),
        TryNext::Delivery(Delivery::SameRevision(events)) => Some(events.into_vec()),
        _ => None,
    });
    deliveries.take(limit).flatten().map(|event| format!("{} {}", event.object().path, event.change.revision)).collect()
}

/// What the watch of a node gets when it resumes; `None` if it is too old.
fn missed_by(cache: &Arc<ResourceCache>, node: u8, after: u64) -> Option<Vec<String>> {
    let query = Query::parse(Some(&format!("fieldSelector=spec.nodeName%3D{node}")));
    let mut watch = cache.subscribe(Filter::parse(cache.resource(), None, None, &query).ok()?, Revision(after)).ok()?;
    Some(read_changes(&mut watch, usize::MAX))
}

#[test]
fn a_node_resumes_although_the_events_of_other_nodes_are_gone() {
    let cache = pod_cache(2);
    for (revision, pod) in (1..).zip([1, 2, 2, 2, 1, 2]) {
        change_pods(&cache, revision, [(pod, Some(pod))]);
    }
    assert_eq!(missed_by(&cache, 1, 1), Some(vec!["n/1 5".to_owned()]));
    assert_eq!(missed_by(&cache, 3, 1), Some(Vec::new()));
    assert_eq!((missed_by(&cache, 1, 0), missed_by(&cache, 2, 1)), (None, None));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn a_node_that_resumes_misses_nothing(
        transactions in prop::collection::vec(prop::collection::btree_map(0..4_u8, prop::option::of(0..4_u8), 1..3), 1..20),
    ) {
        let cache = pod_cache(3);
        let mut nodes = [None; 4];
        let mut history = Vec::new();
        for (revision, changes) in (1..).zip(&transactions) {
            change_pods(&cache, revision, changes.clone());
            for (&pod, &node) in changes {
                history.push((revision, [std::mem::replace(&mut nodes[usize::from(pod)], node), node]));
            }
        }
        for (node, after) in (0..4).flat_map(|node| (0..=transactions.len() as u64).map(move |after| (node, after))) {
            let missed = history.iter().filter(|(revision, nodes)| *revision > after && nodes.contains(&Some(node))).count();
            prop_assert!(missed_by(&cache, node, after).is_none_or(|events| events.len() == missed));
        }
    }

    #[test]
    fn a_watcher_reads_each_selected_change_once_and_in_order_or_is_disconnected(
        steps in prop::collection::vec((prop::collection::btree_map(0..3_u8, prop::option::of(0..2_u8), 1..3), 0..3_usize), 1..30),
        start in 0..10_u64,
        lag in 0..4_u64,
        ring_capacity in prop::sample::select(vec![3, 100]),
        (name, query) in prop::sample::select(vec![(None, None), (Some("1"), None), (None, Some("fieldSelector=spec.nodeName%3D1"))]),
    ) {
        let cache = pod_cache(ring_capacity);
        let filter = Filter::parse(cache.resource(), Some("n"), name, &Query::parse(query)).expect("a filter");
        let mut nodes = [None; 3];
        let (mut expected, mut read) = (Vec::new(), Vec::new());
        let mut watch = None;
        for (revision, (changes, reads)) in (1..).zip(steps) {
            if revision == start + lag + 1 {
                watch = cache.subscribe(filter.clone(), Revision(start)).ok();
                prop_assert!(watch.is_some() || ring_capacity == 3);
            }
            change_pods(&cache, revision, changes.clone());
            for (pod, node) in changes {
                let old_and_new_node = [std::mem::replace(&mut nodes[usize::from(pod)], node), node];
                let is_selected = |node: &u8| (name.is_none() || pod == 1) && (query.is_none() || *node == 1);
                if revision > start && old_and_new_node.iter().flatten().any(is_selected) {
                    expected.push(format!("n/{pod} {revision}"));
                }
            }
            read.extend(watch.iter_mut().flat_map(|watch| read_changes(watch, reads)));
        }
        let Some(mut watch) = watch else { return Ok(()) };
        read.extend(read_changes(&mut watch, usize::MAX));
        match watch.try_next() {
            TryNext::Empty => prop_assert_eq!(read, expected),
            _ => prop_assert!(ring_capacity == 3 && expected.starts_with(&read), "{read:?} of {expected:?}"),
        }
    }
}

#[tokio::test]
async fn a_rebuilt_cache_ends_its_watches() {
    let cache = cache(10);
    put(&cache, "n/a", 1);
    let mut watch = cache.subscribe(filter(&cache, None), Revision(1)).expect("a watch");
    cache.replace(ObjectMap::new(), Revision(9));
    assert!(matches!(watch.next().await, Some(Delivery::Expired)));
    assert!(watch.next().await.is_none());
    let too_old = cache.subscribe(filter(&cache, None), Revision(5)).map(|_| ());
    assert_eq!(too_old, Err(SubscribeError::TooOld { requested: Revision(5), oldest: Revision(9) }));
    assert_eq!(cache.snapshot(Revision(0)).revision, Revision(9));
}

#[test]
fn the_ring_is_bounded_in_bytes() {
    let cache = cache(10_000);
    let text = "x".repeat(1024 * 1024);
    let stored = format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{}},"data":{{"k":"{text}"}}}}"#);
    for revision in 1..=100 {
        let object = cache.parse("n/a", stored.as_bytes(), Revision(revision)).expect("an object");
        cache.apply(Revision(revision), vec![("n/a".to_owned(), Some(object))]);
    }
    let state = cache.state.lock();
    assert!(state.ring_bytes <= RING_LIMIT_BYTES, "{}", state.ring_bytes);
    assert_eq!(state.ring_bytes, state.ring.iter().map(|event| event.size_bytes()).sum::<usize>());
    let kept = u64::try_from(state.ring.len()).expect("a number");
    assert!((20..64).contains(&kept), "{kept}");
    assert_eq!(state.ring_floor, Revision(100 - kept), "a watch cannot resume before the oldest event");
}

#[test]
fn the_ring_drops_the_oldest_events() {
    let cache = cache(2);
    for revision in 1..=4 {
        put(&cache, "n/a", revision);
    }
    assert!(matches!(cache.subscribe(filter(&cache, None), Revision(1)), Err(SubscribeError::TooOld { .. })));
    let mut watch = cache.subscribe(filter(&cache, None), Revision(2)).map_err(|_| ()).expect("a watch");
    let revisions: Vec<u64> = std::iter::from_fn(|| match watch.try_next() {
        TryNext::Delivery(Delivery::Event(event)) => Some(event.change.revision.0),
        _ => None,
    })
    .collect();
    assert_eq!(revisions, [3, 4]);
}

#[test]
fn the_ring_drops_whole_transactions_but_never_the_newest() {
    let cache = pod_cache(2);
    change_pods(&cache, 1, [(1, Some(1)), (2, Some(2)), (3, Some(2))]);
    assert_eq!(missed_by(&cache, 1, 0), Some(vec!["n/1 1".to_owned()]));
    change_pods(&cache, 2, [(1, Some(1))]);
    assert_eq!(cache.state.lock().ring.len(), 1);
    assert_eq!(missed_by(&cache, 2, 0), None);
}

#[test]
fn the_events_of_one_revision_are_delivered_together() {
    let cache = cache(10);
    let subscribe = || cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
    let live = subscribe();
    let change = |path: &str| (path.to_owned(), cache.parse(path, br#"{"metadata":{}}"#, Revision(1)));
    cache.apply(Revision(1), vec![change("n/a"), change("n/b")]);
    for mut watch in [live, subscribe()] {
        assert!(matches!(watch.try_next(), TryNext::Delivery(Delivery::SameRevision(events)) if events.len() == 2));
        assert!(matches!(watch.try_next(), TryNext::Empty));
    }
}

#[tokio::test]
async fn a_watcher_that_does_not_read_keeps_no_objects_and_never_skips() {
    let cache = cache(2);
    let subscribe = || cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
    let live = subscribe();
    put(&cache, "n/a", 1);
    let resumed = subscribe();
    let first_version = Arc::downgrade(&cache.object("n/a").expect("an object"));
    for revision in 2..=4 {
        put(&cache, "n/a", revision);
    }
    assert!(first_version.upgrade().is_none(), "the object is freed when the ring drops its events");
    for mut watch in [live, resumed] {
        assert!(matches!(watch.try_next(), TryNext::Disconnected));
        assert!(matches!(watch.try_next(), TryNext::Disconnected), "the events that the ring still has would follow a gap");
        assert!(watch.next().await.is_none());
    }
    assert_eq!((cache.terminated_count(), cache.watcher_count()), (2, 0));
}

#[test]
fn a_large_object_that_becomes_small_counts_as_large() {
    let cache = cache(10);
    let large = format!(r#"{{"metadata":{{}},"data":{{"k":"{}"}}}}"#, "x".repeat(100_000));
    let object = cache.parse("n/a", large.as_bytes(), Revision(1)).expect("an object");
    cache.replace(ObjectMap::unit(object.path.clone(), object), Revision(1));
    put(&cache, "n/a", 2);
    assert!(cache.ring_bytes() > 100_000);
}

#[test]
fn the_watchers_of_a_retired_cache_get_their_last_events() {
    let cache = cache(10);
    let mut watch = cache.subscribe(filter(&cache, None), Revision(0)).expect("a watch");
    put(&cache, "n/a", 1);
    assert!(cache.retire(Revision(1)));
    assert!(matches!(watch.try_next(), TryNext::Delivery(Delivery::Event(_))));
    assert!(matches!(watch.try_next(), TryNext::Disconnected));
}

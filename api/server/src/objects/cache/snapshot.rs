//! The objects of a resource at one revision.

use std::{ops::Bound, sync::Arc};

use trireme_storage::model::Revision;

use super::{CachedObject, Filter, ObjectMap};

/// How many objects are compared with a filter before the task yields its thread to others.
const OBJECTS_PER_YIELD: usize = 1000;

#[derive(Clone)]
pub struct Snapshot {
    pub objects: ObjectMap,
    /// The revision of the newest change in `objects`.
    pub since: Revision,
    pub revision: Revision,
}

impl Snapshot {
    /// The objects after `start` (a path) that a filter selects, in order and at most `limit`, and whether there are more. Yields
    /// to other tasks from time to time, because the snapshot may be large.
    pub async fn select(&self, filter: &Filter, start: Option<&str>, limit: usize) -> (Vec<Arc<CachedObject>>, bool) {
        if let Some(path) = filter.single_path() {
            let found = self.objects.get(path.as_str()).filter(|object| start.is_none() && filter.matches(object));
            return (found.into_iter().cloned().collect(), false);
        }
        let mut selected = Vec::new();
        for (position, object) in self.iter(filter.namespace.as_deref(), start).enumerate() {
            if position % OBJECTS_PER_YIELD == OBJECTS_PER_YIELD - 1 {
                tokio::task::yield_now().await;
            }
            if !filter.selects_everything() && !filter.matches(object) {
                continue;
            }
            if selected.len() == limit {
                return (selected, true);
            }
            selected.push(object.clone());
        }
        (selected, false)
    }

    /// The objects after `start` (a path) of one namespace, or of all, in order.
    pub fn iter<'a>(
        &'a self,
        namespace: Option<&str>,
        start: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<CachedObject>> + use<'a> {
        let (low, high) = match namespace {
            Some(namespace) => (format!("{namespace}/"), Some(format!("{namespace}0"))),
            None => (String::new(), None),
        };
        let lower: Bound<Arc<str>> = match start {
            Some(start) if start >= low.as_str() => Bound::Excluded(Arc::from(start)),
            _ => Bound::Included(Arc::from(low)),
        };
        let upper: Bound<Arc<str>> = high.map_or(Bound::Unbounded, |high| Bound::Excluded(Arc::from(high)));
        let is_empty =
            matches!((&lower, &upper), (Bound::Excluded(low) | Bound::Included(low), Bound::Excluded(high)) if low >= high);
        let range = (!is_empty).then(|| self.objects.range((lower, upper)));
        range.into_iter().flatten().map(|(_, object)| object)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use trireme_kinds::builtin;

    use super::*;
    use crate::{objects::cache::ResourceCache, query::Query};

    #[tokio::test]
    async fn select_yields_to_other_tasks() {
        let registry = builtin::default_registry();
        let cache = ResourceCache::new(registry.get("", "v1", "configmaps").expect("config maps").clone(), 10).expect("a cache");
        for revision in 1..=10_000 {
            let path = format!("n/{revision:05}");
            let stored = br#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{}}"#;
            let object = cache.parse(&path, stored, Revision(revision)).expect("an object");
            cache.apply(Revision(revision), vec![(path, Some(object))]);
        }
        let everything = Filter::parse(cache.resource(), None, None, &Query::default()).expect("a filter");
        let polls = Arc::new(AtomicU64::new(0));
        let other = tokio::spawn({
            let polls = polls.clone();
            async move {
                loop {
                    polls.fetch_add(1, Ordering::Relaxed);
                    tokio::task::yield_now().await;
                }
            }
        });
        let (selected, has_more) = cache.snapshot(Revision(0)).select(&everything, Some("n/00001"), 9_998).await;
        assert_eq!((selected.len(), has_more), (9_998, true));
        assert!(polls.load(Ordering::Relaxed) >= 9, "the other task had {polls:?} polls");
        other.abort();
    }
}

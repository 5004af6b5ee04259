//! Decodes the objects in the caches of this master's API server.

use std::sync::Arc;

use k8s_openapi::Resource;
use serde::de::DeserializeOwned;
use trireme_apiserver::{CachedObject, ConsoleView, UserInfo};
use trireme_controlloop::Lean;
use trireme_kinds::status::Status;
use trireme_storage::model::Revision;

pub async fn require_list<K: Resource>(view: &ConsoleView, user: &UserInfo) -> Result<(), Status> {
    view.require_list(user, K::GROUP, K::URL_PATH_SEGMENT).await
}

pub fn cached<K: Resource>(view: &ConsoleView) -> Vec<Arc<CachedObject>> {
    view.cached_objects(K::GROUP, K::URL_PATH_SEGMENT)
}

/// The JSON of the object with this path, among those that [`cached`] has returned.
pub fn find<'a>(objects: &'a [Arc<CachedObject>], path: &str) -> Option<&'a [u8]> {
    let position = objects.binary_search_by(|object| (*object.path).cmp(path)).ok()?;
    Some(&objects[position].json)
}

pub fn decode<T: DeserializeOwned>(json: &[u8]) -> Option<T> {
    serde_json::from_slice(json)
        .inspect_err(|error| tracing::debug!(%error, "failed to decode an object"))
        .ok()
        .map(|Lean(it)| it)
}

pub fn list<K: Resource + DeserializeOwned>(view: &ConsoleView) -> Vec<K> {
    cached::<K>(view).iter().filter_map(|object| decode(&object.json)).collect()
}

/// A summary of each object of one kind. Only the objects that have changed are decoded again.
pub struct Summaries<T>(Vec<(Arc<str>, Revision, Option<T>)>);

impl<T> Default for Summaries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Summaries<T> {
    /// Takes the path, the revision and the JSON of all objects, ordered by their paths.
    pub fn update<'a>(
        &mut self,
        objects: impl Iterator<Item = (&'a Arc<str>, Revision, &'a [u8])>,
        summarize: fn(&[u8]) -> Option<T>,
    ) {
        let mut former = std::mem::take(&mut self.0).into_iter().peekable();
        for (path, revision, json) in objects {
            while former.next_if(|(known, ..)| known < path).is_some() {}
            let unchanged = former.next_if(|(known, at, _)| known == path && *at == revision);
            self.0.push(unchanged.unwrap_or_else(|| (path.clone(), revision, summarize(json))));
        }
    }

    pub fn update_from_cache(&mut self, objects: &[Arc<CachedObject>], summarize: fn(&[u8]) -> Option<T>) {
        self.update(objects.iter().map(|object| (&object.path, object.revision, &object.json[..])), summarize);
    }

    /// With their paths: `default/web` or `node-1`.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.0.iter().filter_map(|(path, _, summary)| Some((&**path, summary.as_ref()?)))
    }
}

/// Takes the objects with their paths, in order.
#[cfg(test)]
pub fn summaries<T>(objects: Vec<(String, serde_json::Value)>, summarize: fn(&[u8]) -> Option<T>) -> Summaries<T> {
    let objects: Vec<(Arc<str>, String)> = objects.into_iter().map(|(path, object)| (path.into(), object.to_string())).collect();
    let mut summaries = Summaries::default();
    summaries.update(objects.iter().map(|(path, json)| (path, Revision(1), json.as_bytes())), summarize);
    summaries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_revision_is_decoded() {
        let mut summaries = Summaries::default();
        let mut update = |objects: &[(&str, u64)], json: &'static [u8]| {
            let objects: Vec<(Arc<str>, u64)> = objects.iter().map(|(path, revision)| ((*path).into(), *revision)).collect();
            summaries
                .update(objects.iter().map(|(path, revision)| (path, Revision(*revision), json)), |json| json.first().copied());
            summaries.iter().map(|(path, byte)| format!("{path}{} ", char::from(*byte))).collect::<String>()
        };
        assert_eq!(update(&[("a", 1), ("c", 2), ("d", 3), ("f", 4)], b"1"), "a1 c1 d1 f1 ");
        assert_eq!(update(&[("b", 5), ("c", 6), ("d", 3), ("g", 7)], b"2"), "b2 c2 d1 g2 ");
    }
}

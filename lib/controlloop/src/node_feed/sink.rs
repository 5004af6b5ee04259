//! An informer of any kind that the node feed fills.

use std::{collections::HashSet, sync::Arc};

use futures::{StreamExt, future::BoxFuture};
use kube::{Api, Client};
use trireme_transport::node_feed::Row;

use crate::{
    informer::{Informer, Watched},
    meta::uid,
    object_stream::{ObjectKey, Update, follow_known},
    retry::Retry,
};

pub trait FeedSink: Send + Sync {
    fn apply_row(&self, row: &Row);

    /// `rows` are all objects of the kind.
    fn replace(&self, rows: &[&Row]);

    /// Follows the kind with a list and a watch instead. Never returns.
    fn watch(&self, client: Client, seed: u64) -> BoxFuture<'_, ()>;
}

fn key_of(row: &Row) -> ObjectKey {
    let (namespace, name) = row.path.split_once('/').unwrap_or(("", &row.path));
    ObjectKey::new(namespace, name)
}

fn remove<K: Watched>(informer: &Informer<K>, key: ObjectKey) {
    if let Some(known) = informer.get(&key) {
        informer.apply(Update::Gone { key, uid: uid(known.meta()).to_owned(), last_state: None });
    }
}

impl<K: Watched> FeedSink for Arc<Informer<K>> {
    fn apply_row(&self, row: &Row) {
        match row.projection.as_deref().map(serde_json::from_str::<K>) {
            None => remove(self, key_of(row)),
            Some(Ok(mut object)) => {
                object.meta_mut().resource_version = Some(row.revision.to_string());
                self.apply(Update::Present(object));
            }
            Some(Err(error)) => tracing::warn!(row.resource, row.path, %error, "failed to decode an object; skipping it"),
        }
    }

    fn replace(&self, rows: &[&Row]) {
        for row in rows {
            self.apply_row(row);
        }
        let listed: HashSet<ObjectKey> = rows.iter().map(|row| key_of(row)).collect();
        for object in self.list() {
            let key = ObjectKey::of(&*object);
            if !listed.contains(&key) {
                remove(self, key);
            }
        }
        self.apply(Update::Listed);
    }

    fn watch(&self, client: Client, seed: u64) -> BoxFuture<'_, ()> {
        let known = self.list().into_iter().map(|object| (ObjectKey::of(&*object), uid(object.meta()).to_owned())).collect();
        let updates = follow_known(Api::all(client), known, Retry::new(&K::kind(&()), seed));
        Box::pin(async move {
            let mut updates = std::pin::pin!(updates);
            while let Some(update) = updates.next().await {
                self.apply(update);
            }
        })
    }
}

//! Converts cached objects. The result is a cached object, too, so selectors and encodings work on it as on any other.

use std::{collections::HashSet, sync::Arc};

use trireme_kinds::{registry::Resource, status::Status};

use super::converter::{Conversions, Converter, TIMEOUT};
use crate::{
    http::list_body::count_within,
    limits::work_pool,
    objects::cache::{CachedObject, Filter, ObjectReader, Snapshot},
};

/// The limits of one call of the webhook.
const BATCH_OBJECTS: usize = 500;
const BATCH_BYTES: usize = 512 * 1024;

/// Objects, and whether more follow.
type Page = (Vec<Arc<CachedObject>>, bool);

impl Conversions {
    /// As [`Snapshot::select`]. If the kind has a webhook, the objects are converted before the selectors see them.
    pub async fn select(
        &self,
        resource: &Arc<Resource>,
        snapshot: &Snapshot,
        filter: &Filter,
        start: Option<&str>,
        limit: usize,
    ) -> Result<Page, Status> {
        let Some(converter) = Converter::for_resource(self, resource) else {
            return Ok(snapshot.select(filter, start, limit).await);
        };
        let candidates = filter.before_conversion(resource);
        let mut start = start.map(Arc::<str>::from);
        let mut selected = Vec::new();
        loop {
            let (mut batch, has_more) = snapshot.select(&candidates, start.as_deref(), BATCH_OBJECTS).await;
            start = batch.last().map(|last| last.path.clone());
            converter.replace(batch.iter_mut().collect()).await?;
            selected.extend(batch.into_iter().filter(|object| filter.matches(object)));
            let is_cut = selected.len() > limit;
            if is_cut || !has_more {
                selected.truncate(limit);
                return Ok((selected, is_cut));
            }
            tokio::task::yield_now().await;
        }
    }
}

impl Converter<'_> {
    /// Replaces each object by the same one in the requested version.
    pub async fn replace(self, mut objects: Vec<&mut Arc<CachedObject>>) -> Result<(), Status> {
        objects.retain(|object| object.api_version() != self.resource.api_version);
        let conversions: Vec<_> = objects.iter().map(|object| object.conversion(self.resource)).collect();
        for (position, conversion) in conversions.iter().enumerate() {
            if conversion.result.get().is_none() {
                work_pool::let_others_start();
            }
            // Without a limit, the callers of a hanging webhook would time out one after the other.
            let _guard = tokio::time::timeout(TIMEOUT, conversion.running.lock()).await;
            if conversion.result.get().is_none() {
                // The object after one event is also the one before the next.
                let mut seen = HashSet::new();
                let is_missing =
                    |at: &usize| conversions[*at].result.get().is_none() && seen.insert(Arc::as_ptr(&conversions[*at]).addr());
                let mut missing: Vec<_> = (position..objects.len()).filter(is_missing).collect();
                missing.truncate(count_within(missing.iter().map(|at| objects[*at].json.len()), BATCH_BYTES));
                let converted = self.convert_batch(missing.iter().map(|at| objects[*at].clone()).collect()).await?;
                for (at, object) in missing.into_iter().zip(converted) {
                    conversions[at].result.get_or_init(|| Arc::new(object));
                }
            }
            *objects[position] = conversion.result.get().expect("a batch begins with the first missing object").clone();
        }
        Ok(())
    }

    async fn convert_batch(self, batch: Vec<Arc<CachedObject>>) -> Result<Vec<CachedObject>, Status> {
        let reader = ObjectReader::new(self.resource.clone()).ok_or_else(Status::unknown_path)?;
        let sent = batch.iter().map(|object| object.json.clone()).collect();
        let mut originals = batch.into_iter();
        let keep = move |converted| reader.read_converted(&*originals.next()?, converted);
        let converted: Option<_> = self.review(sent, &self.resource.api_version, keep).await?.into_iter().collect();
        converted.ok_or_else(|| Status::internal("a converted object has no metadata"))
    }
}

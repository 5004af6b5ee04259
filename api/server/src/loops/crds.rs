//! Establishes CustomResourceDefinitions, and deletes their objects before they go.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use serde_json::Value;
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_kinds::{
    builtin::extensions::status,
    names::BuiltIn,
    registry::{Part, Resource, Versions},
    status::Status,
};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use super::changes::Changes;
use crate::{
    ApiServer,
    caller::context::RequestContext,
    limits::{caller_class::CallerClass, work_pool::run_blocking},
    objects::{
        cache::{CachedObject, Filter, ObjectMap},
        metadata,
        target::WriteTarget,
    },
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const CONCURRENT_DELETIONS: usize = 64;

/// The CRDs without their schemas, by name.
type Summaries = Vec<Summary>;

struct Summary {
    name: Arc<str>,
    revision: Revision,
    value: Arc<Value>,
    group: String,
    is_settled: bool,
    is_cleaning_up: bool,
}

#[derive(Clone)]
struct Crds {
    server: Arc<ApiServer>,
    context: RequestContext,
    resource: Arc<Resource>,
}

pub async fn run(server: &Arc<ApiServer>, context: &RequestContext) {
    let Some(resource) = server.objects.resource(BuiltIn::CustomResourceDefinitions).cloned() else { return };
    let Some(mut changes) = server.objects.caches().get(&resource).map(Changes::all) else { return };
    let crds = Crds { server: server.clone(), context: context.clone(), resource };
    let mut summaries = Summaries::new();
    let mut cleanups = HashMap::new();
    loop {
        changes.wait().await;
        while let Err(error) = crds.reconcile(&changes, &mut summaries, &mut cleanups).await {
            tracing::warn!(error = error.message, "failed to update the status of a CustomResourceDefinition; retrying");
            let _ = tokio::time::timeout(RETRY_DELAY, changes.wait()).await;
        }
    }
}

fn summarize(objects: &ObjectMap, known: Summaries) -> Summaries {
    // Both are sorted by name.
    let mut known = known.into_iter().peekable();
    let summaries = objects.iter().map(|(name, object)| {
        while known.next_if(|summary| summary.name < *name).is_some() {}
        known.next_if(|summary| summary.name == *name && summary.revision == object.revision).unwrap_or_else(|| {
            let value = status::summary(&object.json);
            Summary {
                name: name.clone(),
                revision: object.revision,
                group: value.at("spec.group").text().to_owned(),
                is_settled: status::is_settled(&value),
                is_cleaning_up: status::is_cleaning_up(&value),
                value: value.into(),
            }
        })
    });
    summaries.collect()
}

impl Crds {
    /// `cleanups` has the running ones, by the UID of their CRD.
    async fn reconcile(
        &self,
        changes: &Changes,
        summaries: &mut Summaries,
        cleanups: &mut HashMap<String, DropGuard>,
    ) -> Result<(), Status> {
        // Which names are free depends on the last write of this loop, or of the previous leader.
        self.server.objects.catch_up().await?;
        let objects = changes.objects();
        let known = std::mem::take(summaries);
        *summaries = run_blocking(move || summarize(&objects, known)).await;

        let unsettled = summaries.iter().filter(|summary| !summary.is_settled);
        let mut groups: BTreeMap<&str, Vec<&Summary>> = unsettled.map(|summary| (summary.group.as_str(), Vec::new())).collect();
        let mut running = HashMap::new();
        for summary in summaries.iter() {
            if let Some(group) = groups.get_mut(summary.group.as_str()) {
                group.push(summary);
            }
            if summary.is_cleaning_up {
                let uid = metadata::text(&summary.value, "uid");
                let cleanup = cleanups.remove(uid).unwrap_or_else(|| self.clone().start_cleanup(summary.value.clone()));
                running.insert(uid.to_owned(), cleanup);
            }
        }
        *cleanups = running;
        join_all(groups.values().map(|group| self.update_first(group))).await.into_iter().collect()
    }

    /// Writes the first status in a group that is out of date. That change wakes the loop for the next one.
    async fn update_first(&self, summaries: &[&Summary]) -> Result<(), Status> {
        let now = self.server.objects.now();
        let mut outcome = Ok(());
        let group: &Vec<Arc<Value>> = &summaries.iter().map(|summary| summary.value.clone()).collect();
        for Summary { value: summary, .. } in summaries.iter().filter(|summary| !summary.is_settled) {
            let mut updated = Value::clone(summary);
            status::update(&mut updated, group, now);
            if updated != **summary {
                let group = group.clone();
                match self.edit(summary, move |crd| status::update(crd, &group, now)).await {
                    // A CRD that is refused, for example as too large, must not block the others.
                    Err(error) if error.code < 500 => outcome = Err(error),
                    written => return written,
                }
            }
        }
        outcome
    }

    /// Does nothing if the CRD is gone, or if a new one has its name.
    async fn edit(&self, summary: &Value, change: impl Fn(&mut Value) + Send + Sync + 'static) -> Result<(), Status> {
        let target =
            WriteTarget { resource: self.resource.clone(), namespace: None, name: metadata::text(summary, "name").to_owned() };
        let Self { server, context, .. } = self.clone();
        let uid = summary.at("metadata.uid").clone();
        let change_if_same = move |crd: &mut Value| {
            if crd.at("metadata.uid") == &uid {
                change(crd);
            }
        };
        let write = async move { Write::own(&server.writer, &context, target).edit(Part::Status, &change_if_same).await };
        // A CRD can have megabytes.
        ignore_missing(self.server.limits.work_pool().run_future(CallerClass::ControlLoops, write).await)
    }

    /// The cleanup ends when the guard is dropped.
    fn start_cleanup(self, summary: Arc<Value>) -> DropGuard {
        let cancel = CancellationToken::new();
        tokio::spawn(cancel.clone().run_until_cancelled_owned(async move {
            let name = metadata::text(&summary, "name");
            while let Err(error) = self.clean_up(name, &summary).await {
                tracing::warn!(
                    name,
                    error = error.message,
                    "failed to delete the objects of a CustomResourceDefinition; retrying"
                );
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }));
        cancel.drop_guard()
    }

    /// No object can be created after the deletion has begun, so the cache has them all.
    async fn clean_up(&self, name: &str, summary: &Value) -> Result<(), Status> {
        loop {
            let catalogue = self.server.objects.caches().catalogue();
            let Some(crd) = catalogue.crd(name).filter(|crd| crd.is_terminating) else { break };
            let Some(cache) = catalogue.cache(&crd.versions.stored).filter(|cache| cache.object_count() > 0) else {
                break;
            };
            let objects: Vec<_> = cache.snapshot(Revision::default()).objects.values().cloned().collect();
            for chunk in objects.chunks(CONCURRENT_DELETIONS) {
                let results = join_all(chunk.iter().map(|object| self.delete(&crd.versions, object))).await;
                for result in results {
                    ignore_missing(result)?;
                }
            }
            // Objects with finalizers remain. The subscription ends early if the CRD changes.
            let (_, mut subscription) = cache.snapshot_and_subscribe(Filter::default(), Revision::default());
            while cache.object_count() > 0 && subscription.next().await.is_some() {}
        }
        let now = self.server.objects.now();
        self.edit(summary, move |crd| status::finish_cleanup(crd, now)).await
    }

    async fn delete(&self, versions: &Versions, object: &CachedObject) -> Result<(), Status> {
        // In its own version, an object needs no conversion webhook, which is often removed before the CRD.
        let resource =
            versions.served.iter().find(|version| version.api_version == object.api_version()).unwrap_or(&versions.stored);
        let namespace = object.namespace().map(str::to_owned);
        let name = object.name().to_owned();
        let target = WriteTarget { resource: resource.clone(), namespace, name };
        delete_object(Write::own(&self.server.writer, &self.context, target), DeleteOptions::default()).await.map(drop)
    }
}

fn ignore_missing(outcome: Result<(), Status>) -> Result<(), Status> {
    outcome.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
}

//! The namespace controller: its event handlers, and the reconcile of one namespace.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{Namespace, NamespaceStatus};
use kube::{Api, Client, api::PostParams};
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::{debug, info};
use trireme_controlloop::{
    Change, ControllerError, Next, ObjectKey, WorkQueue,
    discovery::{Discovery, discover},
    error::{Doing, is_not_found},
    meta::{is_deleting, name},
    queue::back_off,
};

use super::{
    content::delete_all,
    deletion_report::{DeletionReport, conditions},
};
use crate::context::ControllerContext;

/// The controller's name in logs and events.
pub const NAME: &str = "namespace-controller";

/// The finalizer with which this controller blocks the deletion of a namespace.
const FINALIZER: &str = "kubernetes";
/// When to check first whether the content is gone. Doubled after each check: most content is deleted at once, and some may never
/// be.
const FIRST_POLL_DELAY: Duration = Duration::from_secs(1);
/// As long as Kubernetes waits for finalizers.
const MAX_POLL_DELAY: Duration = Duration::from_secs(8);

/// A namespace whose content is being deleted.
#[derive(Clone, Copy)]
struct ContentDeletion {
    since: Instant,
    /// How often content was still there.
    polls: u32,
}

struct Controller {
    client: Client,
    namespaces: Arc<trireme_controlloop::Informer<Namespace>>,
    clock: Arc<dyn trireme_primitives::clock::Clock>,
    deletions: Mutex<HashMap<ObjectKey, ContentDeletion>>,
    /// The last complete discovery, and when it started.
    discovered: tokio::sync::Mutex<Option<(Instant, Arc<Discovery>)>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let queue = WorkQueue::new(NAME, context.seed);
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        namespaces: context.informers.get(),
        clock: context.clock.clone(),
        deletions: Mutex::default(),
        discovered: tokio::sync::Mutex::default(),
    });
    let added = queue.clone();
    controller.namespaces.on_change(move |change| {
        // A namespace that is being emptied is checked again anyway, and most of its changes are our own status updates.
        let was_deleting = matches!(change, Change::Updated { old, .. } if is_deleting(&old.metadata));
        if is_deleting(&change.object().metadata) && !was_deleting {
            added.add(ObjectKey::of(&**change.object()));
        }
    });
    context
        .control_loop(&controller, &queue)
        .reads(&controller.namespaces)
        .run(|controller, key| async move { controller.reconcile(&key).await })
}

fn has_finalizer(namespace: &Namespace) -> bool {
    namespace.spec.iter().flat_map(|spec| spec.finalizers.iter().flatten()).any(|finalizer| finalizer == FINALIZER)
}

impl Controller {
    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let next = self.delete_content(key).await;
        if matches!(next, Ok(Next::Done)) {
            self.deletions.lock().remove(key);
        }
        next
    }

    async fn delete_content(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        if self.namespaces.get(key).is_none_or(|namespace| !is_deleting(&namespace.metadata)) {
            return Ok(Next::Done);
        }
        let api: Api<Namespace> = Api::all(self.client.clone());
        // A deletion cannot be undone, so decide by a live read.
        let Some(namespace) = api.get_opt(&key.name).await.doing(|| format!("reading namespace {key}"))? else {
            return Ok(Next::Done);
        };
        if !is_deleting(&namespace.metadata) || !has_finalizer(&namespace) {
            return Ok(Next::Done);
        }
        let namespace = self.write_report(&api, namespace, None).await?;
        let since = self.deletions.lock().entry(key.clone()).or_insert(ContentDeletion { since: Instant::now(), polls: 0 }).since;
        let report = match self.discovery(since).await {
            Ok(discovery) => delete_all(&self.client, &key.name, &discovery).await,
            Err(failure) => DeletionReport { discovery_failures: vec![failure.to_string()], ..DeletionReport::default() },
        };
        let namespace = self.write_report(&api, namespace, Some(&report)).await?;
        if !report.failures.is_empty() || !report.discovery_failures.is_empty() {
            let failures: Vec<&str> = report.failures.iter().chain(&report.discovery_failures).map(String::as_str).collect();
            return Err(ControllerError::NotReady(format!("namespace {key} is not empty: {}", failures.join("; "))));
        }
        if report.is_discovery_outdated {
            *self.discovered.lock().await = None;
            return Ok(Next::Retry);
        }
        if !report.remaining.is_empty() {
            debug!(namespace = key.name, remaining = ?report.remaining, "content remains");
            return Ok(Next::After(self.next_poll_delay(key)));
        }
        self.finalize(&api, namespace).await?;
        info!(namespace = key.name, "namespace is empty and finalized");
        Ok(Next::Done)
    }

    /// How long to wait before the next check of the remaining content.
    fn next_poll_delay(&self, key: &ObjectKey) -> Duration {
        let mut deletions = self.deletions.lock();
        let Some(deletions) = deletions.get_mut(key) else { return FIRST_POLL_DELAY };
        deletions.polls += 1;
        back_off(deletions.polls - 1, FIRST_POLL_DELAY, MAX_POLL_DELAY)
    }

    /// The resources that exist. An earlier discovery can be reused if it started after `since`: the namespace was already being
    /// deleted then, so no objects of newer resources can have been created in it.
    async fn discovery(&self, since: Instant) -> Result<Arc<Discovery>, ControllerError> {
        let mut discovered = self.discovered.lock().await;
        if let Some((_, known)) = discovered.as_ref().filter(|(at, _)| *at >= since) {
            return Ok(known.clone());
        }
        let began = Instant::now();
        let found = Arc::new(discover(&self.client).await?);
        if found.failures.is_empty() {
            *discovered = Some((began, found.clone()));
        }
        Ok(found)
    }

    /// Writes the phase and, if there is a report, the conditions. Does nothing if they are the same.
    async fn write_report(
        &self,
        api: &Api<Namespace>,
        namespace: Namespace,
        report: Option<&DeletionReport>,
    ) -> Result<Namespace, ControllerError> {
        let mut status = namespace.status.clone().unwrap_or_default();
        status.phase = Some("Terminating".into());
        if let Some(report) = report {
            status = NamespaceStatus { conditions: Some(conditions(&status, report, self.clock.now())), ..status };
        }
        if namespace.status.as_ref() == Some(&status) {
            return Ok(namespace);
        }
        let namespace_name = name(&namespace.metadata).to_owned();
        let changed = Namespace { status: Some(status), ..namespace };
        let written = api.replace_status(&namespace_name, &PostParams::default(), &changed).await;
        written.doing(|| format!("writing the status of namespace {namespace_name}"))
    }

    async fn finalize(&self, api: &Api<Namespace>, mut namespace: Namespace) -> Result<(), ControllerError> {
        let namespace_name = name(&namespace.metadata).to_owned();
        if let Some(finalizers) = namespace.spec.as_mut().and_then(|spec| spec.finalizers.as_mut()) {
            finalizers.retain(|finalizer| finalizer != FINALIZER);
        }
        match api.replace_subresource("finalize", &namespace_name, &PostParams::default(), &namespace).await {
            Err(failure) if is_not_found(&failure) => Ok(()),
            outcome => outcome.map(drop).doing(|| format!("finalizing namespace {namespace_name}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use trireme_controlloop::testing::FakeApi;

    use crate::testing::RunningController;

    #[tokio::test(start_paused = true)]
    async fn namespaces_that_cannot_be_emptied_cost_few_requests() {
        let api = FakeApi::default();
        let names = ["a", "b", "c"];
        for name in names {
            api.add(json!({"kind": "Namespace", "metadata": {"name": name}, "spec": {"finalizers": ["kubernetes"]}}));
            api.add(
                json!({"kind": "ConfigMap", "metadata": {"name": name, "namespace": name, "finalizers": ["example.com/hold"]}}),
            );
        }
        let running = RunningController::start(&api, super::NAME, super::start);
        names.iter().for_each(|name| api.delete("namespaces", name, "Background"));
        tokio::time::sleep(Duration::from_secs(600)).await;
        let reads = |path: &str| api.reads().iter().filter(|read| *read == path).count();
        assert!((1..=names.len()).contains(&reads("/apis")), "{} discoveries", reads("/apis"));
        let lists = reads("/api/v1/namespaces/a/configmaps");
        assert!((10..100).contains(&lists), "{lists} lists");
        names.iter().for_each(|name| api.edit("configmaps", name, |held| held["metadata"]["finalizers"] = json!([])));
        api.until("gone", |api| api.list("namespaces").is_empty()).await;
        running.stop().await;
    }
}

//! Visits each request when it has changed, and again at a time that the visitor chooses.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use trireme_kinds::{conditions::set_condition, registry::Part, status::Status};
use trireme_schema::json::Json;
use trireme_storage::model::Revision;

use crate::{
    ApiServer,
    context::RequestContext,
    reconcile::changes::Changes,
    work_pool::run_blocking,
    write::{Target, Write},
};

const ACCOUNT: &str = "certificate-controller";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A flood of requests causes no more passes over all of them than this allows.
const SHORTEST_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_RETRY_SECONDS: i64 = 60;

#[async_trait]
pub trait Visitor: Sync {
    /// Returns when to visit the request again if it does not change.
    async fn visit(&self, request: &SigningRequest<'_>) -> Result<Timestamp, Status>;
}

pub struct SigningRequest<'a> {
    pub write: Write<'a>,
    pub object: Value,
    pub now: Timestamp,
}

impl SigningRequest<'_> {
    pub fn created(&self) -> Timestamp {
        self.object.at("metadata.creationTimestamp").time().unwrap_or(self.now)
    }

    /// Since when the request is `Approved`, `Denied` or `Failed`. These conditions are never false.
    pub fn since(&self, condition: &str) -> Option<Timestamp> {
        let found = self.object.at("status.conditions").items().iter().find(|it| it["type"] == condition)?;
        Some(found["lastUpdateTime"].time().unwrap_or_else(|| self.created()))
    }

    pub fn is_issued(&self) -> bool {
        !self.object.at("status.certificate").is_zero()
    }

    pub fn is_open(&self) -> bool {
        !self.is_issued() && self.since("Denied").or(self.since("Failed")).is_none()
    }

    /// Older requests are tried less often.
    pub fn retry_time(&self) -> Timestamp {
        after(self.now, (self.now.duration_since(self.created()).as_secs() / 2).clamp(1, LONGEST_RETRY_SECONDS))
    }

    /// Fails if the request has changed since it was read: its name may belong to another request by now.
    pub async fn edit(&self, part: Part, change: impl FnOnce(&mut Value)) -> Result<(), Status> {
        let mut changed = self.object.clone();
        change(&mut changed);
        self.write.edit(part, &|stored| stored.clone_from(&changed)).await
    }

    pub async fn add_condition(&self, part: Part, [name, reason, message]: [&str; 3]) -> Result<(), Status> {
        self.edit(part, |request| set_condition(request, name, ["True", reason, message], self.now)).await
    }
}

pub fn after(time: Timestamp, seconds: i64) -> Timestamp {
    time.checked_add(SignedDuration::from_secs(seconds)).unwrap_or(Timestamp::MAX)
}

pub async fn visit_all(server: &ApiServer, context: &RequestContext, visitor: &dyn Visitor) {
    let Some(resource) = server.builtin.get("certificates.k8s.io", "v1", "certificatesigningrequests") else { return };
    let Some(mut changes) = server.caches.get(resource).map(Changes::of) else { return };
    let (context, mut visited) = (context.for_loop(ACCOUNT), HashMap::<Arc<str>, (Revision, Timestamp)>::new());
    loop {
        tokio::select! {
            () = changes.wait() => {}
            () = tokio::time::sleep(CHECK_INTERVAL), if !visited.is_empty() => {}
        }
        let (requests, now) = (changes.objects(), server.clock.now());
        visited.retain(|name, (revision, due)| now < *due && requests.get(name).is_some_and(|it| it.revision == *revision));
        let unvisited: Vec<_> = requests.values().filter(|request| !visited.contains_key(&request.path)).cloned().collect();
        for cached in unvisited {
            let (name, revision) = (cached.path.clone(), cached.revision);
            let write =
                Write::own(server, &context, Target { resource: resource.clone(), namespace: None, name: name.to_string() });
            let request = SigningRequest { write, object: run_blocking(move || cached.value()).await, now: server.clock.now() };
            let due = visitor.visit(&request).await.unwrap_or_else(|status| {
                if !matches!(status.code, 404 | 409) {
                    tracing::warn!(request = &*name, error = status.message, "failed to process a certificate request; retrying");
                }
                request.retry_time()
            });
            visited.insert(name, (revision, due));
        }
        tokio::time::sleep(SHORTEST_CHECK_INTERVAL).await;
    }
}

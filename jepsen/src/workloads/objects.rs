//! Uses ConfigMaps as Kubernetes clients do: counters with optimistic concurrency, contested and generated names, and finalizers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use k8s_openapi::{api::core::v1::ConfigMap, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
};
use rand::RngExt;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{RequestFailure, Round, Worker, run_all};
use crate::history::{
    Record,
    objects::{Action, Call, ObjectResponse},
};

/// Few, so that clients conflict with each other.
const COUNTERS: u32 = 3;
pub const COUNTER_PREFIX: &str = "counter-";
const COUNTER_LABEL: &str = "counter";
/// How often a client tries to remove a finalizer, with a pause after each failure.
const MAX_RELEASE_ATTEMPTS: usize = 300;
/// How often client-go repeats a request.
const CLIENT_GO_RETRIES: usize = 10;
const GENERATOR_PAUSE: Duration = Duration::from_millis(100);
const READER_PAUSE: Duration = Duration::from_millis(50);
/// Short, so that a paused master wakes up to a read that began after newer writes.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
pub const GENERATED_PREFIX: &str = "generated-";
/// The only field in the data of these ConfigMaps.
pub const VALUE: &str = "value";
pub const FINALIZER: &str = "jepsen.example/hold";

fn stored(object: &ConfigMap) -> ObjectResponse {
    ObjectResponse::Stored(object.resource_version().and_then(|revision| revision.parse().ok()).unwrap_or(0))
}

fn to_response(result: Result<ConfigMap, kube::Error>) -> Result<ObjectResponse, kube::Error> {
    match result {
        Ok(object) => Ok(stored(&object)),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(ObjectResponse::Conflict),
        Err(error) => Err(error),
    }
}

fn config_map(name: &str, value: &str, finalizers: Option<Vec<String>>) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta { name: Some(name.to_owned()), finalizers, ..ObjectMeta::default() },
        data: Some([(VALUE.to_owned(), value.to_owned())].into()),
        ..ConfigMap::default()
    }
}

fn new_counter(name: &str) -> ConfigMap {
    let mut counter = config_map(name, "1", None);
    counter.labels_mut().insert(COUNTER_LABEL.to_owned(), name.to_owned());
    counter
}

/// client-go repeats any request after a 429 or a 5xx with `Retry-After`, and its caller never sees that answer
/// (`rest/with_retry.go`). The server sets the header from the field `retryAfterSeconds`.
async fn create_like_client_go(api: &Api<ConfigMap>, object: &ConfigMap) -> Result<ConfigMap, kube::Error> {
    for _ in 0..CLIENT_GO_RETRIES {
        let created = api.create(&PostParams::default(), object).await;
        let seconds = match &created {
            Err(kube::Error::Api(status)) if status.code == 429 || status.code >= 500 => {
                status.details.as_ref().map_or(0, |details| details.retry_after_seconds)
            }
            _ => 0,
        };
        if seconds == 0 {
            return created;
        }
        sleep(Duration::from_secs(seconds.into())).await;
    }
    api.create(&PostParams::default(), object).await
}

/// Removes the finalizer from all objects. Objects can exist although the request that created them has timed out.
///
/// # Errors
/// When a request fails.
pub async fn release_all(api: &Api<ConfigMap>) -> Result<(), kube::Error> {
    let release = Patch::Merge(json!({ "metadata": { "finalizers": null } }));
    let objects = api.list(&ListParams::default()).await?.items;
    for object in objects.iter().filter(|object| object.finalizers().iter().any(|name| name == FINALIZER)) {
        api.patch(&object.name_any(), &PatchParams::default(), &release).await?;
    }
    Ok(())
}

/// A client that uses the ConfigMaps of the round through one master.
struct Client {
    worker: Worker,
    api: Api<ConfigMap>,
}

/// Changes ConfigMaps until the round stops.
///
/// # Errors
/// When an endpoint is invalid.
pub async fn run(round: Round) -> Result<()> {
    let claims = Arc::new(AtomicU64::new(0));
    let workers = round.workers("objects")?;
    let rivals = workers.len() as u64;
    let clients = workers.into_iter().map(|worker| {
        let mut client = Client::new(&round, worker);
        let claims = claims.clone();
        async move {
            for number in 0_u64.. {
                if client.worker.is_over() {
                    break;
                }
                match client.worker.random.random_range(0..6) {
                    0..4 => client.count().await,
                    4 => client.claim(claims.fetch_add(1, Ordering::Relaxed) / rivals).await,
                    _ => client.hold(number).await,
                }
            }
        }
    });
    // Clients of their own, so that a fault always meets one of these requests.
    let generators = round.workers("generators")?.into_iter().map(|worker| {
        let mut client = Client::new(&round, worker);
        async move {
            for number in 0_u64.. {
                if client.worker.is_over() {
                    break;
                }
                client.generate(number).await;
                sleep(GENERATOR_PAUSE).await;
            }
        }
    });
    let readers = round.workers("readers")?.into_iter().map(|worker| {
        let mut client = Client::new(&round, worker);
        async move {
            while !client.worker.is_over() {
                client.read_counter().await;
                sleep(READER_PAUSE).await;
            }
        }
    });
    tokio::try_join!(run_all(clients), run_all(generators), run_all(readers)).map(drop)
}

impl Client {
    fn new(round: &Round, worker: Worker) -> Self {
        Self { api: round.api(&round.kubernetes[worker.position]), worker }
    }

    async fn perform(
        &mut self,
        name: &str,
        action: Action,
        request: impl Future<Output = Result<ObjectResponse, kube::Error>>,
    ) -> Option<ObjectResponse> {
        let call = Call { name: name.to_owned(), action };
        self.worker.perform(Record::Object, call, request).await
    }

    fn any_counter(&mut self) -> String {
        format!("{COUNTER_PREFIX}{}", self.worker.random.random_range(0..COUNTERS))
    }

    /// A list selects by a label, so that the master cannot treat it as a read of one key.
    async fn read_counter(&mut self) {
        let name = self.any_counter();
        let by_list = self.worker.random.random_bool(0.5);
        let call = Call { name: name.clone(), action: if by_list { Action::ListCounter } else { Action::GetCounter } };
        let api = &self.api;
        let reading = async {
            let selector = ListParams::default().labels(&format!("{COUNTER_LABEL}={name}"));
            let found = if by_list { api.list(&selector).await?.items.pop() } else { api.get_opt(&name).await? };
            Ok(found.as_ref().map_or(ObjectResponse::Gone, stored))
        };
        let timed_out = RequestFailure { is_refusal: false, reason: format!("no response within {READ_TIMEOUT:?}") };
        let request = async { timeout(READ_TIMEOUT, reading).await.unwrap_or(Err(timed_out)) };
        self.worker.perform(Record::Object, call, request).await;
    }

    async fn count(&mut self) {
        let name = self.any_counter();
        let api = self.api.clone();
        let found = match api.get_opt(&name).await {
            Ok(found) => found,
            // A failed read proves nothing.
            Err(_) => return sleep(super::PAUSE_AFTER_FAILURE).await,
        };
        let value = found.as_ref().and_then(|found| found.data.as_ref()?.get(VALUE)?.parse::<u64>().ok());
        let next = value.unwrap_or(0) + 1;
        let request = async {
            to_response(match found {
                None => api.create(&PostParams::default(), &new_counter(&name)).await,
                Some(mut found) => {
                    found.data.get_or_insert_default().insert(VALUE.to_owned(), next.to_string());
                    api.replace(&name, &PostParams::default(), &found).await
                }
            })
        };
        self.perform(&name, Action::CountTo(next), request).await;
    }

    async fn claim(&mut self, number: u64) {
        let name = format!("claimed-{number}");
        let owner = self.worker.name.clone();
        let api = self.api.clone();
        let object = config_map(&name, &owner, None);
        let created = async { to_response(api.create(&PostParams::default(), &object).await) };
        self.perform(&name, Action::Claim(owner), created).await;
    }

    async fn generate(&mut self, number: u64) {
        let value = format!("{}-{number}", self.worker.name);
        let api = self.api.clone();
        let mut object = config_map("", &value, None);
        object.metadata = ObjectMeta { generate_name: Some(GENERATED_PREFIX.to_owned()), ..ObjectMeta::default() };
        let created = async { to_response(create_like_client_go(&api, &object).await) };
        self.perform(GENERATED_PREFIX, Action::Generate(value), created).await;
    }

    async fn hold(&mut self, number: u64) {
        let name = format!("held-{}-{number}", self.worker.name);
        let api = self.api.clone();
        let object = config_map(&name, "held", Some(vec![FINALIZER.to_owned()]));
        let created = async { to_response(api.create(&PostParams::default(), &object).await) };
        if !matches!(self.perform(&name, Action::Hold, created).await, Some(ObjectResponse::Stored(_))) {
            return self.release(&name).await;
        }
        let deleted = async {
            let deleted = api.delete(&name, &DeleteParams::default()).await?;
            Ok(deleted.left().map_or(ObjectResponse::Gone, |object| stored(&object)))
        };
        self.perform(&name, Action::Delete, deleted).await;
        let found = async { Ok(api.get_opt(&name).await?.map_or(ObjectResponse::Gone, |object| stored(&object))) };
        self.perform(&name, Action::Read, found).await;
        self.release(&name).await;
    }

    async fn release(&mut self, name: &str) {
        let api = self.api.clone();
        // An object that keeps its finalizer would block the deletion of the namespace.
        let release = Patch::Merge(json!({ "metadata": { "finalizers": null } }));
        for _ in 0..MAX_RELEASE_ATTEMPTS {
            let released = async {
                match api.patch(name, &PatchParams::default(), &release).await {
                    Err(kube::Error::Api(status)) if status.code == 404 => Ok(ObjectResponse::Gone),
                    released => to_response(released),
                }
            };
            if self.perform(name, Action::Release, released).await.is_some() {
                return;
            }
        }
    }
}

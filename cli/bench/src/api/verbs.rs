//! Clients that create, get, update, patch or delete ConfigMaps, one request after another.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::Method;

use super::{
    client::{Client, string_span},
    namespace::Namespace,
};
use crate::measure::{load, report::Figures};

/// Few clients create and delete fewer objects, so that their rounds do not take much longer.
const MAX_OBJECTS_PER_CLIENT: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub enum Verb {
    Create,
    Get,
    Update,
    Patch,
    Delete,
}

pub const VERBS: [(&str, Verb); 5] =
    [("create", Verb::Create), ("get", Verb::Get), ("update", Verb::Update), ("patch", Verb::Patch), ("delete", Verb::Delete)];

/// A client with an object that no other client writes.
pub struct Owner {
    client: Client,
    path: String,
    /// As the server last returned it.
    pub object: Bytes,
}

impl Owner {
    pub async fn of(mut client: Client, path: String) -> Result<Self> {
        let object = client.send(Method::GET, &path, "").await?;
        Ok(Self { client, path, object })
    }

    async fn send(mut self, method: Method, body: impl Into<Bytes>) -> Result<Self> {
        self.object = self.client.send(method, &self.path, body).await?;
        Ok(self)
    }

    /// Sends the object back with one field changed, as a controller does: with its resourceVersion and managedFields.
    pub async fn update(self, field: &str, value: String) -> Result<Self> {
        let old = string_span(&self.object, field).with_context(|| format!("{} has no {field}", self.path))?;
        let changed = [&self.object[..old.start], value.as_bytes(), &self.object[old.end..]].concat();
        self.send(Method::PUT, changed).await
    }

    pub async fn patch_counter(self, counter: u64) -> Result<Self> {
        self.send(Method::PATCH, format!(r#"{{"data":{{"counter":"{counter}"}}}}"#)).await
    }
}

/// Runs one round. Creates and deletes handle a number of `objects`; the other verbs run for `duration`.
pub async fn run(namespace: &Namespace, verb: Verb, clients: usize, objects: u64, duration: Duration) -> Result<Figures> {
    let Namespace { target, config_maps, .. } = namespace;
    let objects = objects.min(MAX_OBJECTS_PER_CLIENT * clients as u64);
    let figures = match verb {
        Verb::Create => target.measure(config_maps.create(target.measured_clients(clients).await?, 0..objects)).await,
        Verb::Get => repeat(namespace, clients, duration, |owner, _| owner.send(Method::GET, "")).await,
        Verb::Update => repeat(namespace, clients, duration, |owner, counter| owner.update("counter", counter.to_string())).await,
        Verb::Patch => repeat(namespace, clients, duration, Owner::patch_counter).await,
        Verb::Delete => {
            config_maps.resize(target, objects).await?;
            target.measure(config_maps.delete_all(target.measured_clients(clients).await?)).await
        }
    }?;
    config_maps.resize(target, 0).await?;
    Ok(figures)
}

/// Gives each client a ConfigMap, and lets it repeat a request. Creating and reading the ConfigMaps is the warm-up.
async fn repeat<Response>(
    namespace: &Namespace,
    clients: usize,
    duration: Duration,
    request: fn(Owner, u64) -> Response,
) -> Result<Figures>
where
    Response: Future<Output = Result<Owner>> + Send + 'static,
{
    let Namespace { target, config_maps, .. } = namespace;
    config_maps.resize(target, clients as u64).await?;
    let owners = target.measured_clients(clients).await?.into_iter().zip(0..);
    let owners =
        futures::future::try_join_all(owners.map(|(client, number)| Owner::of(client, config_maps.object_path(number)))).await?;
    target.measure(load::run(owners, Duration::ZERO, duration, move |_, counter, owner| request(owner, counter))).await
}

//! Writes the table into its Secrets.

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use serde_json::json;
use trireme_controlloop::{ControllerError, Next, meta::name};
use trireme_gateway_rules::{
    claims::Claims,
    shards::{
        Omitted, {self},
    },
    table::Item,
};

use crate::common::owned;

/// The claims in the Secrets that can be read. The others are written again.
pub fn stored_claims(secrets: &[Arc<Secret>]) -> Claims {
    Claims::of(secrets.iter().flat_map(|secret| shards::decode(secret).unwrap_or_default()))
}

#[derive(Default)]
pub struct Encoded {
    /// By the name of the Secret.
    shards: Vec<(String, Vec<u8>)>,
    pub omitted: Vec<Omitted>,
}

pub fn encode(items: Vec<Item>) -> std::io::Result<Encoded> {
    let mut encoded = Encoded::default();
    for (name, items) in shards::split(items) {
        let (bytes, omitted) = shards::encode(items)?;
        encoded.shards.push((name, bytes));
        encoded.omitted.extend(omitted);
    }
    Ok(encoded)
}

/// Returns [`Next::Retry`] if a Secret was not as `secrets` has it. New routes are written before old ones are deleted.
pub async fn write(client: &Client, secrets: &[Arc<Secret>], table: &Encoded) -> Result<Next, ControllerError> {
    let api: Api<Secret> = Api::namespaced(client.clone(), shards::NAMESPACE);
    for (shard, bytes) in &table.shards {
        let data = || json!({ shards::KEY: STANDARD.encode(bytes) });
        let next = match secrets.iter().find(|secret| name(&secret.metadata) == shard) {
            Some(secret) if shards::stored(secret) == Some(bytes) => continue,
            Some(secret) => owned::merge(&api, &**secret, json!({ "data": data() })).await?,
            None => {
                owned::create(&api, json!({ "metadata": { "name": shard }, "type": shards::SECRET_TYPE, "data": data() })).await?
            }
        };
        if next != Next::Done {
            return Ok(next);
        }
    }
    for secret in secrets.iter().filter(|secret| !table.shards.iter().any(|(shard, _)| shard == name(&secret.metadata))) {
        owned::delete(&api, &**secret).await?;
    }
    Ok(Next::Done)
}

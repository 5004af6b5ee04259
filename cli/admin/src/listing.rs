//! Reads all objects of a kind.

use std::fmt::Debug;

use anyhow::{Context, Result};
use kube::{Api, Client, Resource, api::ListParams};
use serde::de::DeserializeOwned;
use trireme_controlloop::Lean;

const OBJECTS_PER_PAGE: u32 = 500;

pub async fn list<K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned>(client: &Client) -> Result<Vec<K>> {
    let api: Api<Lean<K>> = Api::all(client.clone());
    let mut params = ListParams::default().limit(OBJECTS_PER_PAGE);
    let mut objects = Vec::new();
    loop {
        let page = api.list(&params).await.with_context(|| format!("cannot list the {}", K::plural(&())))?;
        objects.extend(page.items.into_iter().map(|Lean(object)| object));
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(objects);
        }
    }
}

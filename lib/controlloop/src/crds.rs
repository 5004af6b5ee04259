//! Creates the CustomResourceDefinitions of the kinds that control loops bring along.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::sleep;

use crate::{
    error::{ControllerError, Doing, is_already_exists},
    meta::name,
};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

fn parse(yaml: &'static str) -> Vec<CustomResourceDefinition> {
    trireme_text::yaml::from_str(yaml).unwrap_or_else(|error| unreachable!("a built-in CRD is invalid: {error}"))
}

/// For kinds that another program may have defined. Existing CRDs stay as they are.
pub async fn create_missing(client: &Client, yaml: &'static str) -> Result<(), ControllerError> {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    for crd in parse(yaml) {
        let name = name(&crd.metadata);
        if api.get_opt(name).await.doing(|| format!("reading the CRD {name}"))?.is_none() {
            api.create(&PostParams::default(), &crd).await.doing(|| format!("creating the CRD {name}"))?;
        }
    }
    Ok(())
}

/// Creates the CRDs in the list `yaml`, or brings them up to date. Returns when that has succeeded.
pub async fn install(client: &Client, yaml: &'static str) {
    for crd in parse(yaml) {
        while let Err(error) = write(client, &crd).await {
            tracing::warn!(%error, "failed to install a built-in CRD; retrying");
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn write(client: &Client, crd: &CustomResourceDefinition) -> Result<(), ControllerError> {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    let name = name(&crd.metadata);
    let written = match api.create(&PostParams::default(), crd).await {
        Err(error) if is_already_exists(&error) => {
            api.patch(name, &PatchParams::default(), &Patch::Merge(json!({ "spec": crd.spec }))).await
        }
        created => created,
    };
    written.map(drop).doing(|| format!("writing the CRD {name}"))
}

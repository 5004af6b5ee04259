//! Creates the CustomResourceDefinitions of the group `trireme.io`, or brings them up to date.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{
    Api, Client,
    api::{Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::sleep;
use trireme_controlloop::{
    ControllerError,
    error::{Doing, is_already_exists},
    meta::name,
};

const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Returns when that has succeeded. `yaml` is a list of definitions.
pub async fn install(client: &Client, yaml: &'static str) {
    let definitions: Vec<CustomResourceDefinition> =
        trireme_text::yaml::from_str(yaml).unwrap_or_else(|error| unreachable!("a built-in definition is invalid: {error}"));
    for definition in definitions {
        while let Err(error) = write(client, &definition).await {
            tracing::warn!(%error, "failed to define a kind of Trireme; retrying");
            sleep(RETRY_PAUSE).await;
        }
    }
}

async fn write(client: &Client, definition: &CustomResourceDefinition) -> Result<(), ControllerError> {
    let api: Api<CustomResourceDefinition> = Api::all(client.clone());
    let name = name(&definition.metadata);
    let written = match api.create(&PostParams::default(), definition).await {
        Err(error) if is_already_exists(&error) => {
            api.patch(name, &PatchParams::default(), &Patch::Merge(json!({ "spec": definition.spec }))).await
        }
        created => created,
    };
    written.map(drop).doing(|| format!("writing the definition {name}"))
}

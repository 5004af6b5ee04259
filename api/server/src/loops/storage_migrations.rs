//! Runs StorageVersionMigrations, the oldest first. A migration updates each object of a resource without changing it. The write
//! path then stores those that have an old version or an old encryption key, and leaves the others alone. So a new leader can
//! start again.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use trireme_kinds::{
    cells::condition,
    conditions::set_condition,
    names::BuiltIn,
    registry::{Part, Resource},
    status::Status,
};
use trireme_schema::json::Json;

use super::changes::Changes;
use crate::{ApiServer, caller::context::RequestContext, objects::target::WriteTarget, write::Write};

const RETRY_DELAY: Duration = Duration::from_secs(2);
/// How often the write of one object is tried. A webhook that is being restarted must not fail the migration.
const ATTEMPTS: usize = 15;

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let Some(migrations) = server.objects.cache_of(BuiltIn::StorageVersionMigrations) else { return };
    let mut changes = Changes::all(migrations.clone());
    loop {
        changes.wait().await;
        loop {
            let all = changes.objects();
            let unfinished = all.values().map(|cached| (cached, cached.value())).filter(|(_, migration)| !has_ended(migration));
            let Some((cached, migration)) = unfinished.min_by_key(|(_, it)| it.at("metadata.creationTimestamp").time()) else {
                break;
            };
            let Some(resource) = server.objects.resource(BuiltIn::StorageVersionMigrations) else { return };
            let write = Write::own(&server.writer, context, WriteTarget::of_cached(resource, cached));
            if let Err(status) = run_one(server, &write, &migration).await {
                tracing::warn!(name = write.target.name, %status, "failed to run a StorageVersionMigration; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn has_ended(migration: &Value) -> bool {
    ["Succeeded", "Failed"].iter().any(|name| condition(migration, name)["status"] == "True")
}

/// `write` targets the StorageVersionMigration itself.
async fn run_one(server: &ApiServer, write: &Write<'_>, migration: &Value) -> Result<(), Status> {
    server.objects.catch_up().await?;
    let revision = server.objects.caches().applied().to_string();
    let edit_status = async |change: &(dyn Fn(&mut Value) + Sync)| {
        let if_same = |stored: &mut Value| {
            if stored.at("metadata.uid") == migration.at("metadata.uid") {
                change(stored);
            }
        };
        write.edit(Part::Status, &if_same).await
    };
    edit_status(&|stored| {
        stored.set_default("status.resourceVersion", revision.as_str());
        set_condition(stored, "Running", ["True", "StorageVersionMigrationInProgress", ""], server.objects.now());
    })
    .await?;
    let (result, reason, message) = match migrate(server, write.context, migration.at("spec.resource")).await {
        Ok(()) => ("Succeeded", "StorageVersionMigrationSucceeded", String::new()),
        Err(error) => ("Failed", "StorageVersionMigrationFailed", error.to_string()),
    };
    edit_status(&|stored| {
        set_condition(stored, "Running", ["False", reason, ""], server.objects.now());
        set_condition(stored, result, ["True", reason, &message], server.objects.now());
    })
    .await?;
    server.objects.catch_up().await
}

/// Why a migration has failed. The message goes into its condition `Failed`.
#[derive(Debug, thiserror::Error)]
enum MigrationError {
    #[error("the resource {0} is not served, or is not stored")]
    UnknownResource(String),
    #[error("{}", .0.message)]
    NoCache(Status),
    #[error("failed to write {path}: {}", .status.message)]
    WriteObject { path: Arc<str>, status: Status },
    #[error("failed to update the CRD: {}", .0.message)]
    UpdateCrd(Status),
}

/// Writes each object of the resource back unchanged. For a custom resource, it then removes the old versions from the CRD's
/// status.
async fn migrate(server: &ApiServer, context: &RequestContext, wanted: &Value) -> Result<(), MigrationError> {
    let name = [wanted["resource"].text(), wanted["group"].text()].join(".");
    let name = name.trim_end_matches('.');
    // Before the resource, so that a change of the storage version in between is noticed.
    let crd = server.objects.cached(BuiltIn::CustomResourceDefinitions, name).map(|crd| crd.value());
    let resource = stored_resource(server, wanted).ok_or_else(|| MigrationError::UnknownResource(name.to_owned()))?;
    let cache = server.objects.refreshed_cache(&resource).await.map_err(MigrationError::NoCache)?;
    for object in cache.snapshot(server.objects.caches().applied()).objects.values() {
        let write = Write::own(&server.writer, context, WriteTarget::of_cached(&resource, object));
        edit_with_retries(&write, Part::Main, &|_| {})
            .await
            .map_err(|status| MigrationError::WriteObject { path: object.path.clone(), status })?;
    }
    let (Some(crd), Some(crds)) = (crd, server.objects.resource(BuiltIn::CustomResourceDefinitions)) else {
        return Ok(());
    };
    // Only then can the old versions be removed from the CRD.
    let forget_old_versions = |stored: &mut Value| {
        let is_unchanged = ["metadata.uid", "metadata.generation"].iter().all(|path| stored.at(path) == crd.at(path));
        let storage = crd.at("spec.versions").items().iter().find(|version| version["storage"].flag());
        if is_unchanged && let Some(storage) = storage {
            stored.set("status.storedVersions", json!([storage["name"]]));
        }
    };
    let write =
        Write::own(&server.writer, context, WriteTarget { resource: crds.clone(), namespace: None, name: name.to_owned() });
    edit_with_retries(&write, Part::Status, &forget_old_versions).await.map_err(MigrationError::UpdateCrd)
}

/// In the version in which it is stored if that is served, because no other one is sure to have all fields.
fn stored_resource(server: &ApiServer, wanted: &Value) -> Option<Arc<Resource>> {
    let catalogue = server.objects.caches().catalogue();
    let served =
        catalogue.registry.of_group(wanted["group"].text()).iter().filter(|resource| wanted["resource"] == resource.plural);
    let stored = served.filter_map(|resource| Some((resource, resource.storage.as_ref()?)));
    stored.min_by_key(|(resource, storage)| *resource.api_version != *storage.api_version).map(|(resource, _)| resource.clone())
}

/// An object that has been deleted needs no write.
async fn edit_with_retries(write: &Write<'_>, part: Part, change: &(dyn Fn(&mut Value) + Sync)) -> Result<(), Status> {
    let mut attempts_left = ATTEMPTS;
    loop {
        attempts_left -= 1;
        match write.edit(part, change).await {
            Err(status) if status.is_not_found() => return Ok(()),
            Err(status) if attempts_left > 0 && (status.code >= 500 || status.code == 429) => {
                tokio::time::sleep(RETRY_DELAY).await
            }
            result => return result,
        }
    }
}

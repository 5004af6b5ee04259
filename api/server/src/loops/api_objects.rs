//! The objects that describe the API server itself: an APIService for each built-in version, the default objects of flow control,
//! and the ConfigMap from which aggregated servers learn whom to trust. No part of the cluster waits for them, so they are not
//! part of the bootstrap.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use serde_json::{Value, json};
use trireme_kinds::{names::BuiltIn, registry::Part};
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    aggregation::{identity, is_metrics_group},
    caller::context::RequestContext,
    flow_schemas,
    objects::{keys, metadata, target::WriteTarget},
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const REGISTRATION: &str = "apiregistration.k8s.io";
const MANAGED_LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";
/// An administrator sets it to `false` to keep a changed spec.
const AUTO_UPDATE: &str = "apf.kubernetes.io/autoupdate-spec";
/// How long an object stays missing after a delete or a failed write.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

pub async fn run(server: &ApiServer, context: &RequestContext) {
    loop {
        let services = api_services(server).map(|object| (REGISTRATION, "apiservices", object));
        let flow_control = flow_schemas::defaults::all().map(|(plural, name, spec)| {
            (
                flow_schemas::GROUP,
                plural,
                json!({ "metadata": { "name": name, "annotations": { AUTO_UPDATE: "true" } }, "spec": spec }),
            )
        });
        let authentication = server.access.config().service_accounts.root_ca.as_deref().map(|ca| {
            let metadata = json!({ "name": "extension-apiserver-authentication", "namespace": "kube-system" });
            (
                "",
                "configmaps",
                json!({ "metadata": metadata, "data": identity::published(ca, server.aggregation.front_proxy.as_ref()) }),
            )
        });
        join_all(services.chain(flow_control).chain(authentication).map(|wanted| keep(server, context, wanted))).await;
        remove_unserved(server, context).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The metrics groups have none, so that the charts of metrics-server and others can create theirs.
fn api_services(server: &ApiServer) -> impl Iterator<Item = Value> {
    let served = server.objects.builtin().iter().filter(|it| it.group != REGISTRATION && !is_metrics_group(&it.group));
    let versions: BTreeMap<_, _> = served.map(|resource| ((&resource.group, &resource.version), resource.priority)).collect();
    versions.into_iter().map(|((group, version), priority)| {
        json!({
            "metadata": { "name": format!("{version}.{group}"), "labels": { MANAGED_LABEL: "onstart" } },
            "spec": { "group": group, "version": version, "groupPriorityMinimum": priority.0, "versionPriority": priority.1 },
        })
    })
}

/// Creates the object, or restores its data or its spec.
async fn keep(server: &ApiServer, context: &RequestContext, (group, plural, wanted): (&str, &str, Value)) {
    let Some(resource) = server.objects.builtin().get(group, "v1", plural) else { return };
    let namespace = wanted.at("metadata.namespace").as_str();
    let name = metadata::name(&wanted);
    let stored = server.objects.caches().get(resource).and_then(|cache| cache.object(&keys::object_path(namespace, name)));
    let restore = |stored: &mut Value| {
        stored.copy_from(&wanted, "data");
        // The spec of `exempt` is fixed, except for the part that is the administrator's.
        if stored.at("metadata.annotations")[AUTO_UPDATE] == "true" && name != "exempt" {
            stored.copy_from(&wanted, "spec");
        }
    };
    let target = WriteTarget { resource: resource.clone(), namespace: namespace.map(str::to_owned), name: name.to_owned() };
    let write = Write::own(&server.writer, context, target);
    let written = match stored.map(|stored| stored.value()) {
        None => write.create_if_missing(wanted.clone()).await,
        Some(stored) => {
            let mut restored = stored.clone();
            restore(&mut restored);
            if restored == stored { Ok(()) } else { write.edit(Part::Main, &restore).await }
        }
    };
    if let Err(status) = written {
        tracing::debug!(plural, name, %status, "failed to write an object; retrying");
    }
}

/// A version can be switched off between two starts.
async fn remove_unserved(server: &ApiServer, context: &RequestContext) {
    let Some(resource) = server.objects.resource(BuiltIn::ApiServices) else { return };
    let Some(cache) = server.objects.caches().get(resource) else { return };
    let mut others = cache.snapshot(Default::default()).objects;
    for served in api_services(server) {
        others.remove(metadata::name(&served));
    }
    for (name, object) in others {
        let object = object.value();
        if object["metadata"]["labels"][MANAGED_LABEL] != "onstart" || object.has("spec.service") {
            continue;
        }
        let target = WriteTarget { resource: resource.clone(), namespace: None, name: name.to_string() };
        if let Err(status) = delete_object(Write::own(&server.writer, context, target), DeleteOptions::default()).await {
            tracing::debug!(%name, %status, "failed to delete an APIService; retrying");
        }
    }
}

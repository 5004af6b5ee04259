//! The objects that describe the API server itself: an APIService for each built-in version, and the mandatory objects of flow
//! control. No part of the cluster waits for them, so they are not part of the bootstrap.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use serde_json::{Value, json};
use trireme_kinds::{builtin::cluster::mandatory_specs, names::BuiltIn};

use crate::{
    ApiServer,
    caller::context::RequestContext,
    objects::{metadata, target::Target},
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

const REGISTRATION: &str = "apiregistration.k8s.io";
const MANAGED_LABEL: &str = "kube-aggregator.kubernetes.io/automanaged";
/// How long an object stays missing after a delete or a failed write.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

pub async fn run(server: &ApiServer, context: &RequestContext) {
    loop {
        let services = api_services(server).map(|object| (REGISTRATION, "apiservices", object));
        let flow_control = mandatory_specs().map(|(plural, name, spec)| {
            let metadata = json!({ "name": name, "annotations": { "apf.kubernetes.io/autoupdate-spec": "true" } });
            ("flowcontrol.apiserver.k8s.io", plural, json!({ "metadata": metadata, "spec": spec }))
        });
        join_all(services.chain(flow_control).map(|wanted| create_if_missing(server, context, wanted))).await;
        remove_unserved(server, context).await;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn api_services(server: &ApiServer) -> impl Iterator<Item = Value> {
    let served = server.objects.builtin().iter().filter(|resource| resource.group != REGISTRATION);
    let versions: BTreeMap<_, _> = served.map(|resource| ((&resource.group, &resource.version), resource.priority)).collect();
    versions.into_iter().map(|((group, version), priority)| {
        json!({
            "metadata": { "name": format!("{version}.{group}"), "labels": { MANAGED_LABEL: "onstart" } },
            "spec": { "group": group, "version": version, "groupPriorityMinimum": priority.0, "versionPriority": priority.1 },
        })
    })
}

async fn create_if_missing(server: &ApiServer, context: &RequestContext, (group, plural, object): (&str, &str, Value)) {
    let name = metadata::name(&object).to_owned();
    if let Some(resource) = server.objects.builtin().get(group, "v1", plural)
        && server.objects.cache(resource).is_ok_and(|cache| cache.object(&name).is_none())
    {
        let write = Write::own(&server.writer, context, Target { resource: resource.clone(), namespace: None, name });
        if let Err(status) = write.create_if_missing(object).await {
            tracing::debug!(plural, name = write.target.name, %status, "failed to create an object; retrying");
        }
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
        if object.value()["metadata"]["labels"][MANAGED_LABEL] != "onstart" {
            continue;
        }
        let target = Target { resource: resource.clone(), namespace: None, name: name.to_string() };
        if let Err(status) = delete_object(Write::own(&server.writer, context, target), DeleteOptions::default()).await {
            tracing::debug!(%name, %status, "failed to delete an APIService; retrying");
        }
    }
}

//! Lets a deleted PodGroup go when none of its pods runs.

use std::time::Duration;

use serde_json::Value;
use trireme_kinds::{names::BuiltIn, registry::Part};
use trireme_schema::{json::Json, projection::Projection};

use super::{changes::Changes, edits::edit_all};
use crate::{
    ApiServer,
    admission::pod_groups::{self, FINALIZER},
    caller::context::RequestContext,
    objects::cache::CachedObject,
};

/// How often the pods of a deleted group are looked at.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub async fn run(server: &ApiServer, context: &RequestContext) {
    let Some(groups) = pod_groups::cache(&server.objects, "podgroups") else { return };
    let membership = Projection::new(["spec.schedulingGroup.podGroupName", "status.phase"]);
    let has_pods = |group: &Value| {
        let is_active_member = |pod: &CachedObject| {
            let pod = membership.parse(&pod.json).unwrap_or_default();
            let has_ended = matches!(pod.at("status.phase").text(), "Succeeded" | "Failed");
            !has_ended && pod.at("spec.schedulingGroup.podGroupName") == group.at("metadata.name")
        };
        server.objects.all_cached(BuiltIn::Pods, group.at("metadata.namespace").as_str()).iter().any(|pod| is_active_member(pod))
    };
    let release = |group: &mut Value| {
        if group.has("metadata.deletionTimestamp")
            && !has_pods(group)
            && let Some(Value::Array(finalizers)) = group.at_mut("metadata.finalizers")
        {
            finalizers.retain(|finalizer| finalizer != FINALIZER);
        }
    };
    let mut changes = Changes::all(groups.clone());
    loop {
        let _ = tokio::time::timeout(CHECK_INTERVAL, changes.wait()).await;
        edit_all(server, context, &groups, Part::Main, &release).await;
    }
}

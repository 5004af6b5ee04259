//! Creates the default roles and bindings, and adds what is missing in them. What an administrator has added stays.

use futures::{StreamExt, stream};
use serde_json::Value;
use trireme_kinds::{registry::Part, status::Status};
use trireme_schema::json::Json;

use crate::{
    ApiServer,
    access::authorization::rbac::{GROUP, Rule, coverage, default_roles, default_roles::AUTOUPDATE},
    caller::context::RequestContext,
    objects::{keys, metadata, target::WriteTarget},
    verbs::delete::{DeleteOptions, delete_object},
    write::Write,
};

/// Concurrent writes share their disk syncs, but each needs memory.
const CONCURRENT_WRITES: usize = 48;

impl ApiServer {
    /// # Errors
    /// The first write that has failed. The others are still made.
    pub(crate) async fn restore_default_roles(&self, context: &RequestContext) -> Result<(), Status> {
        let objects = stream::iter(default_roles::objects(self.objects.feature_gates())).boxed();
        let results: Vec<_> =
            objects.map(|wanted| restore(self, context, wanted)).buffer_unordered(CONCURRENT_WRITES).collect().await;
        let _ = self.objects.caches().wait_for(self.objects.store().revision()).await;
        results.into_iter().collect()
    }
}

async fn restore(server: &ApiServer, context: &RequestContext, wanted: Value) -> Result<(), Status> {
    let plural = format!("{}s", wanted["kind"].text().to_lowercase());
    let Some(resource) = server.objects.builtin().get(GROUP, "v1", &plural).cloned() else { return Ok(()) };
    let namespace = wanted["metadata"]["namespace"].as_str();
    let name = metadata::name(&wanted);
    let write = Write::own(
        &server.writer,
        context,
        WriteTarget { resource, namespace: namespace.map(str::to_owned), name: name.to_owned() },
    );
    let Some(stored) = server.objects.cache(&write.target.resource)?.object(&keys::object_path(namespace, name)) else {
        return write.create_if_missing(wanted).await;
    };
    let stored = stored.value();
    if stored["roleRef"] != wanted["roleRef"] && !is_protected(&stored) {
        // The role of a binding cannot be changed.
        delete_object(write.clone(), DeleteOptions::default()).await?;
        return write.create_if_missing(wanted).await;
    }
    let mut completed = stored.clone();
    complete(&mut completed, &wanted);
    if completed == stored { Ok(()) } else { write.edit(Part::Main, &|stored| complete(stored, &wanted)).await }
}

fn is_protected(object: &Value) -> bool {
    object["metadata"]["annotations"][AUTOUPDATE] == "false"
}

fn complete(stored: &mut Value, wanted: &Value) {
    if is_protected(stored) || stored["roleRef"] != wanted["roleRef"] {
        return;
    }
    for map in ["metadata.labels", "metadata.annotations"] {
        for (key, value) in wanted.at(map).entries() {
            if stored.at(map).get(key).is_none() {
                stored.set_entry(map, key, value.clone());
            }
        }
    }
    for list in ["subjects", "aggregationRule.clusterRoleSelectors"] {
        for item in wanted.at(list).items() {
            if !stored.at(list).items().contains(item) {
                stored.push(list, item.clone());
            }
        }
    }
    // Aggregation would replace the default rules.
    if !wanted.has("aggregationRule") {
        stored.remove_at("aggregationRule");
    }
    let held = Rule::all_of(stored);
    for rule in wanted["rules"].items() {
        if !stored["rules"].items().contains(rule) && !coverage::covers(held.iter(), &[Rule::read(rule)]) {
            stored.push("rules", rule.clone());
        }
    }
}

//! Gives a new pod the overhead and the placement of its RuntimeClass (Kubernetes' RuntimeClass admission plugin).

use std::collections::HashSet;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{builtin::pod::amounts, names::BuiltIn, registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

pub struct RuntimeClass;

#[async_trait]
impl Plugin for RuntimeClass {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Pods)
    }

    async fn mutate(&self, write: &WriteRequest<'_>, Draft { object: pod, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if old.is_some() || !pod.has("spec.runtimeClassName") {
            return Ok(());
        }
        let class = class_of(write, pod)?;
        if class.has("overhead.podFixed") {
            pod.set_default("spec.overhead", class.at("overhead.podFixed").clone());
        }
        add_placement(write, pod, &class["scheduling"])
    }

    async fn validate(
        &self,
        write: &WriteRequest<'_>,
        Draft { object: pod, old, .. }: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        if old.is_some() || !pod.has("spec.overhead") {
            return Ok(TransactionExtras::default());
        }
        let why = match class_of(write, pod)?.get("overhead") {
            None => "Pod Overhead set without corresponding RuntimeClass defined Overhead",
            Some(overhead) if amounts::parse(&overhead["podFixed"]) != amounts::parse(pod.at("spec.overhead")) => {
                "Pod's Overhead doesn't match RuntimeClass's defined Overhead"
            }
            Some(_) => return Ok(TransactionExtras::default()),
        };
        Err(write.target.forbidden(&format!("pod rejected: {why}")))
    }
}

/// Null for a pod without a class.
fn class_of(write: &WriteRequest<'_>, pod: &Value) -> Result<Value, Status> {
    let Some(name) = pod.at("spec.runtimeClassName").as_str() else { return Ok(Value::Null) };
    let class = write.objects.cached(BuiltIn::RuntimeClasses, name).map(|class| class.value());
    class.ok_or_else(|| write.target.forbidden(&format!("pod rejected: RuntimeClass {name:?} not found")))
}

fn add_placement(write: &WriteRequest<'_>, pod: &mut Value, scheduling: &Value) -> Result<(), Status> {
    for (key, wanted) in scheduling["nodeSelector"].entries().map(|(key, wanted)| (key, wanted.text())) {
        if let Some(own) = pod.at("spec.nodeSelector")[key].as_str().filter(|own| *own != wanted) {
            let why =
                format!("conflict: runtimeClass.scheduling.nodeSelector[{key}] = {wanted}; pod.spec.nodeSelector[{key}] = {own}");
            return Err(write.target.forbidden(&why));
        }
        pod.set_entry("spec.nodeSelector", key, wanted);
    }
    let own: HashSet<Value> = pod.at("spec.tolerations").items().iter().cloned().collect();
    for toleration in scheduling["tolerations"].items().iter().filter(|toleration| !own.contains(toleration)) {
        pod.push("spec.tolerations", toleration.clone());
    }
    Ok(())
}

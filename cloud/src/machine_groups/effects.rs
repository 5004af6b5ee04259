//! Carries out what the written status of a group says: calls of the plug-in, taints and evictions.

use futures::StreamExt;
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::PostParams};
use serde_json::{Value, json};
use trireme_controlloop::{
    EventKind, ObjectKey,
    error::message,
    meta::{is_deleting, uid},
};
use trireme_placement::{nodes::has_taint, pod_summary::PodSummary};

use super::{calls::Calls, group::Group, scale_down::Workloads};
use crate::{
    context::Cloud,
    node_edits::{add_taint, remove_taints, taint},
    objects::{GroupMachine, Phase, REMOVING},
    plugin::messages::{Machine, Operation, Request},
};

const CONCURRENT_EVICTIONS: usize = 8;

pub async fn carry_out(cloud: &Cloud, calls: &mut Calls, group: &Group, workloads: &Workloads) {
    for machine in &group.status.machines {
        match machine.phase {
            Phase::Requested => call(cloud, calls, group, machine, Operation::AddMachine).await,
            Phase::Removing => call(cloud, calls, group, machine, Operation::RemoveMachine).await,
            _ => {}
        }
        let Some(node) = cloud.node(&machine.name) else { continue };
        let is_leaving = matches!(machine.phase, Phase::Draining | Phase::Removing);
        let edited = match (is_leaving, has_taint(&node, REMOVING)) {
            (true, false) => add_taint(&cloud.config.client, &node, taint(REMOVING, None, "NoSchedule")).await,
            (false, true) => remove_taints(&cloud.config.client, &node, &[REMOVING]).await,
            (true, true) if machine.phase == Phase::Draining && group.provider.is_some() => {
                let pods = workloads.get(&machine.name).into_iter().flatten().filter(|pod| !is_deleting(&pod.metadata));
                let evictions: Vec<_> = pods.map(|pod| evict(cloud, pod)).collect();
                futures::stream::iter(evictions).buffer_unordered(CONCURRENT_EVICTIONS).count().await;
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(error) = edited {
            tracing::debug!(node = machine.name, %error, "failed to change the drain taint; retrying");
        }
    }
}

async fn call(cloud: &Cloud, calls: &mut Calls, group: &Group, machine: &GroupMachine, operation: Operation) {
    let spec = &group.object.spec;
    let Some(provider) = &group.provider else { return };
    if !calls.is_due(&machine.name, operation) {
        return;
    }
    let described = Machine {
        name: machine.name.clone(),
        id: provider.machines.get(&machine.name).map(|listed| listed.id.clone()).unwrap_or_default(),
        zone: machine.zone.clone(),
        group: group.name().to_owned(),
        capacity: spec.capacity.iter().map(|(resource, amount)| (resource.clone(), amount.text())).collect(),
        ..Machine::default()
    };
    let mut request = Request { settings: spec.settings.clone(), machine: Some(described), ..Request::default() };
    if operation == Operation::AddMachine {
        match cloud.config.masters.invitation(SignedDuration::from_secs(spec.join_timeout_seconds.into())).await {
            Ok(join) => request.join = join,
            Err(error) => {
                let message = format!("Cannot create a token for {}: {error:#}", machine.name);
                return cloud.recorder.event(&group.object, EventKind::Warning, "MachineFailed", message);
            }
        }
    }
    calls.start(&spec.provider, provider.plugin.clone(), operation, request);
}

/// The API server refuses it while a disruption budget, or the zones' budget, has no room.
async fn evict(cloud: &Cloud, pod: &PodSummary) {
    let key = ObjectKey::of(pod);
    // Not with `Api::evict`, which sends the options under a name that the API does not know.
    let options = json!({ "preconditions": { "uid": uid(&pod.metadata) } });
    let eviction =
        json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": key.name }, "deleteOptions": options });
    let pods: Api<Pod> = Api::namespaced(cloud.config.client.clone(), &key.namespace);
    match pods.create_subresource::<Value, Value>("eviction", &key.name, &PostParams::default(), &eviction).await {
        Ok(_) => cloud.recorder.event(pod, EventKind::Normal, "ScaleDown", "Evicted, as its machine is being removed"),
        Err(error) => tracing::debug!(pod = %key, error = message(&error), "failed to evict a pod; retrying"),
    }
}

//! Checks each provider: connects to its plug-in, lists its machines, deletes the Nodes of those that are gone, and says in the
//! Provider's status how that went.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Node, Secret};
use kube::{
    Api,
    api::{DeleteParams, Patch, PatchParams, Preconditions},
};
use serde_json::json;
use trireme_controlloop::{
    Change, ControlLoop, ControllerError, EventKind, Next,
    conditions::{self, Finding},
    error::{Doing, message},
    meta::name,
    writes,
};
use trireme_placement::nodes::is_silent;

use crate::{
    context::Cloud,
    inventory::{Claimed, Verdict, judge},
    objects::{Provider, ProviderSpec, Settings, provider_of},
    plugin::{Plugin, messages::Operation},
    registry::Connected,
};

/// A plug-in that hangs holds one.
const WORKERS: usize = 16;
const SECRET_NAMESPACE: &str = "kube-system";
/// Nodes that appear or fall silent within this time share one list.
const NODE_DELAY: Duration = Duration::from_millis(500);
/// The pause after a failure, and before the list that confirms that a machine is missing.
const RECHECK_DELAY: Duration = Duration::from_secs(3);

pub async fn run(cloud: Arc<Cloud>) {
    ControlLoop::new(&cloud, &cloud.registry.queue, WORKERS, &cloud.shutdown)
        .on(&cloud.providers, |cloud, change| {
            if !matches!(change, Change::Updated { old, new } if old.spec == new.spec) {
                cloud.registry.queue.add(name(&change.object().metadata).to_owned());
            }
        })
        .on_later(&cloud.nodes, |cloud, change| {
            if !matches!(change, Change::Updated { old, new } if is_silent(old) == is_silent(new)) {
                for provider in cloud.providers.list() {
                    cloud.registry.queue.add_after(name(&provider.metadata).to_owned(), NODE_DELAY);
                }
            }
        })
        .run(reconcile)
        .await;
}

async fn reconcile(cloud: Arc<Cloud>, name: String) -> Result<Next, ControllerError> {
    let Some(provider) = cloud.provider(&name) else {
        cloud.registry.remove(&name);
        return Ok(Next::Done);
    };
    let before = cloud.registry.get(&name);
    let ready = match check(&cloud, &provider, before.as_deref()).await {
        Ok(finding) => finding,
        Err(error) => {
            if let Some(known) = cloud.registry.get(&name) {
                cloud.registry.set(&name, Connected { is_healthy: false, is_list_trusted: false, ..Connected::clone(&known) });
            }
            Finding::fails("PluginFailed", format!("{error:#}"))
        }
    };
    let connected = cloud.registry.get(&name);
    report(&cloud, &provider, connected.as_deref(), &ready).await?;
    let poll = Duration::from_secs(provider.spec.poll_seconds.into());
    let is_settled = ready.holds && connected.is_some_and(|connected| connected.missing.is_empty());
    Ok(Next::After(if is_settled { poll } else { poll.min(RECHECK_DELAY) }))
}

async fn read_secrets(cloud: &Cloud, spec: &ProviderSpec) -> Result<Settings> {
    let Some(name) = &spec.secret_name else { return Ok(Settings::new()) };
    let secrets: Api<Secret> = Api::namespaced(cloud.config.shared_client.clone(), SECRET_NAMESPACE);
    let secret = secrets
        .get(name)
        .await
        .map_err(|error| anyhow::anyhow!("cannot read the Secret {SECRET_NAMESPACE}/{name}: {}", message(&error)))?;
    let mut texts = Settings::new();
    for (key, bytes) in secret.data.unwrap_or_default() {
        let text = trireme_text::decode(&bytes.0).with_context(|| format!("the key {key} of the Secret {name} is not text"))?;
        texts.insert(key, text.trim_end_matches(['\r', '\n']).to_owned());
    }
    Ok(texts)
}

async fn check(cloud: &Cloud, provider: &Provider, before: Option<&Connected>) -> Result<Finding> {
    let own_name = name(&provider.metadata);
    let secrets = read_secrets(cloud, &provider.spec).await?;
    let unchanged = before.filter(|known| known.spec == provider.spec && known.plugin.has_secrets(&secrets));
    let mut connected = match unchanged {
        Some(known) => known.clone(),
        None => Connected {
            spec: provider.spec.clone(),
            plugin: Arc::new(Plugin::new(&provider.spec, secrets, &cloud.config.plugin_dir)?),
            operations: BTreeSet::new(),
            machines: Arc::default(),
            missing: BTreeSet::new(),
            is_healthy: false,
            is_list_trusted: false,
        },
    };
    // For a plug-in without a list, this is the only sign that it works.
    if !connected.is_list_trusted {
        connected.operations = connected.plugin.describe().await?;
        connected.is_healthy = true;
    }
    // Fencing and new machines must not wait for the list. EC2 fails to list instances while one of its zones is disrupted.
    cloud.registry.set(own_name, connected.clone());
    if !connected.offers(Operation::ListMachines) {
        return Ok(Finding::holds("Works", ""));
    }
    // Before the list, so that it can have all their machines.
    let mut nodes = cloud.nodes.list();
    nodes.retain(|node| provider_of(node) == Some(own_name));
    match connected.plugin.list_machines().await {
        Ok(machines) => connected.machines = Arc::new(machines),
        Err(error) => {
            cloud.registry.set(own_name, Connected { is_list_trusted: false, ..connected });
            return Ok(Finding::fails("PluginFailed", error.to_string()));
        }
    }
    let names = nodes.iter().map(|node| name(&node.metadata));
    let missing = names.filter(|node| !connected.machines.contains_key(*node)).map(str::to_owned).collect();
    let missing_before = std::mem::replace(&mut connected.missing, missing);
    let claimed = nodes.iter().map(|node| {
        let name = name(&node.metadata);
        Claimed {
            name,
            is_silent: is_silent(node),
            is_missing: missing_before.contains(name) && connected.missing.contains(name),
        }
    });
    let verdict = judge(&claimed.collect::<Vec<_>>());
    cloud.registry.set(own_name, Connected { is_list_trusted: matches!(verdict, Verdict::Gone(_)), ..connected });
    match verdict {
        Verdict::Implausible(why) => Ok(Finding::fails("ImplausibleList", why)),
        Verdict::Gone(gone) => {
            for node in nodes.iter().filter(|node| gone.contains(&name(&node.metadata))) {
                delete_node(cloud, node).await;
            }
            Ok(Finding::holds("Works", ""))
        }
    }
}

async fn delete_node(cloud: &Cloud, node: &Node) {
    let name = name(&node.metadata);
    let unchanged = Preconditions { uid: node.metadata.uid.clone(), resource_version: node.metadata.resource_version.clone() };
    match writes::delete(&cloud.config.client, node, &DeleteParams::default().preconditions(unchanged)).await {
        // The reason is the same as in Kubernetes' cloud controller manager.
        Ok(()) => {
            cloud.recorder.event(node, EventKind::Normal, "DeletingNode", format!("The machine of {name} no longer exists"))
        }
        Err(error) => tracing::debug!(node = name, %error, "failed to delete the Node of a machine that is gone; retrying"),
    }
}

fn fencing(cloud: &Cloud, provider: &Provider, connected: Option<&Connected>) -> Finding {
    let Some(fencing) = &provider.spec.fencing else { return Finding::fails("Off", "") };
    if !connected.is_some_and(|connected| connected.offers(Operation::PowerOff)) {
        return Finding::fails("NotOffered", "the plugin does not offer power-off, or is not responding");
    }
    if fencing.power_on && !connected.is_some_and(|connected| connected.offers(Operation::PowerOn)) {
        return Finding::fails("PowerOnNotOffered", "the plugin does not offer power-on, so fenced machines stay off");
    }
    cloud.registry.fencing_problem(name(&provider.metadata)).unwrap_or_else(|| Finding::holds("On", ""))
}

async fn report(
    cloud: &Cloud,
    provider: &Provider,
    connected: Option<&Connected>,
    ready: &Finding,
) -> Result<(), ControllerError> {
    let name = name(&provider.metadata);
    // A call may have taken long.
    let Some(provider) = cloud.provider(name) else { return Ok(()) };
    let mut status = provider.status.clone();
    let operations = connected.iter().flat_map(|connected| &connected.operations);
    status.operations = operations.map(|operation| operation.name().to_owned()).collect();
    status.machines = connected.map_or(0, |connected| connected.machines.len()).try_into().unwrap_or(u32::MAX);
    if conditions::set(&mut status.conditions, "Ready", ready, cloud.now()) && !ready.holds {
        cloud.recorder.event(&*provider, EventKind::Warning, ready.reason, ready.message.clone());
    }
    conditions::set(&mut status.conditions, "Fencing", &fencing(cloud, &provider, connected), cloud.now());
    if status == provider.status {
        return Ok(());
    }
    let providers: Api<Provider> = Api::all(cloud.config.client.clone());
    let written = providers.patch_status(name, &PatchParams::default(), &Patch::Merge(json!({ "status": status }))).await;
    written.map(drop).doing(|| format!("writing the status of the provider {name}"))
}

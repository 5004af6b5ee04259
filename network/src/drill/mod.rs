//! This node's part in a drill: it cuts itself off from the other zones (`isolation.rs`), or plays the client (`observer.rs`).
//!
//! - **Invariant**: the kernel ends a cut by itself, unless the agent renews it. The agent does that only while a master confirms that
//!   the drill goes on. So a cut also ends when the agent or all masters die.

mod config;
mod delay;
mod isolation;
mod observer;

use std::{collections::HashSet, sync::Arc};

use k8s_openapi::api::core::v1::Node;
use kube::Client;
use tokio::sync::Notify;
use trireme_controlloop::{Informer, Informers, ObjectKey, meta::uid};
use trireme_placement::zones::Drill;

pub use self::{config::DrillConfig, isolation::end_isolation};

/// Takes part in one drill after the other. Runs until it is dropped.
pub async fn run(config: DrillConfig, informers: &Informers, client: Client) {
    let drills: Arc<Informer<Drill>> = informers.get();
    let nodes: Arc<Informer<Node>> = informers.get();
    let changed = Arc::new(Notify::new());
    let sender = changed.clone();
    drills.on_change(move |_| sender.notify_one());
    tokio::join!(drills.synced(), nodes.synced());
    // While this node is cut off, its cache does not learn that a drill is over.
    let mut ended: HashSet<String> = HashSet::new();
    loop {
        let all = drills.list();
        ended.retain(|ended| all.iter().any(|drill| uid(&drill.metadata) == ended));
        let own = nodes.get(&ObjectKey::new("", &config.node_name));
        let is_cut = |drill: &Drill| drill.is_cutting() && own.as_ref().is_some_and(|own| drill.spec.includes(own));
        let is_observed = |drill: &Drill| drill.status.phase.is_observed() && drill.status.observer == config.node_name;
        let Some(drill) = all.iter().find(|drill| !ended.contains(uid(&drill.metadata)) && (is_cut(drill) || is_observed(drill)))
        else {
            changed.notified().await;
            continue;
        };
        if is_cut(drill) {
            isolation::isolate(&config, drill, &nodes).await;
        } else {
            observer::observe(&client, &config.node_name, drill, &drills).await;
        }
        ended.insert(uid(&drill.metadata).to_owned());
    }
}

//! What is known of each provider. The loop `providers` writes it, and the others read it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::watch;
use trireme_controlloop::{WorkQueue, conditions::Finding};

use crate::{
    objects::ProviderSpec,
    plugin::{
        Plugin,
        messages::{Machine, Operation},
    },
};

/// A provider whose plug-in has said what it offers.
#[derive(Clone)]
pub struct Connected {
    /// The plug-in was made from this.
    pub spec: ProviderSpec,
    pub plugin: Arc<Plugin>,
    pub operations: BTreeSet<Operation>,
    /// The last list that succeeded.
    pub machines: Arc<BTreeMap<String, Machine>>,
    /// The nodes whose machines that list lacked.
    pub missing: BTreeSet<String>,
    /// Whether the plug-in has responded in the last check. Then groups may grow, even if it cannot list its machines.
    pub is_healthy: bool,
    /// Whether the last list has succeeded, and was believable. Only then does a machine that it lacks count as gone.
    pub is_list_trusted: bool,
}

impl Connected {
    pub fn offers(&self, operation: Operation) -> bool {
        self.operations.contains(&operation)
    }
}

pub type Connections = BTreeMap<String, Arc<Connected>>;

pub struct Registry {
    connections: watch::Sender<Connections>,
    /// The names of providers to check.
    pub queue: Arc<WorkQueue<String>>,
    /// For each provider, why a node that needs fencing is not off yet.
    fencing_problems: Mutex<BTreeMap<String, Finding>>,
}

impl Registry {
    pub fn new(seed: u64) -> Self {
        Self {
            connections: watch::Sender::default(),
            queue: WorkQueue::new("providers", seed),
            fencing_problems: Mutex::default(),
        }
    }

    pub fn get(&self, name: &str) -> Option<Arc<Connected>> {
        self.connections.borrow().get(name).cloned()
    }

    pub fn all(&self) -> Connections {
        self.connections.borrow().clone()
    }

    /// Sees each change of a plug-in, its machines or its health.
    pub fn subscribe(&self) -> watch::Receiver<Connections> {
        self.connections.subscribe()
    }

    pub fn set(&self, name: &str, connected: Connected) {
        self.connections.send_if_modified(|all| {
            let is_same = all.get(name).is_some_and(|old| {
                Arc::ptr_eq(&old.plugin, &connected.plugin)
                    && old.operations == connected.operations
                    && old.machines == connected.machines
                    && old.is_healthy == connected.is_healthy
                    && old.is_list_trusted == connected.is_list_trusted
            });
            all.insert(name.to_owned(), Arc::new(connected));
            !is_same
        });
    }

    pub fn remove(&self, name: &str) {
        self.connections.send_if_modified(|all| all.remove(name).is_some());
    }

    pub fn fencing_problem(&self, provider: &str) -> Option<Finding> {
        self.fencing_problems.lock().get(provider).cloned()
    }

    pub fn set_fencing_problems(&self, problems: BTreeMap<String, Finding>) {
        let before = std::mem::replace(&mut *self.fencing_problems.lock(), problems.clone());
        for provider in before.keys().chain(problems.keys()).filter(|name| before.get(*name) != problems.get(*name)) {
            self.queue.add(provider.clone());
        }
    }
}

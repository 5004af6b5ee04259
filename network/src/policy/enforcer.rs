//! Keeps the rules for network policies up to date.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::LocalBoxFuture;
use kube::Client;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use trireme_containers::network::NetworkError;
use trireme_controlloop::{
    Informers, ObjectKey,
    meta::{name, uid},
};
use trireme_placement::traffic::PeerGroup;

use super::{
    built_in,
    gate::{Admitted, AttachedPod, Gate},
    kernel::Kernel,
    model::Policy,
    objects::{Policies, Selectable},
    ruleset::{self, Inputs},
};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How often to check that no other program has deleted the rules.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct PolicyConfig {
    pub node_name: String,
    /// Whether this node answers for the Service `kube-dns` itself.
    pub serves_dns: bool,
}

pub struct Enforcer {
    config: PolicyConfig,
    informers: Informers,
    gate: Arc<Gate>,
    policies: Arc<Policies>,
    selectable: Option<Arc<Selectable>>,
    kernel: Kernel,
}

impl Enforcer {
    pub(crate) fn new(gate: Arc<Gate>, informers: &Informers, client: Client, config: PolicyConfig) -> Enforcer {
        let policies = gate.policies.get_or_init(|| Policies::watch(informers, client)).clone();
        Enforcer { config, informers: informers.clone(), gate, policies, selectable: None, kernel: Kernel::default() }
    }

    /// Runs until it is dropped. The rules of an earlier process stay until all objects are known.
    pub fn run(self) -> LocalBoxFuture<'static, ()> {
        Box::pin(self.enforce_changes())
    }

    async fn enforce_changes(mut self) {
        self.policies.synced().await;
        let mut attached = self.gate.pods.subscribe();
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let pods = attached.borrow_and_update().values().cloned().collect();
            match self.update(pods).await {
                Ok(numbers) => drop(self.gate.admitted.send_replace(Admitted { numbers, failure: None })),
                Err(error) => {
                    self.note_failure(&error);
                    self.admit_pods_without_policies();
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            }
            loop {
                tokio::select! {
                    () = self.policies.changed.notified() => break,
                    _ = attached.changed() => break,
                    _ = checks.tick() => if self.kernel.maintain().await { break },
                }
            }
        }
    }

    /// A failure that repeats is logged once.
    fn note_failure(&self, error: &NetworkError) {
        let failure = Some(error.to_string());
        if self.gate.admitted.borrow().failure != failure {
            tracing::warn!(%error, "failed to set the rules for network policies; retrying");
            self.gate.admitted.send_modify(|admitted| admitted.failure = failure);
        }
    }

    /// They need no rule, so they need not wait for rules that the kernel refuses.
    fn admit_pods_without_policies(&self) {
        let policies = self.policies.list();
        let is_free = |pod: &&AttachedPod| !policies.iter().any(|policy| policy.namespace() == pod.identity.namespace);
        let numbers: Vec<u64> = self.gate.pods.borrow().values().filter(is_free).map(|pod| pod.number).collect();
        self.gate.admitted.send_modify(|admitted| admitted.numbers.extend(numbers));
    }

    /// Returns the numbers of the pods whose policies are in force.
    async fn update(&mut self, pods: Vec<AttachedPod>) -> Result<BTreeSet<u64>, NetworkError> {
        let Some(selectable) = self.wait_for_peers().await else {
            self.kernel.apply(None).await?;
            return Ok(pods.iter().map(|pod| pod.number).collect());
        };
        let began = Instant::now();
        let (inputs, admitted) = self.inputs(self.policies.list(), &selectable, pods);
        // In a large cluster this takes long enough to delay the node's probes.
        let wanted = trireme_system::spawn_blocking(move || ruleset::build(&inputs)).await;
        let wanted = wanted.map_err(|panicked| NetworkError::Invalid(panicked.to_string()))?;
        self.kernel.apply(Some(wanted)).await?;
        self.gate.admitted.send_modify(|earlier| earlier.numbers.clone_from(&admitted));
        // However fast the cluster changes, this takes at most half of a processor.
        sleep(began.elapsed()).await;
        Ok(admitted)
    }

    /// `None` if there is no policy, or the last one is deleted meanwhile.
    async fn wait_for_peers(&mut self) -> Option<Arc<Selectable>> {
        while !self.policies.list().is_empty() {
            let selectable = self
                .selectable
                .get_or_insert_with(|| Arc::new(Selectable::watch(&self.informers, &self.config.node_name, &self.policies)))
                .clone();
            tokio::select! {
                biased;
                () = selectable.synced(&self.policies) => {}
                () = self.policies.changed.notified() => continue,
            }
            return Some(selectable);
        }
        None
    }

    /// Collects everything that the ruleset is built from. Also returns the numbers of the attached pods that the ruleset covers.
    /// A pod whose object has not arrived yet is left out of these numbers if its namespace has policies, because its labels are
    /// unknown.
    fn inputs(&self, policies: Vec<Arc<Policy>>, objects: &Selectable, pods: Vec<AttachedPod>) -> (Inputs, BTreeSet<u64>) {
        let node_name = &self.config.node_name;
        let mut inputs = Inputs { policies, ..Inputs::default() };
        let mut admitted = BTreeSet::new();
        for AttachedPod { identity, addresses, number } in pods {
            let object = objects.own_pods.get(&ObjectKey::new(&identity.namespace, &identity.name));
            if let Some(object) = object.filter(|object| uid(&object.metadata) == identity.uid) {
                inputs.local_pods.push(PeerGroup { addresses, ..PeerGroup::of(&object) });
            } else if inputs.policies.iter().any(|policy| policy.namespace() == identity.namespace) {
                inputs.unknown_pods.push(PeerGroup { addresses, ..PeerGroup::default() });
                continue;
            }
            admitted.insert(number);
        }
        for namespace in objects.namespaces.list() {
            inputs.namespaces.insert(name(&namespace.metadata).to_owned(), namespace.metadata.labels.clone().unwrap_or_default());
        }
        inputs.other_nodes = objects.slices.list().into_iter().filter(|slice| name(&slice.metadata) != node_name).collect();
        let gateways = built_in::gateways(objects.nodes.list().iter().map(|node| &**node));
        if objects.replaces_ingress_nginx() {
            let (group, namespace_labels) = built_in::as_ingress_nginx(&gateways);
            inputs.namespaces.entry(group.namespace.clone()).or_insert(namespace_labels);
            inputs.built_in.push(group);
        }
        inputs.gateways.clone_from(&gateways.addresses);
        inputs.built_in.push(gateways);
        if self.config.serves_dns {
            inputs.built_in.extend(objects.dns_server());
        }
        let own_node = objects.nodes.get(&ObjectKey::new("", node_name));
        inputs.own_gateway = built_in::gateways(own_node.as_deref().into_iter()).addresses;
        (inputs, admitted)
    }
}

//! Evicts the pods of one claim at a time, and reports on the rules.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::{
    api::resource::{
        v1::{ResourceClaim, ResourceSlice},
        v1beta2::DeviceTaintRule,
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use parking_lot::Mutex;
use serde_json::json;
use tracing::info;
use trireme_controlloop::{
    Change, ControllerError, EventKind, Informer, Informers, Next, ObjectKey, Recorder, WorkQueue,
    error::Doing,
    meta::{name, namespace, uid},
    weak_handler,
};
use trireme_placement::{
    pod_summary::PodSummary,
    resource_claims::{ClaimName, consumers},
};
use trireme_primitives::clock::Clock;

use super::{
    deadline::{NO_EXECUTE, devices_of, eviction_time},
    pools::Pools,
    rules::{
        Progress, {self},
    },
};
use crate::{
    common::{
        deadline::next_pass,
        disruption::{delete_disrupted, disruption},
        owned,
        pod_status::is_active,
    },
    context::ControllerContext,
    node_lifecycle::node_of,
};

/// The controller's name in logs and events.
pub const NAME: &str = "device-taint-eviction-controller";

const REASON: &str = "DeviceTaintManagerEviction";
/// Evictions within this time share one count over all claims.
const RULE_STATUS_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Claim(ObjectKey),
    Rule(ObjectKey),
    /// Starts to watch the rules, if the cluster has them.
    FindRules,
}

struct Controller {
    client: Client,
    recorder: Recorder,
    clock: Arc<dyn Clock>,
    informers: Informers,
    queue: Arc<WorkQueue<Key>>,
    pods: Arc<Informer<PodSummary>>,
    claims: Arc<Informer<ResourceClaim>>,
    rules: OnceLock<Arc<Informer<DeviceTaintRule>>>,
    pools: Mutex<Pools>,
    /// The claims whose pods will be evicted later.
    doomed: Mutex<HashSet<ObjectKey>>,
    /// How many pods each rule has evicted, by its uid.
    evicted: Mutex<HashMap<String, usize>>,
}

/// Starts the controller.
pub fn start(context: ControllerContext) -> BoxFuture<'static, ()> {
    let controller = Arc::new(Controller {
        client: context.client.clone(),
        recorder: context.recorder.clone(),
        clock: context.clock.clone(),
        informers: context.informers.clone(),
        queue: WorkQueue::new(NAME, context.seed),
        pods: context.informers.get(),
        claims: context.informers.get(),
        rules: OnceLock::new(),
        pools: Mutex::default(),
        doomed: Mutex::default(),
        evicted: Mutex::default(),
    });
    controller.queue.add(Key::FindRules);
    context
        .control_loop(&controller, &controller.queue)
        .on(&controller.claims, Controller::claim_changed)
        .on(&context.informers.get(), Controller::slice_changed)
        .on_later(&controller.pods, Controller::pod_changed)
        .run(|controller, key| async move {
            match key {
                Key::Claim(key) => controller.reconcile_claim(&key).await,
                Key::Rule(key) => controller.reconcile_rule(&key).await,
                Key::FindRules => controller.watch_rules().await,
            }
        })
}

/// When the rule evicts the pods of the claim, or would with the effect NoExecute.
fn eviction_by(rule: &DeviceTaintRule, claim: &ResourceClaim) -> Option<Timestamp> {
    devices_of(claim).iter().filter_map(|device| eviction_time(device, &rules::evicting_taint(rule, device)?)).min()
}

impl Controller {
    fn claim_changed(&self, change: &Change<ResourceClaim>) {
        let key = ObjectKey::of(&**change.object());
        let mut pools = self.pools.lock();
        pools.remove_claim(&key);
        if !matches!(change, Change::Deleted(_)) {
            pools.insert_claim(change.object());
        }
        self.queue.add(Key::Claim(key));
    }

    fn slice_changed(&self, change: &Change<ResourceSlice>) {
        let slice = change.object();
        let mut pools = self.pools.lock();
        let before = pools.claims_at_risk(slice);
        pools.remove_slice(name(&slice.metadata));
        if !matches!(change, Change::Deleted(_)) {
            pools.insert_slice(slice);
        }
        for claim in if before.is_empty() { pools.claims_at_risk(slice) } else { before } {
            self.queue.add(Key::Claim(claim));
        }
    }

    /// A claim is reserved before its pod has a node.
    fn pod_changed(&self, change: &Change<PodSummary>) {
        let pod = change.object();
        if node_of(pod).is_none() {
            return;
        }
        let Some(claims) = pod.resource_claims() else { return };
        if !matches!(change, Change::Updated { old, .. } if node_of(old).is_some() && is_active(old) == is_active(pod)) {
            for claim in claims.names().filter_map(ClaimName::name) {
                self.queue.add(Key::Claim(ObjectKey::new(namespace(&pod.metadata), claim)));
            }
        }
    }

    fn rule_changed(&self, change: &Change<DeviceTaintRule>) {
        let rule = change.object();
        if matches!(change, Change::Updated { old, new } if old.spec == new.spec) {
            return;
        }
        if matches!(change, Change::Deleted(_)) {
            self.evicted.lock().remove(uid(&rule.metadata));
        }
        let doomed: Vec<ObjectKey> = self.doomed.lock().iter().cloned().collect();
        let claims = self.claims.list().into_iter().filter(|claim| eviction_by(rule, claim).is_some());
        for claim in claims.map(|claim| ObjectKey::of(&*claim)).chain(doomed) {
            self.queue.add(Key::Claim(claim));
        }
        self.queue.add(Key::Rule(ObjectKey::of(&**rule)));
    }

    async fn watch_rules(self: &Arc<Self>) -> Result<Next, ControllerError> {
        if rules::are_switched_on(&self.client).await? {
            let rules = self.rules.get_or_init(|| self.informers.get());
            rules.on_change(weak_handler(self, Self::rule_changed));
            rules.synced().await;
        }
        Ok(Next::Done)
    }

    /// The pods that run with the claim's devices.
    fn pods_of(&self, claim: &ResourceClaim) -> Vec<Arc<PodSummary>> {
        let pods = consumers(claim).iter().filter_map(|consumer| {
            let pod = self.pods.get(&ObjectKey::new(namespace(&claim.metadata), &consumer.name))?;
            (uid(&pod.metadata) == consumer.uid).then_some(pod)
        });
        pods.filter(|pod| is_active(pod) && node_of(pod).is_some()).collect()
    }

    fn eviction_by_slices(&self, claim: &ResourceClaim) -> Option<Timestamp> {
        let pools = self.pools.lock();
        devices_of(claim)
            .iter()
            .filter_map(|device| pools.taints_of(device).iter().filter_map(|taint| eviction_time(device, taint)).min())
            .min()
    }

    async fn reconcile_claim(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let was_doomed = self.doomed.lock().remove(key);
        let Some(claim) = self.claims.get(key) else { return Ok(Next::Done) };
        let mut rules = self.rules.get().map(|rules| rules.list()).unwrap_or_default();
        rules.retain(|rule| rule.spec.taint.effect == NO_EXECUTE && eviction_by(rule, &claim).is_some());
        for rule in &rules {
            self.queue.add_after(Key::Rule(ObjectKey::of(&**rule)), RULE_STATUS_DELAY);
        }
        let time = rules.iter().filter_map(|rule| eviction_by(rule, &claim)).chain(self.eviction_by_slices(&claim)).min();
        let now = self.clock.now();
        match time {
            None if was_doomed => {
                for pod in self.pods_of(&claim) {
                    self.recorder.event(&*pod, EventKind::Normal, REASON, "Cancelling deletion");
                }
            }
            None => {}
            Some(time) if time > now => _ = self.doomed.lock().insert(key.clone()),
            Some(_) => {
                for pod in self.pods_of(&claim) {
                    self.evict(&pod, &rules).await?;
                }
            }
        }
        Ok(next_pass(time.filter(|time| *time > now), now))
    }

    async fn evict(&self, pod: &PodSummary, rules: &[Arc<DeviceTaintRule>]) -> Result<(), ControllerError> {
        info!(pod = %ObjectKey::of(pod), "evicting a pod with a tainted device");
        let message = "Device Taint manager: deleting due to NoExecute taint";
        delete_disrupted(&self.client, pod, disruption("DeletionByDeviceTaintManager", message, self.clock.now())).await?;
        self.recorder.event(pod, EventKind::Normal, REASON, "Marking for deletion");
        for rule in rules {
            *self.evicted.lock().entry(uid(&rule.metadata).to_owned()).or_default() += 1;
            self.queue.add_after(Key::Rule(ObjectKey::of(&**rule)), RULE_STATUS_DELAY);
        }
        Ok(())
    }

    fn progress_of(&self, rule: &DeviceTaintRule) -> Progress {
        let mut progress = Progress::default();
        if rule.spec.taint.effect == rules::DRY_RUN {
            for slice in self.pools.lock().slices() {
                let devices = slice.spec.devices.iter().flatten();
                progress.published_devices += devices
                    .filter(|device| rules::selects(rule, &slice.spec.driver, &slice.spec.pool.name, &device.name))
                    .count();
            }
        }
        let mut pods = HashSet::new();
        for claim in self.claims.list() {
            progress.allocated_devices += devices_of(&claim).iter().filter_map(|it| rules::evicting_taint(rule, it)).count();
            if eviction_by(rule, &claim).is_some() {
                pods.extend(self.pods_of(&claim).iter().map(|pod| ObjectKey::of(&**pod)));
            }
        }
        progress.pending_pods = pods.len();
        progress.pending_namespaces = pods.iter().map(|pod| &pod.namespace).collect::<HashSet<_>>().len();
        progress.evicted_pods = self.evicted.lock().get(uid(&rule.metadata)).copied().unwrap_or(0);
        progress
    }

    async fn reconcile_rule(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(rule) = self.rules.get().and_then(|rules| rules.get(key)) else { return Ok(Next::Done) };
        let conditions = rule.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
        let current =
            conditions.iter().find(|it| it.type_ == rules::CONDITION && it.observed_generation == rule.metadata.generation);
        let (status, reason, message) = rules::describe(&rule.spec.taint.effect, self.progress_of(&rule));
        if current.is_some_and(|it| rule.spec.taint.effect == rules::DRY_RUN || it.reason == reason && it.message == message) {
            return Ok(Next::Done);
        }
        let condition = json!({
            "type": rules::CONDITION, "status": status, "reason": reason, "message": message,
            "observedGeneration": rule.metadata.generation, "lastTransitionTime": Time(self.clock.now()),
        });
        let patch =
            json!({ "metadata": { "resourceVersion": rule.metadata.resource_version }, "status": { "conditions": [condition] } });
        let rules = Api::<DeviceTaintRule>::all(self.client.clone());
        let patched = rules.patch_status(&key.name, &PatchParams::default(), &Patch::Strategic(patch)).await;
        owned::outcome(patched.map(drop)).doing(|| format!("reporting on DeviceTaintRule {key}"))
    }
}

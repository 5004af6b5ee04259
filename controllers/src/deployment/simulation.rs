//! Simulates rolling updates with events in random order: templates change and change back, ReplicaSets and pods react late. In
//! any order, the sizes never exceed the surge, availability never falls below its minimum once it has reached it, and in the end
//! all pods have the newest template. A ReplicaSet's status may lag behind its spec, but not behind its pods.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::{
    api::apps::v1::{Deployment, ReplicaSet, ReplicaSetStatus},
    apimachinery::pkg::apis::meta::v1::Time,
};
use proptest::prelude::*;
use serde_json::json;

use super::{
    conditions::{NEW_REPLICA_SET_AVAILABLE, PROGRESSING, reason},
    plan::{Observed, plan},
    progress::is_complete,
    strategy::{desired, max_surge, max_unavailable},
};

#[derive(Clone, Debug)]
enum SimulationStep {
    /// The Deployment controller reconciles.
    Reconcile,
    /// The ReplicaSet controller reconciles one ReplicaSet.
    ReconcileReplicaSet(usize),
    /// One pod of a set becomes ready.
    PodReady(usize),
    /// The user sets one of a few templates.
    SetTemplate(u8),
}

struct Simulation {
    deployment: Deployment,
    sets: Vec<ReplicaSet>,
    /// Ready and unready pods of each set.
    pods: Vec<(i32, i32)>,
    clock: i64,
    was_available: bool,
}

impl Simulation {
    fn new(replicas: i32, surge: i32, unavailable: i32) -> Self {
        let mut deployment: Deployment = serde_json::from_value(json!({
            "metadata": {"name": "web", "namespace": "n", "uid": "d", "generation": 1},
            "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "progressDeadlineSeconds": 600,
                "revisionHistoryLimit": 2, "template": {},
                "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": surge, "maxUnavailable": unavailable}}},
        }))
        .unwrap();
        set_template(&mut deployment, 0);
        Simulation { deployment, sets: Vec::new(), pods: Vec::new(), clock: 0, was_available: false }
    }

    fn step(&mut self, step: &SimulationStep) {
        self.clock += 1;
        match step {
            SimulationStep::Reconcile => self.reconcile(),
            SimulationStep::ReconcileReplicaSet(index) if !self.sets.is_empty() => {
                self.reconcile_replica_set(index % self.sets.len())
            }
            SimulationStep::PodReady(index) if !self.sets.is_empty() => self.make_pod_ready(index % self.sets.len()),
            SimulationStep::ReconcileReplicaSet(_) | SimulationStep::PodReady(_) => {}
            SimulationStep::SetTemplate(number) => set_template(&mut self.deployment, *number),
        }
        self.check();
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_second(self.clock).unwrap()
    }

    fn reconcile(&mut self) {
        let replica_sets = self.sets.iter().cloned().map(Arc::new).collect();
        let plan = plan(&Observed { deployment: &self.deployment, replica_sets, pods: Vec::new(), now: self.now() }).unwrap();
        if let Some(mut created) = plan.create.map(|created| created.set) {
            created.metadata.uid = Some(format!("set-{}", self.clock));
            created.metadata.creation_timestamp = Some(Time(self.now()));
            created.metadata.generation = Some(1);
            self.sets.push(created);
            self.pods.push((0, 0));
        }
        for update in plan.update {
            let stored = self.sets.iter_mut().find(|set| set.metadata.uid == update.set.metadata.uid).unwrap();
            let respecified = stored.spec != update.set.spec;
            *stored = update.set;
            if respecified {
                stored.metadata.generation = stored.metadata.generation.map(|generation| generation + 1);
            }
        }
        for gone in plan.delete {
            let index = self.sets.iter().position(|set| set.metadata.uid == gone.metadata.uid).unwrap();
            assert_eq!(self.pods[index], (0, 0), "a ReplicaSet with pods was cleaned up");
            self.sets.remove(index);
            self.pods.remove(index);
        }
        self.deployment.status = Some(plan.status);
        if let Some(revision) = plan.revision {
            let annotations = self.deployment.metadata.annotations.get_or_insert_default();
            annotations.insert(super::annotations::REVISION.into(), revision);
        }
    }

    fn reconcile_replica_set(&mut self, index: usize) {
        let wanted = self.sets[index].spec.as_ref().and_then(|spec| spec.replicas).unwrap();
        let (ready, unready) = &mut self.pods[index];
        let surplus = (*ready + *unready - wanted).max(0);
        let from_unready = surplus.min(*unready);
        *unready -= from_unready;
        *ready -= surplus - from_unready;
        *unready += (wanted - *ready - *unready).max(0);
        let generation = self.sets[index].metadata.generation;
        self.update_status(index, generation);
    }

    fn make_pod_ready(&mut self, index: usize) {
        if self.pods[index].1 > 0 {
            self.pods[index].0 += 1;
            self.pods[index].1 -= 1;
        }
        let seen = self.sets[index].status.as_ref().and_then(|status| status.observed_generation);
        self.update_status(index, seen);
    }

    fn update_status(&mut self, index: usize, generation: Option<i64>) {
        let (ready, unready) = self.pods[index];
        self.sets[index].status = Some(ReplicaSetStatus {
            replicas: ready + unready,
            ready_replicas: Some(ready),
            available_replicas: Some(ready),
            observed_generation: generation,
            ..ReplicaSetStatus::default()
        });
    }

    fn check(&mut self) {
        let sizes: Vec<i32> = self.sets.iter().map(|set| set.spec.as_ref().and_then(|spec| spec.replicas).unwrap()).collect();
        // Pods beyond a set's size will be deleted, ready or not.
        let available: i32 = self.pods.iter().zip(&sizes).map(|((ready, _), size)| ready.min(size)).sum();
        let sizes: i32 = sizes.iter().sum();
        let limit = desired(&self.deployment) + max_surge(&self.deployment);
        assert!(sizes <= limit, "{sizes} pods asked for, {limit} allowed");
        let minimum = desired(&self.deployment) - max_unavailable(&self.deployment);
        assert!(!self.was_available || available >= minimum, "{available} pods available, {minimum} needed");
        self.was_available |= available >= minimum;
    }

    fn is_finished(&self) -> bool {
        let status = self.deployment.status.clone().unwrap_or_default();
        is_complete(&self.deployment, &status) && reason(&status, PROGRESSING) == Some(NEW_REPLICA_SET_AVAILABLE)
    }
}

fn set_template(deployment: &mut Deployment, number: u8) {
    let spec = deployment.spec.as_mut().unwrap();
    let template = serde_json::from_value(json!({"metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "c", "image": format!("i:{number}")}]}}))
    .unwrap();
    if spec.template != template {
        spec.template = template;
        deployment.metadata.generation = deployment.metadata.generation.map(|generation| generation + 1);
    }
}

fn steps() -> impl Strategy<Value = Vec<SimulationStep>> {
    let step = prop_oneof![
        5 => Just(SimulationStep::Reconcile),
        5 => (0_usize..6).prop_map(SimulationStep::ReconcileReplicaSet),
        6 => (0_usize..6).prop_map(SimulationStep::PodReady),
        1 => (0_u8..4).prop_map(SimulationStep::SetTemplate),
    ];
    prop::collection::vec(step, 0..250)
}

proptest! {
    #[test]
    fn sizes_and_availability_stay_within_bounds_and_the_rollout_ends(
        replicas in 0_i32..12, surge in 0_i32..5, unavailable in 0_i32..5, steps in steps(),
    ) {
        let mut simulation = Simulation::new(replicas, surge, unavailable);
        for step in &steps {
            simulation.step(step);
        }
        // From here on every controller gets its turn and the template stays the same.
        for _ in 0..200 {
            simulation.step(&SimulationStep::Reconcile);
            for index in 0..simulation.sets.len() {
                simulation.step(&SimulationStep::ReconcileReplicaSet(index));
                for _ in 0..replicas + surge {
                    simulation.step(&SimulationStep::PodReady(index));
                }
            }
        }
        prop_assert!(simulation.is_finished(), "{:?}", simulation.deployment.status);
        prop_assert!(simulation.sets.len() <= 3, "two revisions of history and the current one");
        // After the rollout nothing changes.
        let before = simulation.deployment.status.clone();
        simulation.step(&SimulationStep::Reconcile);
        prop_assert_eq!(before, simulation.deployment.status);
    }
}

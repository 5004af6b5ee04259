//! A fault while it is injected: its victims, its duration, and what it works on.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::sync::RwLock;

use crate::{
    changes::Changes,
    checkers::Finding,
    cluster::{Cluster, Machine, Member},
    history::HistoryWriter,
};

/// What faults work on.
#[derive(Clone)]
pub struct FaultContext {
    pub cluster: Arc<Cluster>,
    pub changes: Arc<Changes>,
    pub history: HistoryWriter,
    /// A fault that damages data holds this lock exclusively. All other faults share it.
    pub fault_lock: Arc<RwLock<()>>,
    /// Broken promises that faults have seen themselves.
    pub findings: Arc<Mutex<Vec<Finding>>>,
}

/// The positions of the affected members and nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Victims {
    pub members: Vec<usize>,
    pub nodes: Vec<usize>,
}

/// One running fault.
pub struct ActiveFault<'a> {
    pub context: &'a FaultContext,
    pub victims: Victims,
    pub duration: Duration,
    pub random: StdRng,
}

impl ActiveFault<'_> {
    /// Waits for this part of the fault's duration.
    pub async fn wait(&self, part: f64) {
        tokio::time::sleep(self.duration.mul_f64(part)).await;
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.victims.members.iter().map(|position| &self.context.cluster.members[*position])
    }

    /// The machines of all affected members and nodes.
    pub fn machines(&self) -> Result<Vec<&Machine>> {
        let nodes = self.victims.nodes.iter().map(|position| self.context.cluster.nodes[*position].machine.as_ref());
        let machines = self.members().map(|member| member.machine.as_ref()).chain(nodes);
        machines.collect::<Option<_>>().context("the members have no machines of their own")
    }
}

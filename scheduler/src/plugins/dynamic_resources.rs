//! DynamicResources: a node must reach the devices of a pod's allocated claims, and must have free devices for the others.

use std::{cell::RefCell, collections::BTreeSet, sync::Arc};

use rand::rngs::StdRng;
use trireme_controlloop::ObjectKey;

use crate::{
    devices::{
        allocation::resource_claim_writes,
        budget::{Abort, Budget},
        demand::{Demand, DeviceObstacle},
        pool::Defect,
        request::Count,
        search::{Search, Solution},
        view::DeviceView,
        writes::ClaimWrite,
    },
    node::NodeSpec,
    pod::PodInfo,
    rejection::{Plugin, Rejection, RejectionCode},
};

/// One attempt to find devices for a pod. All its searches share one budget of steps.
#[derive(Debug)]
pub struct DeviceFilter {
    demand: Demand,
    budget: Budget,
    /// The positions of the allocated claims that were the only reason to reject a node.
    in_the_way: RefCell<BTreeSet<usize>>,
}

/// Preemption never helps: a device is free only when its claim is deallocated.
fn reject(reason: &'static str) -> Rejection {
    Rejection::new(Plugin::DynamicResources, RejectionCode::UnschedulableAndUnresolvable, reason)
}

impl From<Abort> for Rejection {
    fn from(abort: Abort) -> Self {
        match abort {
            Abort::OutOfSteps => reject("timed out trying to allocate devices"),
            Abort::Error(why) => Rejection::new(Plugin::DynamicResources, RejectionCode::Error, why),
        }
    }
}

impl DeviceFilter {
    /// `None` for a pod without devices.
    pub fn new(pod: &PodInfo, view: &DeviceView) -> Result<Option<Self>, DeviceObstacle> {
        Ok(Demand::for_pod(pod, view)?.map(|demand| Self { demand, budget: Budget::default(), in_the_way: RefCell::default() }))
    }

    pub fn demand(&self) -> &Demand {
        &self.demand
    }

    /// Whether further nodes are rejected without a search.
    pub fn is_out_of_steps(&self) -> bool {
        self.budget.is_used_up()
    }

    /// Whether only the use of a node's own devices decides the result for that node.
    pub fn is_local(&self, view: &DeviceView) -> bool {
        !self.demand.may_use_shared_devices(view, &self.budget)
    }

    /// Returns the node's score for prioritized lists, before it is normalized.
    pub fn check(&self, node: &Arc<str>, spec: &NodeSpec, view: &DeviceView) -> Result<i64, Rejection> {
        let preference = self.solve(node, spec, view)?.preference();
        let claims = self.demand.allocated.iter().enumerate();
        let mut unavailable = claims.filter(|(_, claim)| !claim.is_available_on(node, &spec.labels)).peekable();
        if unavailable.peek().is_none() {
            return Ok(preference);
        }
        self.in_the_way.borrow_mut().extend(unavailable.map(|(position, _)| position));
        Err(reject("resourceclaim not available on the node"))
    }

    fn solve<'a>(&'a self, node: &Arc<str>, spec: &NodeSpec, view: &'a DeviceView) -> Result<Solution<'a>, Rejection> {
        let tasks = self.demand.tasks(spec);
        if tasks.is_empty() {
            return Ok(Solution::default());
        }
        self.budget.start_node();
        self.budget.spend(tasks.len())?;
        let offers = view.inventory.offers(node, &spec.labels, &self.budget)?;
        if let Some(solution) = Search::run(&tasks, &offers, &view.inventory, &self.budget)? {
            return Ok(solution);
        }
        let mut alternatives = tasks.iter().flat_map(|task| &task.requests).flat_map(|request| &request.alternatives);
        let wants_all = alternatives.any(|alternative| alternative.count == Count::All);
        let explanation = offers.defects.iter().find_map(|defect| match defect {
            Defect::Incomplete => wants_all.then_some("asks for all devices, but a resource pool is currently being updated"),
            Defect::Invalid => Some("invalid resource pools were encountered"),
            Defect::Unsupported(why) => Some(*why),
        });
        Err(reject(explanation.unwrap_or("cannot allocate all claims")))
    }

    /// An allocated claim that kept the pod from a node, and that no other pod uses.
    pub fn claim_to_deallocate(&self, pod: &PodInfo, view: &DeviceView) -> Option<ObjectKey> {
        let in_the_way = self.in_the_way.borrow();
        let mut keys = in_the_way.iter().map(|position| ObjectKey::of(&*self.demand.allocated[*position].claim));
        keys.find(|key| view.claim(key).is_some_and(|entry| !entry.has_other_users_than(&pod.uid)))
    }

    /// The writes for a node that has passed [`Self::check`].
    pub fn writes(
        &self,
        pod: &PodInfo,
        node: &Arc<str>,
        spec: &NodeSpec,
        view: &DeviceView,
        rng: &mut StdRng,
    ) -> Result<Vec<ClaimWrite>, Rejection> {
        Ok(resource_claim_writes(pod, &self.demand, &self.solve(node, spec, view)?, node, spec, rng))
    }
}

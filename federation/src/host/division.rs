//! Decides how many replicas of one object each member gets now.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::FutureExt;
use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use kube::api::DynamicObject;
use tokio::time::Instant;
use trireme_controlloop::Informer;
use trireme_placement::{
    nodes::is_ready,
    pod_summary::PodSummary,
    zones::{Demand, Room},
};

use crate::{
    copy::replicas,
    key::Key,
    objects::Replicas,
    rules::Rule,
    shares::{Shares, divide, sum, without_gap},
    state::{CopyLookup, Division, INITIAL_LIST_TIMEOUT, Member},
};

/// Replicas that do not become ready in their new member leave the old one after this time.
const MOVE_TIME: Duration = Duration::from_secs(120);

pub struct Divided<'a> {
    pub key: &'a Key,
    pub rule: &'a Rule,
    pub template: &'a DynamicObject,
    pub total: u32,
    /// The members that take objects, and the subset that the rule selects.
    pub members: &'a [Arc<Member>],
    pub selected: &'a [Arc<Member>],
}

impl Divided<'_> {
    /// `None` while it needs a list that will come soon.
    pub fn decide(&self, previous: Option<&Division>) -> Option<Division> {
        let mut ready = Shares::new();
        let mut current = Shares::new();
        let mut is_complete = true;
        for member in self.members {
            match member.find(self.key) {
                CopyLookup::Present(copy) => {
                    let count = copy.data["status"]["readyReplicas"].as_u64().unwrap_or(0);
                    ready.insert(member.name.clone(), count.try_into().unwrap_or(u32::MAX));
                    current.insert(member.name.clone(), replicas(&copy).unwrap_or(0));
                }
                CopyLookup::Soon => is_complete = false,
                CopyLookup::Unknown | CopyLookup::Absent => {}
            }
        }
        // A new leader goes on from the copies.
        let (last_wanted, mut before) = previous.map_or((&current, current.clone()), |last| (&last.wanted, last.given.clone()));
        before.retain(|name, _| self.members.iter().any(|member| member.name == *name));
        let is_by_room = self.rule.replicas == Replicas::ByFreeRoom;
        let was_by_room = previous.is_none_or(|last| last.is_by_room);
        let wanted = match self.rule.replicas {
            Replicas::ByFreeRoom if previous.is_none() && !is_complete => return None,
            // Room changes all the time, and pods must not follow it.
            Replicas::ByFreeRoom if was_by_room && self.still_fits(last_wanted) => last_wanted.clone(),
            Replicas::ByFreeRoom => divide(self.total, &self.rooms(&ready)?, &self.key.to_string()),
            Replicas::ByWeight | Replicas::Copied => divide(self.total, &self.weights(), &self.key.to_string()),
        };
        let now = Instant::now();
        let deadline = match previous {
            Some(last) if last.wanted == wanted => last.deadline,
            // Fewer replicas are wanted, so none moves.
            Some(last) if sum(&last.wanted) > self.total.into() => now,
            _ => now + MOVE_TIME,
        };
        let given = if now < deadline { without_gap(&wanted, &before, &ready) } else { wanted.clone() };
        Some(Division { wanted, given, deadline, is_by_room })
    }

    fn still_fits(&self, shares: &Shares) -> bool {
        sum(shares) == u64::from(self.total) && shares.keys().eq(self.selected.iter().map(|member| &member.name))
    }

    fn weights(&self) -> BTreeMap<String, u64> {
        let weight = |member: &Member| self.rule.weights.get(&member.name).copied().unwrap_or(1).into();
        self.selected.iter().map(|member| (member.name.clone(), weight(member))).collect()
    }

    /// How many pods of this object each member could run, with those that it runs.
    fn rooms(&self, ready: &Shares) -> Option<BTreeMap<String, u64>> {
        let spec: PodSpec = serde_json::from_value(self.template.data["spec"]["template"]["spec"].clone()).unwrap_or_default();
        let demand = Demand::of(&PodSummary::of(&Pod { spec: Some(spec.clone()), ..Pod::default() }), &spec);
        // All at once, so that all members begin to list.
        let free: Vec<Option<u64>> = self.selected.iter().map(|member| free_room(member, &demand)).collect();
        let mut rooms = BTreeMap::new();
        for (member, free) in self.selected.iter().zip(free) {
            let running = ready.get(&member.name).copied().unwrap_or(0);
            rooms.insert(member.name.clone(), free?.saturating_add(running.into()));
        }
        Some(rooms)
    }
}

/// A member that does not list its nodes and pods in time has none.
fn free_room(member: &Member, demand: &Demand) -> Option<u64> {
    let Some(session) = member.session() else { return (member.since.lock().elapsed() >= INITIAL_LIST_TIMEOUT).then_some(0) };
    let asked_at = session.room_asked_at.get_or_init(Instant::now);
    let nodes: Arc<Informer<Node>> = session.informers.get();
    let pods: Arc<Informer<PodSummary>> = session.informers.get();
    if nodes.synced().now_or_never().and(pods.synced().now_or_never()).is_none() {
        return (asked_at.elapsed() >= INITIAL_LIST_TIMEOUT).then_some(0);
    }
    let nodes = nodes.list();
    let pods = pods.list();
    let unfinished = pods.iter().map(Arc::as_ref).filter(|pod| !is_finished(pod));
    Some(Room::of(nodes.iter().map(Arc::as_ref).filter(|node| is_ready(node)), unfinished).count(demand))
}

fn is_finished(pod: &PodSummary) -> bool {
    matches!(pod.status.as_ref().and_then(|status| status.phase.as_deref()), Some("Succeeded" | "Failed"))
}

//! Plans the copies of each object, and tells the members whose part has changed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kube::api::DynamicObject;
use tokio::time::Instant;
use trireme_controlloop::{
    ControllerError, Next,
    meta::{is_deleting, uid},
    run_workers,
};
use trireme_placement::pod_summary::PodSummary;

use super::{division::Divided, results};
use crate::{
    copy,
    key::Key,
    objects::Replicas,
    retention::{Cause, KEEP_COPY, may_delete},
    rules::{Rule, Rules, Served},
    state::{Federation, Found, Member, Plan},
    summary::is_finished,
    writer::has_content,
};

const WORKERS: usize = 8;
/// The pause before an object is planned again that has waited for a list.
const LIST_WAIT: Duration = Duration::from_millis(250);

pub async fn run(federation: Arc<Federation>) {
    // Cannot fail, because `federation` owns the sender.
    let _ = federation.rules.subscribe().wait_for(Option::is_some).await.map(drop);
    let shared = federation.clone();
    run_workers(federation.queue.clone(), WORKERS, federation.shutdown.clone(), move |key| reconcile(shared.clone(), key)).await;
}

async fn reconcile(federation: Arc<Federation>, key: Key) -> Result<Next, ControllerError> {
    let rules = federation.rules.borrow().clone().unwrap_or_default();
    let previous = federation.plan(&key);
    let was_placed = previous.as_ref().is_some_and(|plan| plan.placement.is_some());
    let was_deleted = previous.as_ref().is_some_and(|plan| plan.is_object_deleted);
    let (source, is_object_deleted) = match find_source(&federation, &rules, &key) {
        Source::NotListed => return Ok(Next::After(LIST_WAIT)),
        Source::NotWatched => (None, was_deleted),
        Source::Absent => (None, was_placed || was_deleted),
        Source::Present(source) => (Some(source), false),
    };
    let source = source.filter(|source| !copy::is_made_by_each_cluster(&key.kind, source));
    let selects = |rule: &&Rule| source.as_ref().is_some_and(|source| rule.selects(&key.kind, &source.metadata));
    let mut selecting = rules.rules.iter().filter(selects);
    let mut members = federation.members();
    members.retain(|member| member.health().takes_objects());
    let Some((rule, source)) = selecting.next().zip(source.as_deref()) else {
        let cause = if is_object_deleted { Cause::ObjectDeleted } else { Cause::NotSelected };
        members.retain(|member| has_copy_to_delete(member, &key, cause));
        let copies = members.iter().map(|member| (member.name.clone(), None)).collect();
        let removal = Plan { copies, is_object_deleted, ..Plan::default() };
        adopt(&federation, &key, (!members.is_empty() && !rules.uncertain.contains(&key.kind)).then_some(removal));
        return Ok(Next::Done);
    };
    let served = &rules.kinds[&key.kind];
    let Some(mut plan) = plan(&federation, &key, (rule, served), source, &members) else { return Ok(Next::After(LIST_WAIT)) };
    for other in selecting {
        plan.problems.insert(other.name.clone(), format!("{key} follows the older Placement {}", rule.name));
    }
    let moving_until = plan.division.as_ref().filter(|division| division.given != division.wanted).map(|it| it.deadline);
    let Some(plan) = adopt(&federation, &key, Some(plan)) else { return Ok(Next::Done) };
    match results::bring_home(&federation, &key, served, source, &plan).await? {
        Next::Done => Ok(moving_until.map_or(Next::Done, |deadline| Next::After(deadline - Instant::now()))),
        next => Ok(next),
    }
}

/// What is known of an object in the host.
enum Source {
    /// No Placement names its kind and namespace.
    NotWatched,
    /// The host has not listed its kind yet.
    NotListed,
    /// It does not exist, or is being deleted.
    Absent,
    Present(Arc<DynamicObject>),
}

fn find_source(federation: &Federation, rules: &Rules, key: &Key) -> Source {
    let mut entries = rules.rules.iter().flat_map(|rule| &rule.selected);
    if !entries.any(|entry| (&*entry.group, &*entry.kind) == key.kind.parts() && entry.namespace == key.object.namespace) {
        return Source::NotWatched;
    }
    let cache = federation.sources.read().get(&(key.kind.clone(), key.object.namespace.clone())).cloned();
    let Some(cache) = cache.filter(|cache| cache.is_listed()) else { return Source::NotListed };
    match cache.get(&key.object) {
        Some(source) if !is_deleting(&source.metadata) => Source::Present(source),
        _ => Source::Absent,
    }
}

/// A copy that shows up in the member's cache later has its object planned again.
fn has_copy_to_delete(member: &Member, key: &Key, cause: Cause) -> bool {
    matches!(member.find(key), Found::Present(copy) if may_delete(&key.kind, &copy, cause))
}

/// `members` are those that take objects. `None` while the plan needs a list that will come soon.
fn plan(
    federation: &Federation,
    key: &Key,
    (rule, served): (&Rule, &Served),
    source: &DynamicObject,
    members: &[Arc<Member>],
) -> Option<Plan> {
    let mut plan = Plan { placement: Some(rule.name.clone()), generation: rule.generation, ..Plan::default() };
    if key.kind.parts() == ("batch", "Job") {
        if !federation.config.informers.get::<PodSummary>().controlled_by(uid(&source.metadata)).is_empty() {
            let why = format!("{key} started in this cluster before it was placed; delete it and create it again");
            plan.problems.insert(rule.name.clone(), why);
            return Some(plan);
        }
        // No member runs it again.
        if is_finished(&source.data["status"]) {
            return Some(plan);
        }
    }
    let mut template = copy::template(&served.resource, source);
    if rule.keeps_copies {
        template.metadata.annotations.get_or_insert_default().insert(KEEP_COPY.to_owned(), "true".to_owned());
    }
    let mut selected = members.to_vec();
    selected.retain(|member| federation.cluster(&member.name).is_some_and(|cluster| rule.clusters.includes(&cluster.metadata)));
    if let Some(total) = copy::replicas(&template).filter(|_| rule.replicas != Replicas::Copied) {
        let previous = federation.plan(key);
        let divided = Divided { key, rule, template: &template, total, members, selected: &selected };
        plan.division = Some(divided.decide(previous.as_ref().and_then(|previous| previous.division.as_ref()))?);
    }
    if selected.is_empty() {
        // The selector may have a mistake, or its members may be lost. The copies that run stay.
        plan.problems.insert(rule.name.clone(), "no member that it selects is ready".to_owned());
        return Some(plan);
    }
    // Members without overrides share a copy for each number of replicas.
    let mut plain: BTreeMap<Option<u32>, Arc<DynamicObject>> = BTreeMap::new();
    for member in members {
        let Some(cluster) = federation.cluster(&member.name) else { continue };
        let share = plan.division.as_ref().and_then(|division| division.given.get(&member.name).copied());
        if share.is_none() && !rule.clusters.includes(&cluster.metadata) {
            if has_copy_to_delete(member, key, Cause::NotSelected) {
                plan.copies.insert(member.name.clone(), None);
            }
            continue;
        }
        let patches = rule.patches(&key.kind, &key.object.name, &cluster.metadata);
        let made = match plain.get(&share).filter(|_| patches.is_empty()) {
            Some(shared) => Ok(shared.clone()),
            None => copy::for_member(&template, share, &patches).map(|copy| Arc::new(federation.copy_marks.stamp(copy))),
        };
        match made {
            Ok(copy) => {
                if patches.is_empty() {
                    plain.insert(share, copy.clone());
                }
                plan.copies.insert(member.name.clone(), Some(copy));
            }
            Err(error) => drop(plan.problems.insert(rule.name.clone(), format!("{key} in {}: {error:#}", member.name))),
        }
    }
    Some(plan)
}

fn adopt(federation: &Federation, key: &Key, plan: Option<Plan>) -> Option<Arc<Plan>> {
    let plan = plan.map(Arc::new);
    let previous = match &plan {
        Some(plan) => federation.plans.write().insert(key.clone(), plan.clone()),
        None => federation.plans.write().remove(key),
    };
    if plan.is_none() && previous.is_none() {
        return None;
    }
    for session in federation.sessions() {
        let [old, new] = [&previous, &plan].map(|plan| plan.as_ref().and_then(|plan| plan.copies.get(&session.member)));
        let is_same = match (old, new) {
            (Some(Some(old)), Some(Some(new))) => has_content(old, new),
            (None, None) | (Some(None), Some(None)) => true,
            _ => false,
        };
        if !is_same {
            session.queue.add(key.clone());
        }
    }
    federation.has_news.notify_one();
    plan
}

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
    retention::{KEEP_COPY, RemovalCause, may_delete},
    rules::{Rule, Rules, ServedKind},
    state::{CopyLookup, Federation, Member, Plan, Wanted},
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

/// Plans one object by the oldest rule that selects it, and then writes its summed status. If no rule selects the object, the
/// plan deletes its copies. The previous plan stays in force while a list that the new plan needs is missing.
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
    let mut members = federation.members();
    members.retain(|member| member.health().takes_objects());
    let Some(source) = source.as_deref() else {
        let cause = if is_object_deleted { RemovalCause::ObjectDeleted } else { RemovalCause::NotSelected };
        plan_removal(&federation, &rules, &key, members, cause);
        return Ok(Next::Done);
    };
    let mut selecting = rules.rules.iter().filter(|rule| rule.selects(&key.kind, &source.metadata));
    let Some(rule) = selecting.next() else {
        plan_removal(&federation, &rules, &key, members, RemovalCause::NotSelected);
        return Ok(Next::Done);
    };
    let served = &rules.kinds[&key.kind];
    let Some(mut plan) = plan_copies(&federation, &key, rule, served, source, &members) else {
        return Ok(Next::After(LIST_WAIT));
    };
    for other in selecting {
        plan.problems.insert(other.name.clone(), format!("{key} follows the older Placement {}", rule.name));
    }
    let moving_until = plan.division.as_ref().filter(|division| division.given != division.wanted).map(|it| it.deadline);
    let Some(plan) = publish_plan(&federation, &key, Some(plan)) else { return Ok(Next::Done) };
    match results::write_host_status(&federation, &key, served, source, &plan).await? {
        Next::Done => Ok(moving_until.map_or(Next::Done, |deadline| Next::After(deadline - Instant::now()))),
        next => Ok(next),
    }
}

/// Plans the deletion of the copies that may be deleted for this cause. If there are none, or if the rules for the kind are
/// uncertain, the object is left without a plan.
fn plan_removal(federation: &Federation, rules: &Rules, key: &Key, mut members: Vec<Arc<Member>>, cause: RemovalCause) {
    members.retain(|member| has_copy_to_delete(member, key, cause));
    if members.is_empty() || rules.uncertain.contains(&key.kind) {
        publish_plan(federation, key, None);
        return;
    }
    let copies = members.iter().map(|member| (member.name.clone(), Wanted::Deleted)).collect();
    let is_object_deleted = matches!(cause, RemovalCause::ObjectDeleted);
    publish_plan(federation, key, Some(Plan { copies, is_object_deleted, ..Plan::default() }));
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
fn has_copy_to_delete(member: &Member, key: &Key, cause: RemovalCause) -> bool {
    matches!(member.find(key), CopyLookup::Present(copy) if may_delete(&key.kind, &copy, cause))
}

/// Plans the copy in each of `members`, which are the members that take objects. Returns `None` while the plan needs a list that
/// will come soon.
///
/// A problem never deletes a copy: if no selected member is ready, or an override fails, the affected members stay untouched.
fn plan_copies(
    federation: &Federation,
    key: &Key,
    rule: &Rule,
    served: &ServedKind,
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
    if rule.replicas != Replicas::Copied
        && let Some(total) = copy::replicas(&template)
    {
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
    let mut unpatched: BTreeMap<Option<u32>, Arc<DynamicObject>> = BTreeMap::new();
    for member in members {
        let Some(cluster) = federation.cluster(&member.name) else { continue };
        let share = plan.division.as_ref().and_then(|division| division.given.get(&member.name).copied());
        if share.is_none() && !rule.clusters.includes(&cluster.metadata) {
            if has_copy_to_delete(member, key, RemovalCause::NotSelected) {
                plan.copies.insert(member.name.clone(), Wanted::Deleted);
            }
            continue;
        }
        let patches = rule.patches(&key.kind, &key.object.name, &cluster.metadata);
        let made = match unpatched.get(&share) {
            Some(shared) if patches.is_empty() => Ok(shared.clone()),
            _ => copy::for_member(&template, share, &patches).map(|copy| Arc::new(federation.copy_marks.stamp(copy))),
        };
        match made {
            Ok(copy) => {
                if patches.is_empty() {
                    unpatched.insert(share, copy.clone());
                }
                plan.copies.insert(member.name.clone(), Wanted::Copy(copy));
            }
            Err(error) => {
                plan.problems.insert(rule.name.clone(), format!("{key} in {}: {error:#}", member.name));
            }
        }
    }
    Some(plan)
}

/// Stores the plan, or removes it for `None`, and queues the object in each member whose part of the plan has changed.
fn publish_plan(federation: &Federation, key: &Key, plan: Option<Plan>) -> Option<Arc<Plan>> {
    let plan = plan.map(Arc::new);
    let previous = match &plan {
        Some(plan) => federation.plans.write().insert(key.clone(), plan.clone()),
        None => federation.plans.write().remove(key),
    };
    if plan.is_none() && previous.is_none() {
        return None;
    }
    for session in federation.sessions() {
        let old = Wanted::in_member(previous.as_deref(), &session.member);
        let new = Wanted::in_member(plan.as_deref(), &session.member);
        let is_same = match (old, new) {
            (Wanted::Copy(old), Wanted::Copy(new)) => has_content(old, new),
            (Wanted::Untouched, Wanted::Untouched) | (Wanted::Deleted, Wanted::Deleted) => true,
            _ => false,
        };
        if !is_same {
            session.queue.add(key.clone());
        }
    }
    federation.report_needed.notify_one();
    plan
}

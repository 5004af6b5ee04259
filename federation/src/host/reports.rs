//! Says in the status of each Placement how far its objects have come, and what is in their way.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;
use tokio::time::sleep;
use trireme_controlloop::{
    EventKind,
    conditions::{self, Finding},
    meta::name,
};

use crate::{
    objects::{PlacedIn, Placement, PlacementStatus, READY},
    rules::Rules,
    state::{CopyLookup, Federation, INITIAL_LIST_TIMEOUT},
    writer::has_content,
};

/// Each report visits every copy.
const MIN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Tally {
    objects: usize,
    clusters: BTreeMap<String, PlacedIn>,
    problems: BTreeSet<String>,
    /// The generations of the Placement from which the plans of its objects were made.
    generations: BTreeSet<Option<i64>>,
}

pub async fn run(federation: Arc<Federation>) {
    loop {
        federation.report_needed.notified().await;
        sleep(MIN_PAUSE).await;
        let Some(rules) = federation.rules.borrow().clone() else { continue };
        // The numbers would fall for a moment.
        let Some(mut tallies) = count(&federation) else {
            federation.report_needed.notify_one();
            continue;
        };
        for placement in federation.placements.list() {
            let tally = tallies.remove(name(&placement.metadata)).unwrap_or_default();
            if let Err(error) = report(&federation, &rules, &placement, tally).await {
                tracing::debug!(%error, "failed to write the status of a Placement; retrying");
                federation.report_needed.notify_one();
            }
        }
    }
}

/// By Placement. `None` while a member is about to list its copies.
fn count(federation: &Federation) -> Option<HashMap<String, Tally>> {
    let members = federation.members.read().clone();
    let plans = federation.plans.read().clone();
    let mut tallies: HashMap<String, Tally> = HashMap::new();
    for (key, plan) in &plans {
        for (placement, problem) in &plan.problems {
            tallies.entry(placement.clone()).or_default().problems.insert(problem.clone());
        }
        let Some(placement) = &plan.placement else { continue };
        let tally = tallies.entry(placement.clone()).or_default();
        tally.objects += 1;
        tally.generations.insert(plan.generation);
        for (name, wanted) in &plan.copies {
            let Some(member) = members.get(name) else { continue };
            let Some(wanted) = wanted.as_copy() else { continue };
            let placed =
                tally.clusters.entry(name.clone()).or_insert_with(|| PlacedIn { name: name.clone(), ..PlacedIn::default() });
            placed.objects += 1;
            match member.find(key) {
                CopyLookup::Soon => return None,
                CopyLookup::Present(copy) if has_content(&copy, wanted) => placed.current += 1,
                CopyLookup::Present(_) | CopyLookup::Absent => {}
                CopyLookup::Unknown => {
                    let seconds = INITIAL_LIST_TIMEOUT.as_secs();
                    tally
                        .problems
                        .insert(format!("{name} has not listed {} within {seconds} s; it may lack the kind", key.kind.name));
                }
            }
            if let Some(why) = member.session().and_then(|session| session.problems.lock().get(key).cloned()) {
                tally.problems.insert(format!("{key} in {name}: {why}"));
            }
        }
    }
    Some(tallies)
}

fn finding(federation: &Federation, rules: &Rules, placement: &Placement, tally: &Tally) -> Finding {
    if let Some(why) = rules.invalid.get(name(&placement.metadata)) {
        return Finding::fails("Invalid", format!("{why}. Its copies stay as they are"));
    }
    let spec = &placement.spec;
    let of_overrides = spec.overrides.iter().flat_map(|one| one.clusters.names.iter().flatten());
    let mut named = spec.clusters.names.iter().flatten().chain(spec.weights.keys()).chain(of_overrides);
    if let Some(unknown) = named.find(|name| federation.cluster(name).is_none()) {
        return Finding::fails("UnknownMember", format!("there is no member {unknown}"));
    }
    match (tally.problems.first(), tally.problems.len()) {
        (Some(only), 1) => Finding::fails("Failed", only.clone()),
        (Some(first), count) => Finding::fails("Failed", format!("{first} (and {} more)", count - 1)),
        (None, _) if tally.objects == 0 => Finding::fails("NoObjects", "it selects no object"),
        (None, _) if tally.clusters.values().any(|placed| placed.current < placed.objects) => Finding::fails("Copying", ""),
        (None, _) => Finding::holds("Placed", ""),
    }
}

async fn report(federation: &Federation, rules: &Rules, placement: &Placement, tally: Tally) -> kube::Result<()> {
    let ready = finding(federation, rules, placement, &tally);
    let mut conditions = placement.status.conditions.clone();
    let is_routine = ready.holds || ["Copying", "NoObjects"].contains(&ready.reason);
    if conditions::set(&mut conditions, READY, &ready, federation.config.clock.now()) && !is_routine {
        federation.recorder.event(placement, EventKind::Warning, ready.reason, ready.message);
    }
    // `kubectl wait` trusts the condition only when this is the current generation.
    let generation = placement.metadata.generation;
    let is_planned = tally.generations.iter().all(|planned| *planned == generation);
    let observed_generation = if is_planned { generation } else { placement.status.observed_generation };
    let status = PlacementStatus {
        observed_generation,
        objects: tally.objects,
        clusters: tally.clusters.into_values().collect(),
        conditions,
    };
    if status != placement.status {
        let placements: Api<Placement> = Api::all(federation.config.client.clone());
        placements
            .patch_status(name(&placement.metadata), &PatchParams::default(), &Patch::Merge(json!({ "status": status })))
            .await?;
    }
    Ok(())
}

//! Evacuates a zone with bad links, ends evacuations, and moves Raft's leadership out of an evacuated zone. The nodes read the
//! Evacuation, and move traffic and load balancer addresses themselves (`network/src/reachability/steering.rs`).

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api,
    api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions},
};
use serde_json::json;
use tokio::time::{Instant, sleep};
use trireme_controlloop::{ControllerError, EventKind, Informer, ObjectKey, error::Doing};
use trireme_placement::zones::{EVACUATION_NAME, Evacuation, EvacuationCause, EvacuationSpec, ZoneCondition, ZoneStatus};

use super::{bad_links::zone_with_bad_links, controller::Controller};

const PASS_INTERVAL: Duration = Duration::from_millis(500);
/// How long the links must be bad without a break.
const CONFIRMATION_TIME: Duration = Duration::from_secs(2);
/// An automatic evacuation lasts at least this long after the links were last bad, so that traffic does not flap.
const HOLD_TIME: SignedDuration = SignedDuration::from_secs(60);
/// How far each renewal extends it. Every node watches the object, so it is not written more often.
const RENEWAL_INTERVAL: SignedDuration = SignedDuration::from_secs(30);
const HAND_OVER_RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
struct Situation<'a> {
    /// The zone whose links have been bad for long enough.
    bad_zone: Option<&'a str>,
    down_zone: Option<&'a str>,
    is_automatic_enabled: bool,
}

/// The evacuation that should exist. An operator's evacuation only ever ends by its time.
fn wanted(current: Option<&EvacuationSpec>, situation: Situation<'_>, now: Timestamp) -> Option<EvacuationSpec> {
    let current = current.filter(|current| current.is_active(now));
    if current.is_some_and(|current| current.cause == EvacuationCause::Manual) {
        return current.cloned();
    }
    let zone = situation.bad_zone.or(current.map(|current| current.zone.as_str()))?;
    if !situation.is_automatic_enabled || situation.down_zone.is_some_and(|down| down != zone) {
        return None;
    }
    let until = now + HOLD_TIME + RENEWAL_INTERVAL;
    let current = current.filter(|current| current.zone == zone);
    // An evacuation that ends after `until + HOLD_TIME` was written by a leader whose clock was ahead, so it is replaced.
    if let Some(current) = current
        && !current.is_active(until + HOLD_TIME)
        && (situation.bad_zone.is_none() || current.is_active(now + HOLD_TIME))
    {
        return Some(current.clone());
    }
    Some(EvacuationSpec { zone: zone.to_owned(), cause: EvacuationCause::BadLinks, until: Some(Time(until)) })
}

/// The condition of the evacuated Zone.
pub fn condition(evacuation: &EvacuationSpec) -> ZoneCondition {
    let message = match evacuation.cause {
        EvacuationCause::Manual => "An operator has moved traffic away from this zone",
        EvacuationCause::BadLinks => "Traffic avoids this zone, because its links to the other zones are lossy or slow",
    };
    let reason = format!("{:?}", evacuation.cause);
    ZoneCondition { type_: ZoneStatus::EVACUATED.to_owned(), status: "True".to_owned(), reason, message: message.to_owned() }
}

/// Runs until it is dropped.
pub async fn run(controller: &Controller, evacuations: &Informer<Evacuation>) {
    controller.zones_known().await;
    tokio::join!(keep_object(controller, evacuations), move_leadership(controller));
}

pub fn in_effect(evacuations: &Informer<Evacuation>, now: Timestamp) -> Option<EvacuationSpec> {
    evacuations.get(&ObjectKey::new("", EVACUATION_NAME)).map(|stored| stored.spec.clone()).filter(|spec| spec.is_active(now))
}

async fn keep_object(controller: &Controller, evacuations: &Informer<Evacuation>) {
    let mut bad_since: Option<(String, Instant)> = None;
    loop {
        let zones = controller.zones.borrow().clone();
        let known = bad_since.take();
        if let Some(zone) = zone_with_bad_links(&zones) {
            bad_since = known.filter(|(known, _)| known == zone).or_else(|| Some((zone.to_owned(), Instant::now())));
        }
        let situation = Situation {
            bad_zone: bad_since.as_ref().filter(|(_, since)| since.elapsed() >= CONFIRMATION_TIME).map(|(zone, _)| zone.as_str()),
            down_zone: zones.values().find(|zone| zone.state.is_down() && !zone.label.is_empty()).map(|zone| zone.label.as_str()),
            is_automatic_enabled: controller.workloads.cluster_policy().evacuates_on_bad_links,
        };
        let stored = evacuations.get(&ObjectKey::new("", EVACUATION_NAME));
        let current = stored.as_ref().map(|stored| &stored.spec);
        let in_effect = in_effect(evacuations, controller.now());
        let is_new = controller.evacuation.send_if_modified(|before| std::mem::replace(before, in_effect.clone()) != in_effect);
        if let Some(stored) = stored.as_deref().filter(|stored| is_new && !zones.contains_key(&stored.spec.zone)) {
            let message = format!("The evacuation has no effect: no node or master is in the zone {}", stored.spec.zone);
            controller.context.recorder.event(stored, EventKind::Warning, "UnknownZone", message);
        }
        let wanted = wanted(current, situation, controller.now());
        if wanted.as_ref() != current
            && let Err(error) = write(controller, stored.as_deref(), wanted).await
        {
            tracing::debug!(%error, "failed to write the evacuation; retrying");
        }
        sleep(PASS_INTERVAL).await;
    }
}

/// Fails if an operator has written the object meanwhile.
async fn write(
    controller: &Controller,
    stored: Option<&Evacuation>,
    wanted: Option<EvacuationSpec>,
) -> Result<(), ControllerError> {
    let resource = ApiResource::erase::<Evacuation>(&());
    let api: Api<DynamicObject> = Api::all_with(controller.context.client.clone(), &resource);
    let resource_version = stored.and_then(|stored| stored.metadata.resource_version.clone());
    let written = match wanted {
        Some(spec) if stored.is_none() => {
            tracing::warn!(zone = spec.zone, "evacuating a zone whose links are lossy or slow");
            let object = DynamicObject::new(EVACUATION_NAME, &resource).data(json!({ "spec": spec }));
            api.create(&PostParams::default(), &object).await.map(drop)
        }
        Some(spec) => {
            let patch = json!({ "metadata": { "resourceVersion": resource_version }, "spec": spec });
            api.patch(EVACUATION_NAME, &PatchParams::default(), &Patch::Merge(patch)).await.map(drop)
        }
        None => {
            let unchanged = DeleteParams::default().preconditions(Preconditions { uid: None, resource_version });
            api.delete(EVACUATION_NAME, &unchanged).await.map(drop)
        }
    };
    written.doing(|| "writing the evacuation".to_owned())
}

/// If this master is in the evacuated zone, hands over to the first master elsewhere that can take over.
async fn move_leadership(controller: &Controller) {
    let masters = &controller.context.config.masters;
    let mut evacuation = controller.evacuation.subscribe();
    loop {
        let zone = evacuation.borrow_and_update().as_ref().map(|evacuation| evacuation.zone.clone());
        let (inside, outside): (Vec<_>, Vec<_>) =
            masters.list().into_iter().partition(|master| Some(&master.zone) == zone.as_ref());
        if inside.iter().any(|master| master.is_own) {
            for master in &outside {
                if masters.hand_over_to(&master.name).await {
                    break;
                }
            }
            sleep(HAND_OVER_RETRY_PAUSE).await;
        } else if evacuation.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{EvacuationCause::*, *};

    #[test]
    fn one_zone_is_evacuated_until_its_links_have_been_good_for_a_while() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let spec = |zone: &str, cause, until| Some(EvacuationSpec { zone: zone.to_owned(), cause, until: Some(Time(at(until))) });
        let calm = Situation { bad_zone: None, down_zone: None, is_automatic_enabled: true };
        let bad = Situation { bad_zone: Some("b"), ..calm };
        // Now is second 100.
        for (current, situation, expected) in [
            (None, calm, None),
            (None, bad, spec("b", BadLinks, 190)),
            (None, Situation { is_automatic_enabled: false, ..bad }, None),
            (spec("b", BadLinks, 161), bad, spec("b", BadLinks, 161)),
            (spec("b", BadLinks, 160), bad, spec("b", BadLinks, 190)),
            (spec("b", BadLinks, 101), calm, spec("b", BadLinks, 101)),
            (spec("b", BadLinks, 100), calm, None),
            (spec("b", BadLinks, 9999), calm, spec("b", BadLinks, 190)),
            (spec("b", BadLinks, 150), Situation { down_zone: Some("b"), ..calm }, spec("b", BadLinks, 150)),
            (spec("b", BadLinks, 150), Situation { down_zone: Some("a"), ..bad }, None),
            (spec("a", BadLinks, 150), bad, spec("b", BadLinks, 190)),
            (spec("a", Manual, 9999), bad, spec("a", Manual, 9999)),
            (spec("a", Manual, 100), calm, None),
        ] {
            assert_eq!(wanted(current.as_ref(), situation, at(100)), expected, "{current:?} {situation:?}");
        }
    }
}

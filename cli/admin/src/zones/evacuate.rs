//! `trireme zones evacuate`: creates or deletes the Evacuation. The nodes and the leader carry it out.

use anyhow::{Context, Result, bail};
use clap::Args;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{
    Api, Client,
    api::{ApiResource, DeleteParams, DynamicObject, PostParams, Preconditions},
};
use serde_json::json;
use trireme_output::{remark, say};
use trireme_placement::zones::{EVACUATION_NAME, Evacuation, EvacuationCause, EvacuationSpec, Zone};
use trireme_primitives::clock::{Clock, SystemClock};

use crate::{api_args::ApiArgs, listing::list};

const MAX_DURATION: SignedDuration = SignedDuration::from_hours(72);

#[derive(Debug, Args)]
pub struct EvacuateArgs {
    /// The zone that traffic should leave.
    pub zone: String,
    /// How long the evacuation lasts, such as `30m` or `8h`. The maximum is 72 hours. Repeat the command to extend it.
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    pub duration: SignedDuration,
    /// End the evacuation of this zone.
    #[arg(long, conflicts_with = "duration")]
    pub undo: bool,
    #[command(flatten)]
    pub api: ApiArgs,
}

fn parse_duration(text: &str) -> Result<SignedDuration, &'static str> {
    let is_allowed = |duration: &SignedDuration| (SignedDuration::from_secs(1)..=MAX_DURATION).contains(duration);
    trireme_primitives::duration::parse(text).filter(is_allowed).ok_or("expected a duration from 1s to 72h")
}

pub async fn run(args: EvacuateArgs) -> Result<()> {
    let client = args.api.connect().await?;
    let stored = list::<Evacuation>(&client).await.context("zones cannot be evacuated if `zone-failover` is disabled")?.pop();
    if args.undo { undo(client, &args.zone, stored).await } else { evacuate(client, &args, stored).await }
}

async fn evacuate(client: Client, args: &EvacuateArgs, stored: Option<Evacuation>) -> Result<()> {
    let now = SystemClock.now();
    let current = stored.as_ref().map(|stored| &stored.spec).filter(|current| current.is_active(now));
    check(&args.zone, &list(&client).await?, current)?;
    let until = Time(now + args.duration);
    let spec = EvacuationSpec { zone: args.zone.clone(), cause: EvacuationCause::Manual, until: Some(until.clone()) };
    let resource = ApiResource::erase::<Evacuation>(&());
    let api: Api<DynamicObject> = Api::all_with(client, &resource);
    let mut object = DynamicObject::new(EVACUATION_NAME, &resource).data(json!({ "spec": spec }));
    let written = match stored {
        Some(stored) => {
            object.metadata = stored.metadata;
            api.replace(EVACUATION_NAME, &PostParams::default(), &object).await
        }
        None => api.create(&PostParams::default(), &object).await,
    };
    written.context("cannot write the Evacuation")?;
    say!("{} is evacuated until {:.0}", args.zone, until.0);
    remark!("A Service that has more than half of its ready pods in {} keeps using them.", args.zone);
    Ok(())
}

fn check(zone: &str, zones: &[Zone], current: Option<&EvacuationSpec>) -> Result<()> {
    let statuses = zones.iter().map(|zone| &zone.status).filter(|status| !status.label.is_empty());
    if statuses.clone().all(|status| status.label != zone) {
        bail!("no node or master is in the zone {zone}; `kubectl get zones` lists the zones");
    }
    let others = statuses.filter(|status| status.label != zone);
    if let Some(down) = others.clone().find(|status| status.state.is_down()) {
        bail!("{} is down, so its traffic needs the other zones; evacuate {zone} after it has returned", down.label);
    }
    if others.clone().all(|status| status.ready_nodes == 0) {
        bail!("no other zone has a ready node that could take the traffic of {zone}");
    }
    if let Some(other) = current.map(|current| &current.zone).filter(|other| *other != zone) {
        bail!("{other} is evacuated, and only one zone can be; run `trireme zones evacuate {other} --undo` first");
    }
    Ok(())
}

async fn undo(client: Client, zone: &str, stored: Option<Evacuation>) -> Result<()> {
    let Some(stored) = stored.filter(|stored| stored.spec.zone == zone) else {
        bail!("{zone} is not evacuated; `kubectl get evacuations` shows which zone is");
    };
    let unchanged = Preconditions { uid: stored.metadata.uid, resource_version: stored.metadata.resource_version };
    let deleted = Api::<Evacuation>::all(client).delete(EVACUATION_NAME, &DeleteParams::default().preconditions(unchanged)).await;
    deleted.context("cannot delete the Evacuation")?;
    say!("{zone} is no longer evacuated");
    if stored.spec.cause == EvacuationCause::BadLinks {
        remark!(
            "It is evacuated again if its links are still bad. To prevent that, set `evacuateOnBadLinks: false` in the ZonePolicy."
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_evacuated_only_if_the_others_are_there_for_its_traffic() {
        let refusal = |zone: &str, state_of_b: &str, ready_in_b: u32, evacuated: Option<&str>| {
            let of_b = json!({ "label": "b", "state": state_of_b, "readyNodes": ready_in_b });
            let zones = [json!({ "label": "a", "readyNodes": 1 }), of_b].map(|status| json!({ "status": status }));
            let current = evacuated.map(|zone| EvacuationSpec { zone: zone.to_owned(), ..EvacuationSpec::default() });
            let checked = check(zone, &zones.map(|zone| serde_json::from_value(zone).unwrap()), current.as_ref());
            checked.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!([refusal("a", "Healthy", 1, Some("a")), refusal("b", "Lost", 0, None)], ["", ""]);
        assert!(refusal("z", "Healthy", 1, None).starts_with("no node or master is in the zone z"));
        assert!(refusal("a", "Lost", 0, None).starts_with("b is down"));
        assert!(refusal("a", "Degraded", 0, None).starts_with("no other zone has a ready node"));
        assert!(refusal("a", "Healthy", 1, Some("b")).starts_with("b is evacuated"));
    }
}

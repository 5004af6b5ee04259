//! StatefulSet: numbered pods that keep their names and volumes.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::replicas;
use crate::{
    builtin::{
        pod::{changes, template::spec_changes, warnings},
        storage::claim_spec,
    },
    features::Gate,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const RETENTION: &[&str] =
    &["persistentVolumeClaimRetentionPolicy.whenDeleted", "persistentVolumeClaimRetentionPolicy.whenScaled"];
const IMMUTABLE: &[&str] = &["podManagementPolicy", "selector", "serviceName", "volumeClaimTemplates"];

pub fn kind() -> Kind {
    Kind::new("apps/v1", "StatefulSet")
        .name_rule(names::is_dns1123_label)
        .generation(&["spec"])
        .defaults_of("apps.v1.StatefulSetSpec", defaults)
        .prepare_create(gated_defaults)
        .prepare_update(|set, _, context| {
            if context.part == Part::Main {
                gated_defaults(set, context);
            }
        })
        .validate(validate)
        .validate_part(Part::Status, replicas::validate_status)
        .columns(replicas::columns([replicas::ready_column()], "spec.template"))
}

fn defaults(spec: &mut Value) {
    spec.set_default("replicas", 1);
    spec.set_default("revisionHistoryLimit", 10);
    spec.set_default("podManagementPolicy", "OrderedReady");
    for path in RETENTION.iter() {
        spec.set_default(path, "Retain");
    }
    if !spec.has("updateStrategy.type") || spec.has("updateStrategy.rollingUpdate") {
        spec.set_default("updateStrategy.type", "RollingUpdate");
        spec.set_default("updateStrategy.rollingUpdate.partition", 0);
    }
    for claim in spec.items_mut("volumeClaimTemplates") {
        claim.set("apiVersion", "v1");
        claim.set("kind", "PersistentVolumeClaim");
    }
}

fn gated_defaults(set: &mut Value, context: &Context) {
    if context.gates.is_on(Gate::MaxUnavailableStatefulSet)
        && let Some(rolling) = set.at_mut("spec.updateStrategy.rollingUpdate")
    {
        rolling.set_default("maxUnavailable", 1);
    }
}

fn validate(set: &Field, old: Option<&Value>, context: &Context) {
    if !spec_changes(set, old) {
        return;
    }
    let spec = set.at("spec");
    if !matches!(spec["podManagementPolicy"].text(), "OrderedReady" | "Parallel") {
        spec.at("podManagementPolicy").invalid("must be 'OrderedReady' or 'Parallel'");
    }
    validate_strategy(&spec.at("updateStrategy"));
    for policy in spec.each_given(RETENTION) {
        policy.one_of(&["Retain", "Delete"]);
    }
    if old.is_none() {
        for claim in spec.at("volumeClaimTemplates").each() {
            claim_spec::validate(&claim.at("spec"));
            claim_spec::warn(&claim.with(&claim["spec"]));
        }
    }
    spec.all_non_negative(&["replicas", "minReadySeconds", "ordinals.start"]);
    if old.is_none() && !spec["serviceName"].is_zero() {
        spec.at("serviceName").syntax(names::is_dns1123_label);
    }
    replicas::validate_selector(&spec, "statefulset");
    if replicas::match_template(&spec) {
        replicas::validate_template(&spec.at("template").with(&effective_template(&spec)), "StatefulSet", context);
    } else {
        spec.at("selector").invalid("");
    }
    if old.is_some_and(|old| !IMMUTABLE.iter().all(|name| changes::is_same(&spec[name], &old["spec"][name]))) {
        spec.forbidden(
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', \
             'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden",
        );
    }
    warnings::about_content(&spec.at("template"));
    if spec["revisionHistoryLimit"].int() < 0 {
        spec.at("revisionHistoryLimit").warn("a negative value retains all historical revisions; a value >= 0 is recommended");
    }
}

/// The template as the controller uses it: it sets the host names, and adds a volume for each claim.
fn effective_template(spec: &Value) -> Value {
    let claims: BTreeSet<&str> =
        spec["volumeClaimTemplates"].items().iter().map(|claim| claim.at("metadata.name").text()).collect();
    let added = claims.iter().map(|name| json!({ "name": name, "persistentVolumeClaim": { "claimName": name } }));
    let own = spec.at("template.spec.volumes").items().iter().filter(|volume| !claims.contains(volume["name"].text()));
    let mut template = spec["template"].clone();
    template.set("spec.volumes", Value::from_iter(added.chain(own.cloned())));
    template.remove_at("spec.hostname");
    template.remove_at("spec.subdomain");
    template
}

fn validate_strategy(strategy: &Field) {
    match (strategy["type"].text(), strategy.given("rollingUpdate")) {
        ("OnDelete" | "RollingUpdate", None) => {}
        ("OnDelete", Some(rolling)) => rolling.invalid("only allowed for updateStrategy 'RollingUpdate'"),
        ("RollingUpdate", Some(rolling)) => {
            rolling.at("partition").non_negative();
            let Some(unavailable) = rolling.given("maxUnavailable") else { return };
            if unavailable.int_or_percent() == 0 { unavailable.invalid("cannot be 0") } else { unavailable.at_most_100_percent() }
        }
        _ => strategy.invalid("must be 'RollingUpdate' or 'OnDelete'"),
    }
}

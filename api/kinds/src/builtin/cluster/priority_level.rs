//! PriorityLevelConfiguration: a share of the API server's capacity, and its queues.

use serde_json::Value;
use trireme_schema::json::Json;

use super::flow_control;
use crate::{cells, kind::Kind, registry::Context, validation::Field};

const RESERVED_ANNOTATION: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
/// One hash of a flow must be enough to choose all its queues.
const HASH_BITS: f64 = 60.0;

pub fn kind() -> Kind {
    flow_control::kind("PriorityLevelConfiguration").defaults(set_defaults).validate(validate).columns([
        cells::name(),
        cells::text("Type", "spec.type"),
        number_column("NominalConcurrencyShares", "spec.limited.nominalConcurrencyShares"),
        number_column("Queues", "spec.limited.limitResponse.queuing.queues"),
        number_column("HandSize", "spec.limited.limitResponse.queuing.handSize"),
        number_column("QueueLengthLimit", "spec.limited.limitResponse.queuing.queueLengthLimit"),
        cells::age(),
    ])
}

fn number_column(name: &str, path: &'static str) -> cells::TableColumn {
    let cell = move |level: &Value| level.at(path).as_i64().map_or_else(|| Value::from(cells::NONE), Value::from);
    cells::column(name, &format!("The value of {path}."), cell)
}

fn set_defaults(level: &mut Value) {
    for (path, shares) in [("spec.exempt", 0), ("spec.limited", 30)] {
        if let Some(settings) = level.at_mut(path) {
            settings.set_default("nominalConcurrencyShares", shares);
            settings.set_default("lendablePercent", 0);
        }
    }
    if let Some(queuing) = level.at_mut("spec.limited.limitResponse.queuing") {
        queuing.set_if_zero("queues", 64);
        queuing.set_if_zero("handSize", 8);
        queuing.set_if_zero("queueLengthLimit", 50);
    }
}

fn validate(level: &Field, _: Option<&Value>, _: &Context) {
    let [annotations, level_type, exempt, limited] =
        ["metadata.annotations", "spec.type", "spec.exempt", "spec.limited"].map(|path| level.at(path));
    if annotations.get(RESERVED_ANNOTATION).is_some() {
        annotations.forbidden(format!("annotation '{RESERVED_ANNOTATION}' is forbidden"));
    }
    if (level.at("metadata.name").text() == "exempt") != (level_type.text() == "Exempt") {
        level_type.invalid("must be 'Exempt' if and only if `name` is 'exempt'");
    }
    match level_type.text() {
        "Exempt" => {
            limited.forbid_because("must be nil if the type is not Limited");
            validate_shares(&exempt);
        }
        "Limited" => {
            exempt.forbid_because("must be nil if the type is Limited");
            limited.require_because("must not be empty when type is Limited");
            validate_shares(&limited);
        }
        _ => level_type.one_of(&["Exempt", "Limited"]),
    }
    flow_control::validate_mandatory(level, "prioritylevelconfigurations");
}

fn validate_shares(settings: &Field) {
    settings.at("nominalConcurrencyShares").not_below(0, "must be a non-negative integer");
    let response = settings.at("limitResponse.type");
    let queuing = settings.at("limitResponse.queuing");
    match response.text() {
        "Reject" => queuing.forbid_because("must be nil if limited.limitResponse.type is not Limited"),
        "Queue" if queuing.is_null() => queuing.missing("must not be empty if limited.limitResponse.type is Limited"),
        "Queue" => validate_queuing(&queuing),
        _ => response.optional_one_of(&["Queue", "Reject"]),
    }
    settings.at("lendablePercent").between(0..=100);
    settings.at("borrowingLimitPercent").not_below(0, "if specified, must be a non-negative integer");
}

fn validate_queuing(queuing: &Field) {
    let queues = queuing.at("queues");
    let hand = queuing.at("handSize");
    queuing.at("queueLengthLimit").not_below(1, "must be positive");
    queues.not_below(1, "must be positive");
    queues.not_above(10_000_000, "must not be greater than 10000000");
    match (queues.int(), hand.int()) {
        (_, ..=0) => hand.invalid("must be positive"),
        (queues, size) if size > queues => hand.invalid(format!("should not be greater than queues ({queues})")),
        (queues, size) if (queues as f64).log2() * size as f64 > HASH_BITS => {
            hand.invalid(format!(
                "required entropy bits of deckSize {queues} and handSize {size} should not be greater than {HASH_BITS}"
            ));
        }
        _ => {}
    }
}

//! The seats of a priority level, from its PriorityLevelConfiguration.

use std::sync::Arc;

use serde_json::Value;
use trireme_schema::json::Json;

/// The levels of one master divide these by their shares.
const TOTAL_SEATS: u64 = 1200;

#[derive(Debug)]
pub struct Level {
    pub name: Arc<str>,
    pub is_exempt: bool,
    pub nominal_seats: u64,
    /// How many of the nominal seats other levels may use while they are free.
    pub lendable_seats: u64,
    /// With all that it may borrow.
    pub most_seats: u64,
    /// How many requests may wait. Both are zero if the level rejects at once.
    pub waiting_limit: u64,
    pub waiting_limit_per_flow: u64,
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

fn settings(spec: &Value) -> &Value {
    &spec[if spec["type"] == "Exempt" { "exempt" } else { "limited" }]
}

pub fn shares(spec: &Value) -> u64 {
    number(&settings(spec)["nominalConcurrencyShares"])
}

impl Level {
    /// `all_shares` is the sum over all levels.
    pub fn new(name: &str, spec: &Value, all_shares: u64) -> Self {
        let settings = settings(spec);
        let nominal_seats = (TOTAL_SEATS * shares(spec)).div_ceil(all_shares.max(1));
        let part = |percent: &Value| (nominal_seats * number(percent) + 50) / 100;
        let queuing = settings.at("limitResponse.queuing");
        let queue_length = number(&queuing["queueLengthLimit"]);
        Self {
            name: name.into(),
            is_exempt: spec["type"] == "Exempt",
            nominal_seats,
            lendable_seats: part(&settings["lendablePercent"]),
            most_seats: settings.get("borrowingLimitPercent").map_or(TOTAL_SEATS, |percent| nominal_seats + part(percent)),
            waiting_limit: number(&queuing["queues"]) * queue_length,
            waiting_limit_per_flow: number(&queuing["handSize"]) * queue_length,
        }
    }
}

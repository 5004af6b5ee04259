//! What the leader has to write.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    front::Front,
    subject::Subject,
    table::{Item, Rule, UNAVAILABLE},
};

#[derive(Debug, Default)]
pub struct Plan {
    pub items: Vec<Item>,
    pub fronts: Vec<Front>,
    /// Only those that differ from the objects'.
    pub statuses: Vec<Status>,
    pub warnings: Vec<Warning>,
}

#[derive(Debug)]
pub struct Status {
    pub subject: Subject,
    pub resource_version: Option<String>,
    /// A merge patch for the status.
    pub fields: Value,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    pub subject: Subject,
    pub reason: &'static str,
    pub message: String,
}

impl Warning {
    /// Each warning about a closed route names the code of its responses.
    pub fn closes_routes(&self) -> bool {
        self.message.contains(&format!(" {UNAVAILABLE}"))
    }
}

impl Plan {
    pub(crate) fn warn(&mut self, subject: &Subject, reason: &'static str, message: String) {
        self.warnings.push(Warning { subject: subject.clone(), reason, message });
    }

    pub(crate) fn set_status(&mut self, subject: Subject, metadata: &ObjectMeta, current: &Value, fields: Value) {
        if fields.entries().any(|(field, value)| current[field] != *value && !(value.is_zero() && current[field].is_zero())) {
            self.statuses.push(Status { subject, resource_version: metadata.resource_version.clone(), fields });
        }
    }
}

/// The rules of one host name, lowest `Rank` first. Among equals, the order stays.
pub(crate) fn by_rank<Rank: Ord>(mut ranked: Vec<(Rank, Rule)>) -> Vec<Rule> {
    ranked.sort_by(|(left, _), (right, _)| left.cmp(right));
    ranked.into_iter().map(|(_, rule)| rule).collect()
}

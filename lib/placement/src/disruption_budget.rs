//! A PodDisruptionBudget for informers. A valid one can have null times in `disruptedPods`. `k8s-openapi` cannot decode those, so
//! one such budget would make every list of budgets fail.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;
use trireme_controlloop::summary_of;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct DisruptionBudget {
    pub metadata: ObjectMeta,
    pub spec: PodDisruptionBudgetSpec,
    #[serde(deserialize_with = "decode_status")]
    pub status: PodDisruptionBudgetStatus,
}

/// A null time is long ago, as in Go.
fn decode_status<'de, D: Deserializer<'de>>(deserializer: D) -> Result<PodDisruptionBudgetStatus, D::Error> {
    let mut status = Value::deserialize(deserializer)?;
    if let Some(Value::Object(pods)) = status.get_mut("disruptedPods") {
        for time in pods.values_mut().filter(|time| time.is_null()) {
            *time = "1970-01-01T00:00:00Z".into();
        }
    }
    serde_json::from_value(status).map_err(D::Error::custom)
}

summary_of!(DisruptionBudget, PodDisruptionBudget);

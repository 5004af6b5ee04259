//! A PodDisruptionBudget for informers. A valid one can have null times in `disruptedPods`. `k8s-openapi` cannot decode those, so
//! one such budget would make every list of budgets fail.

use k8s_openapi::{
    Metadata, NamespaceResourceScope, Resource,
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;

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

impl Resource for DisruptionBudget {
    const API_VERSION: &'static str = PodDisruptionBudget::API_VERSION;
    const GROUP: &'static str = PodDisruptionBudget::GROUP;
    const KIND: &'static str = PodDisruptionBudget::KIND;
    const VERSION: &'static str = PodDisruptionBudget::VERSION;
    const URL_PATH_SEGMENT: &'static str = PodDisruptionBudget::URL_PATH_SEGMENT;
    type Scope = NamespaceResourceScope;
}

impl Metadata for DisruptionBudget {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

//! Rejects invalid settings of the cluster's DNS, which every node would otherwise have to skip.

use async_trait::async_trait;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};
use trireme_primitives::dns_settings::{DnsSettings, InvalidLine, SERVICE_NAME, SERVICE_NAMESPACE};
use trireme_schema::json::Json;

use super::{
    plan_error::PlanError,
    plugin::{Draft, Plugin, WriteRequest},
};

pub struct ValidDnsSettings;

#[async_trait]
impl Plugin for ValidDnsSettings {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::Services)
    }

    async fn review(&self, _: &WriteRequest<'_>, draft: &mut Draft<'_>) -> Result<(), PlanError> {
        let metadata = draft.object.at("metadata");
        if metadata["namespace"] != SERVICE_NAMESPACE || metadata["name"] != SERVICE_NAME {
            return Ok(());
        }
        let (_, invalid) = DnsSettings::parse(|key| metadata["annotations"][key].as_str());
        match invalid.first() {
            Some(InvalidLine { annotation, line, why }) => {
                Err(Status::bad_request(format!("the annotation {annotation} has the invalid line {line:?}: {why}")).into())
            }
            None => Ok(()),
        }
    }
}

//! Limits the number of CustomResourceDefinitions. Each one costs every master a cache, and every client a part of discovery.

use async_trait::async_trait;
use trireme_kinds::{names::BuiltIn, registry::Resource, status::Status};

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::target::TransactionExtras;

/// Ten times the largest number that `make bench-growth` measures.
const CRDS_LIMIT: usize = 10_000;

pub struct CrdLimit;

#[async_trait]
impl Plugin for CrdLimit {
    fn handles(&self, resource: &Resource) -> bool {
        resource.is(BuiltIn::CustomResourceDefinitions)
    }

    async fn validate(
        &self,
        WriteRequest { objects, target, .. }: &WriteRequest<'_>,
        draft: &Draft<'_>,
    ) -> Result<TransactionExtras, Status> {
        if draft.old.is_none() && objects.cache(&target.resource)?.object_count() >= CRDS_LIMIT {
            let why = format!("a cluster may have {CRDS_LIMIT} CustomResourceDefinitions; delete unused ones first");
            return Err(target.forbidden(&why));
        }
        Ok(TransactionExtras::default())
    }
}

//! What webhooks and policies need of the server.

use std::sync::Arc;

use super::{metrics::DynamicMetrics, rules::Configurations};
use crate::{access::Access, conversion::Conversions, limits::work_pool::WorkPool, objects::Objects, outbound::Outbound};

pub struct Dynamic {
    /// Must follow the caches of `objects`.
    pub configurations: Arc<Configurations>,
    pub objects: Arc<Objects>,
    pub access: Arc<Access>,
    pub outbound: Arc<Outbound>,
    pub conversions: Arc<Conversions>,
    pub work_pool: Arc<WorkPool>,
    pub metrics: DynamicMetrics,
}

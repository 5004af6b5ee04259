//! Code that several controllers share. Nothing here is a controller.

pub mod address_pool;
pub mod deadline;
pub mod disruption;
pub mod gateway_kinds;
pub mod int_or_percent;
pub mod owned;
pub mod pause;
pub mod placed;
pub mod pod_status;
pub mod template_hash;
pub mod volume_step;
pub mod zones;

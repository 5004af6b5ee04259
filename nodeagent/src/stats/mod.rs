//! What the node and its pods use. `sampler` reads CPU, memory and network, and `storage` measures directories. Eviction and the
//! kubelet's formats (`summary`, `series`) all build on these two.

pub mod cache;
pub mod counters;
mod rates;
pub mod report;
pub mod sample;
pub mod sampler;
pub mod series;
pub mod storage;
pub mod summary;

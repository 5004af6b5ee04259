//! Spreading and inter-pod affinity as running counts. Each rule of a pod has a tally of the pods that it counts in each domain,
//! so assigning a pod changes a few numbers, and checking a node reads a few.

pub mod domains;
mod kept;
pub mod rule;
mod set;
pub mod tally;

pub use self::{kept::KeptTallies, set::Tallies};

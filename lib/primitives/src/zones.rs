//! The names on which masters and nodes agree when they handle zones.

/// The label with the zone of a Node.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The part that handles the loss and the return of zones, as `--disable` knows it. Without it, a cluster behaves as Kubernetes does.
pub const FAILOVER_PART: &str = "zone-failover";

/// The Lease whose holder is the one zone that may be disrupted now. While it does not exist, evictions have no budget for zones.
pub const BUDGET_LEASE: &str = "trireme-disrupted-zone";
pub const BUDGET_NAMESPACE: &str = "kube-system";
/// How long a zone holds that Lease after each renewal.
pub const BUDGET_LEASE_SECONDS: i32 = 10;

/// The condition of a pod whose machine is lost, and which is being replaced. It counts neither for its owner nor for its quota.
pub const LOST_CONDITION: &str = "trireme.io/Lost";
/// A pod with this annotation preempts no other pod. The replacement of a lost pod has it for as long as the zone policy says.
pub const NO_PREEMPTION: &str = "trireme.io/no-preemption";

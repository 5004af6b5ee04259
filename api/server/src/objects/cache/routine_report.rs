//! The changes of a Node that only its own agent and the control loops care about.
//!
//! Every node watches all Nodes, for its routes and probes. With their routine reports, that traffic would grow with the square of
//! their number. So a watch can ask to be spared them.

use serde_json::Value;
use trireme_schema::json::Json;

/// The parameter of such a watch. Kubernetes and the releases do not know it, and send every change.
pub const SKIP_ROUTINE_REPORTS: &str = "trireme.io/skipRoutineReports";

/// Together with the `lastHeartbeatTime` of each condition.
const ROUTINE_FIELDS: [&str; 5] =
    ["metadata.resourceVersion", "metadata.managedFields", "status.images", "status.volumesInUse", "status.volumesAttached"];

pub(super) fn is_routine_report(before: Value, after: Value) -> bool {
    without_routine_fields(before) == without_routine_fields(after)
}

fn without_routine_fields(mut node: Value) -> Value {
    for path in ROUTINE_FIELDS {
        node.remove_at(path);
    }
    for condition in node.items_mut("status.conditions") {
        condition.remove_at("lastHeartbeatTime");
    }
    node
}

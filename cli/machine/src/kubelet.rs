//! Distinguishes Nodes that run a stock kubelet from Nodes that run Trireme's node agent.

use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use trireme_kinds::builtin::core::runs_kubelet;

/// Whether a stock kubelet is the last agent that has written the Node's status.
pub fn is_of_kubelet(node: &Node) -> bool {
    runs_kubelet(&json!({ "status": { "nodeInfo": node.status.as_ref().map(|status| &status.node_info) } }))
}

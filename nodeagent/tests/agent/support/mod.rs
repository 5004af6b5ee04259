//! Helpers for the tests of agents.

pub mod scripted;
pub mod small_node;

use serde_json::json;
use trireme_controlloop::testing::FakeApi;

/// Creates a fake API server that gives each new Node a range of pod addresses, as the controllers of a cluster do.
pub fn api_server() -> FakeApi {
    let api = FakeApi::default();
    api.add_when_created("nodes", json!({ "spec": { "podCIDRs": ["10.88.0.0/16"] } }));
    api
}

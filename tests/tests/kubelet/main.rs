//! Runs the same pods on a kubelet and on our agent, and compares what they show. `README.md` describes the cases.

mod api;
mod case;
mod describe;
mod fields;
mod grpc_health;
mod image;
mod node;
mod registry;
mod responses;
mod steps;
mod table;

use node::NodeKind;
use table::Selection;

#[tokio::test]
#[ignore = "runs real containers, which needs root"]
async fn quick_cases() {
    table::run(NodeKind::Embedded, Selection::Quick).await;
}

/// These need `cargo xtask kubelet`, or take minutes.
mod long {
    use super::{NodeKind, Selection, table};

    #[tokio::test]
    #[ignore = "runs real containers, which needs root"]
    async fn embedded() {
        table::run(NodeKind::Embedded, Selection::All).await;
    }

    #[tokio::test]
    #[ignore = "runs real containers, which needs root"]
    async fn cri() {
        table::run(NodeKind::Cri, Selection::All).await;
    }

    #[tokio::test]
    #[ignore = "runs real containers, which needs root"]
    async fn kubelet() {
        table::run(NodeKind::Kubelet, Selection::All).await;
    }
}

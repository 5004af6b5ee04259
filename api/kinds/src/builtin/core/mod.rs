//! The kinds of the core group that belong to no other directory.

mod config_data;
mod event;
mod namespace;
mod node;
mod service_account;

pub use self::node::runs_kubelet;
use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    vec![
        config_data::config_map(),
        config_data::secret(),
        event::kind(),
        namespace::kind(),
        node::kind(),
        service_account::kind(),
    ]
}

//! Field ownership and server-side apply (KEP-555), with the behaviour of `sigs.k8s.io/structured-merge-diff` and
//! `k8s.io/apimachinery/pkg/util/managedfields`. Start with [`FieldManager`].
//!
//! Field sets stay in their stored form, `fieldsV1`, and are changed in place. An update visits only the paths that it changes.

mod apply;
mod check;
mod conflict;
mod diff;
mod element;
mod entry;
mod last_applied;
mod manager;
mod merge;
mod overlay;
mod scale;
mod set;
mod shape;

pub use self::{
    apply::{ApplyError, OnConflict},
    check::{TypeMismatches, go_text, go_type},
    conflict::{Conflict, Conflicts},
    entry::{MANAGED_FIELDS, restore_times_if_unchanged},
    manager::{FieldManager, OtherVersions},
    overlay::{OverlayError, overlay},
    scale::ReplicaPaths,
};

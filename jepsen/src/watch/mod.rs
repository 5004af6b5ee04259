//! Checks the nine properties of watches over a recorded history. Seven are guarantees in etcd's documentation
//! (<https://etcd.io/docs/v3.5/learning/api_guarantees/#watch-apis>, and the filters of a watch request). The other two are that
//! an event shows correctly the previous value, and whether its key was created or modified.
//!
//! A [`recorder`] and [`writer`]s record a [`history::History`]. [`check`] replays all changes into a [`timeline::Timeline`],
//! verifies it with the responses to the writers, and compares it with what each watcher received. [`coverage`] shows whether the
//! history was rich enough.

pub mod atomic;
pub mod bookmarkable;
pub mod coverage;
pub mod create_modify;
pub mod filter;
pub mod history;
#[cfg(test)]
mod mutations;
mod operations;
pub mod ordered;
pub mod previous_value;
pub mod recorder;
pub mod reliable;
pub mod resumable;
#[cfg(test)]
mod sample;
pub mod timeline;
pub mod unique;
mod violation;
pub mod writer;

pub use self::violation::{Property, Violation};
use self::{
    history::{History, Watcher},
    timeline::{BadReference, Timeline},
};

/// Finds differences between what a watcher received and the timeline.
pub type Checker = fn(&Watcher, &Timeline) -> Vec<Violation>;

/// Every property and its checker.
pub const CHECKERS: [(Property, Checker); 9] = [
    (Property::Ordered, ordered::check),
    (Property::Unique, unique::check),
    (Property::Atomic, atomic::check),
    (Property::Reliable, reliable::check),
    (Property::Resumable, resumable::check),
    (Property::Bookmarkable, bookmarkable::check),
    (Property::PreviousValue, previous_value::check),
    (Property::CreateModify, create_modify::check),
    (Property::Filter, filter::check),
];

/// Checks all properties for every watcher of a history.
///
/// # Errors
/// When the reference of the history is inconsistent.
pub fn check(history: &History) -> Result<Vec<Violation>, BadReference> {
    let timeline = operations::verified_timeline(history)?;
    let watchers = history.watchers.iter();
    Ok(watchers.flat_map(|watcher| CHECKERS.iter().flat_map(|(_, check)| check(watcher, &timeline))).collect())
}

//! Checks watches of the etcd API with the checkers of [`crate::watch`].

use super::finding::Finding;
use crate::{
    history::Record,
    watch::{check, history::History},
    workloads::watches::ROOT,
};

/// Responses in a text may be long.
const MAX_TEXT_CHARACTERS: usize = 1000;

/// The part of a round's records that concerns these watches.
pub fn history(records: &[Record]) -> History {
    let mut history = History::default();
    for record in records {
        match record {
            Record::Change(event) if event.key.starts_with(ROOT) => history.reference.push(event.clone()),
            Record::Write(operation) => history.operations.push(operation.clone()),
            Record::Watcher(watcher) => history.watchers.push(watcher.clone()),
            _ => {}
        }
    }
    history
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let finding =
        |what: String| Finding::new("watches of the etcd API", what.chars().take(MAX_TEXT_CHARACTERS).collect::<String>());
    match check(&history(records)) {
        Ok(violations) => violations.iter().map(|violation| finding(violation.to_string())).collect(),
        Err(wrong) => vec![finding(wrong.to_string())],
    }
}

//! Collects the paths of unknown and duplicate fields.

use std::{collections::BTreeSet, fmt::Display};

/// The maximum number of paths (`saveStrictError` in `sigs.k8s.io/json`).
pub const PATHS_LIMIT: usize = 100;
/// How many paths are looked at. A body can repeat the same long path many times.
const OFFERED_LIMIT: usize = 1000;
/// Longer paths are cut. A path can contain the key of a map, which can be as long as the body.
const PATH_LIMIT_BYTES: usize = 1024;

/// The first `limit_bytes` of a text, or less, because it is only cut between characters.
pub fn shortened(text: &str, limit_bytes: usize) -> &str {
    let mut end = text.len().min(limit_bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The first hundred paths that are added, in order and without duplicates.
#[derive(Debug, Default)]
pub struct FieldPaths {
    paths: Vec<String>,
    seen: BTreeSet<String>,
    offered: usize,
}

impl FieldPaths {
    pub fn add(&mut self, path: &dyn Display) {
        self.offered += 1;
        if self.paths.len() >= PATHS_LIMIT || self.offered > OFFERED_LIMIT {
            return;
        }
        let path = path.to_string();
        let shown = shortened(&path, PATH_LIMIT_BYTES);
        if !self.seen.contains(shown) {
            self.seen.insert(shown.to_owned());
            self.paths.push(shown.to_owned());
        }
    }

    pub fn into_vec(self) -> Vec<String> {
        self.paths
    }
}

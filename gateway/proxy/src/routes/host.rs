//! The rules of one host name. Exact paths and prefixes are found by hashing, so their number does not matter.

use std::collections::HashMap;

use http::request::Parts;
use trireme_gateway_rules::table::{self, PathMatch, Wildcard};

use super::rule::{Rule, Shared};
use crate::path;

/// Up to this many rules, trying each is as fast, and an index would only take memory.
const UNINDEXED_RULES: usize = 8;

pub struct Host {
    pub wildcard: Wildcard,
    pub holder: Option<Box<str>>,
    rules: Box<[Rule]>,
    index: Option<Box<Index>>,
}

/// Positions of rules, each list in their order.
#[derive(Default)]
struct Index {
    /// Exact paths, and prefixes of whole segments.
    by_path: HashMap<String, Vec<usize>>,
    longest_path: usize,
    others: Vec<usize>,
}

impl Host {
    pub fn new(host: &table::Host, shared: &mut Shared) -> Host {
        let rules: Box<[Rule]> = host.rules.iter().filter_map(|rule| Rule::new(rule, shared)).collect();
        let index = (rules.len() > UNINDEXED_RULES).then(|| Box::new(Index::new(&rules)));
        Host { wildcard: host.wildcard, holder: host.holder.as_deref().map(Box::from), rules, index }
    }

    pub fn first_rule(&self) -> Option<&Rule> {
        self.rules.first()
    }

    /// `key` is the [key](path::key) of the request's path. With a `namespace`, only its rules count.
    pub fn find(&self, request: &Parts, key: &str, namespace: Option<&str>) -> Option<&Rule> {
        let is_allowed = |rule: &Rule| namespace.is_none_or(|namespace| namespace == rule.source.source.namespace);
        let matches = |rule: &Rule| has_path(rule, key) && is_allowed(rule) && rule.has_conditions_of(request);
        let Some(index) = &self.index else { return self.rules.iter().find(|rule| matches(rule)) };
        let ends = key.match_indices('/').map(|(end, _)| end).chain([key.len()]).take_while(|end| *end <= index.longest_path);
        let lists = ends.filter_map(|end| index.by_path.get(&key[..end])).chain([&index.others]);
        let mut best = self.rules.len();
        for list in lists {
            let mut earlier = list.iter().take_while(|position| **position < best);
            best = earlier.find(|position| matches(&self.rules[**position])).copied().unwrap_or(best);
        }
        self.rules.get(best)
    }
}

impl Index {
    fn new(rules: &[Rule]) -> Index {
        let mut index = Index::default();
        for (position, rule) in rules.iter().enumerate() {
            if let PathMatch::Exact(path) | PathMatch::Prefix(path) = &rule.path {
                index.longest_path = index.longest_path.max(path.len());
                index.by_path.entry(path.clone()).or_default().push(position);
            } else {
                index.others.push(position);
            }
        }
        index
    }
}

/// A path that is too complex for an expression matches it, so that it reaches no later rule. [`Rule::is_sure_of`] finds that
/// out.
fn has_path(rule: &Rule, key: &str) -> bool {
    match &rule.path {
        PathMatch::Any => true,
        PathMatch::Exact(path) => key == path,
        PathMatch::Prefix(prefix) => key.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        PathMatch::StartsWith(start) => key.starts_with(start),
        PathMatch::Regex(_) => rule.regex.as_ref().is_some_and(|regex| path::is_match(regex, key).unwrap_or(true)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PATH: &str = "(/(a|b|ab)){0,3}/?";

    fn path_match() -> impl Strategy<Value = PathMatch> {
        prop_oneof![PATH.prop_map(PathMatch::Exact), PATH.prop_map(PathMatch::Prefix), "/[ab]{2}".prop_map(PathMatch::StartsWith)]
    }

    proptest! {
        #[test]
        fn the_index_finds_the_first_rule_that_matches(paths in prop::collection::vec(path_match(), 9..20), key in PATH) {
            let rule = |path| table::Rule { matches: table::Match { path, ..Default::default() }, ..Default::default() };
            let rules = paths.into_iter().map(rule).collect();
            let host = table::Host { routes: String::new(), hostname: String::new(), wildcard: Wildcard::Labels, rules, holder: None };
            let host = Host::new(&host, &mut Shared::default());
            let (request, ()) = http::Request::new(()).into_parts();
            let first = host.rules.iter().find(|rule| has_path(rule, &key));
            prop_assert_eq!(host.find(&request, &key, None).map(std::ptr::from_ref), first.map(std::ptr::from_ref));
        }
    }
}

//! Finds the permissions that some rules give, and others do not.
//!
//! A rule stands for every combination of its groups, resources, names and verbs, so a few kilobytes can mean billions of
//! permissions. The comparison therefore has a limit for its work, and one for its result.

use std::collections::{BTreeMap, BTreeSet};

use trireme_primitives::field_paths::shortened;

use super::Rule;

/// Roughly the number of short texts that may be compared.
const WORK_LIMIT: usize = 50_000_000;
/// The work for a list apart from its entries.
const WORK_PER_LIST: usize = 8;
const BYTES_PER_WORK: usize = 8;
/// The search ends when it has found this many missing permissions.
const MISSING_LIMIT: usize = 1000;
const SHOWN_TEXT_LIMIT_BYTES: usize = 256;

/// One verb on one target.
pub type Permission<'a> = (PermissionTarget<'a>, &'a str);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PermissionTarget<'a> {
    Resource { group: &'a str, resource: &'a str, name: Option<&'a str> },
    Url(&'a str),
}

/// The permissions of `wanted` that `held` lacks, or the first of them. `None` if the rules are too large to tell.
pub fn missing<'a, 'h>(held: impl IntoIterator<Item = &'h Rule>, wanted: &'a [Rule]) -> Option<Vec<Permission<'a>>> {
    let held: Vec<&Rule> = held.into_iter().collect();
    let mut search = Search { work_left: WORK_LIMIT, missing: Vec::new() };
    let is_complete = wanted.iter().all(|rule| search.compare(&held, rule).is_some());
    (is_complete || !search.missing.is_empty()).then_some(search.missing)
}

pub fn covers<'h>(held: impl IntoIterator<Item = &'h Rule>, wanted: &[Rule]) -> bool {
    missing(held, wanted).is_some_and(|missing| missing.is_empty())
}

/// Its methods return `None` when a limit is reached.
struct Search<'a> {
    work_left: usize,
    missing: Vec<Permission<'a>>,
}

impl<'a> Search<'a> {
    fn compare(&mut self, held: &[&Rule], wanted: &'a Rule) -> Option<()> {
        for group in &wanted.groups {
            let held = self.narrow(held, |rule| (&rule.groups, rule.has_group(group)))?;
            for resource in &wanted.resources {
                self.spend(resource.len() / BYTES_PER_WORK)?;
                let (parent, part) = resource.split_once('/').filter(|(_, part)| !part.is_empty()).unwrap_or((resource, ""));
                let held = self.narrow(&held, |rule| (&rule.resources, rule.has_resource(parent, part)))?;
                for name in wanted.names.iter().map(|name| Some(&**name)).chain(wanted.names.is_empty().then_some(None)) {
                    let held =
                        self.narrow(&held, |rule| (&rule.names, name.map_or(rule.names.is_empty(), |name| rule.has_name(name))))?;
                    self.compare_verbs(&held, wanted, PermissionTarget::Resource { group, resource, name })?;
                }
            }
        }
        for url in &wanted.urls {
            let held = self.narrow(held, |rule| (&rule.urls, rule.has_url(url)))?;
            self.compare_verbs(&held, wanted, PermissionTarget::Url(url))?;
        }
        Some(())
    }

    fn compare_verbs(&mut self, held: &[&Rule], wanted: &'a Rule, target: PermissionTarget<'a>) -> Option<()> {
        for verb in &wanted.verbs {
            if self.narrow(held, |rule| (&rule.verbs, rule.has_verb(verb)))?.is_empty() {
                self.missing.push((target, verb));
                if self.missing.len() >= MISSING_LIMIT {
                    return None;
                }
            }
        }
        Some(())
    }

    /// The rules that pass a test. The test also returns the list that it has searched.
    fn narrow<'h>(&mut self, held: &[&'h Rule], test: impl Fn(&'h Rule) -> (&'h [Box<str>], bool)) -> Option<Vec<&'h Rule>> {
        self.spend(WORK_PER_LIST)?;
        let mut passed = Vec::new();
        for &rule in held {
            let (searched, has_passed) = test(rule);
            self.spend(WORK_PER_LIST + searched.iter().map(|text| 1 + text.len() / BYTES_PER_WORK).sum::<usize>())?;
            if has_passed {
                passed.push(rule);
            }
        }
        Some(passed)
    }

    fn spend(&mut self, work: usize) -> Option<()> {
        self.work_left = self.work_left.checked_sub(work)?;
        Some(())
    }
}

/// The permissions as Kubernetes lists them in an error: a line for each resource with its verbs.
pub fn describe(permissions: &[Permission<'_>]) -> String {
    let mut lines = BTreeSet::new();
    let mut verbs_by_target: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for &(target, verb) in permissions {
        match target {
            PermissionTarget::Url(url) => {
                lines.extend([format!("{{NonResourceURLs:{}, Verbs:{}}}", quoted(&[url]), quoted(&[verb]))])
            }
            PermissionTarget::Resource { group, resource, name } => {
                let name = name.map(|name| format!(", ResourceNames:{}", quoted(&[name]))).unwrap_or_default();
                let target = format!("APIGroups:{}, Resources:{}{name}", quoted(&[group]), quoted(&[resource]));
                verbs_by_target.entry(target).or_default().push(verb);
            }
        }
    }
    lines.extend(verbs_by_target.iter().map(|(target, verbs)| format!("{{{target}, Verbs:{}}}", quoted(verbs))));
    Vec::from_iter(lines).join("\n")
}

/// A list as Go prints it: `["a" "b"]`.
pub fn quoted(texts: &[impl AsRef<str>]) -> String {
    let texts: Vec<String> = texts.iter().map(|text| format!("{:?}", shortened(text.as_ref(), SHOWN_TEXT_LIMIT_BYTES))).collect();
    format!("[{}]", texts.join(" "))
}

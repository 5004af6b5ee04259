//! The served groups and versions, in the order in which clients prefer them.

use std::cmp::Reverse;

use trireme_kinds::registry::{Registry, Resource, version_rank};

pub struct Group<'a> {
    /// Empty for the core group.
    pub name: &'a str,
    pub versions: Vec<Version<'a>>,
}

pub struct Version<'a> {
    pub name: &'a str,
    pub resources: Vec<&'a Resource>,
}

/// The group of the `custom_metrics` hides custom kinds with the same group.
pub fn of<'a>(registry: &'a Registry, custom_metrics: &'a [Resource]) -> Vec<Group<'a>> {
    let is_visible = |resource: &&Resource| custom_metrics.first().is_none_or(|metric| metric.group != resource.group);
    let all: Vec<&Resource> = registry.iter().map(AsRef::as_ref).filter(is_visible).chain(custom_metrics).collect();
    let mut groups: Vec<_> = all.chunk_by(|left, right| left.group == right.group).collect();
    groups.sort_by_cached_key(|group| Reverse(group.iter().map(|resource| resource.priority.0).max()));
    groups.into_iter().map(|group| Group { name: &group[0].group, versions: versions(group) }).collect()
}

/// One group, without the work for all others.
pub fn named<'a>(registry: &'a Registry, custom_metrics: &'a [Resource], name: &str) -> Option<Group<'a>> {
    let resources: Vec<&Resource> = if custom_metrics.first().is_some_and(|metric| metric.group == name) {
        custom_metrics.iter().collect()
    } else {
        registry.of_group(name).iter().map(AsRef::as_ref).collect()
    };
    Some(Group { name: &resources.first().copied()?.group, versions: versions(&resources) })
}

fn versions<'a>(group: &[&'a Resource]) -> Vec<Version<'a>> {
    let mut versions: Vec<_> = group.chunk_by(|left, right| left.version == right.version).collect();
    versions.sort_by_cached_key(|version| (Reverse(version[0].priority.1), version_rank(&version[0].version)));
    versions.into_iter().map(|version| Version { name: &version[0].version, resources: version.to_vec() }).collect()
}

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

pub fn of(registry: &Registry) -> Vec<Group<'_>> {
    let all: Vec<&Resource> = registry.iter().map(AsRef::as_ref).collect();
    let mut groups: Vec<_> = all.chunk_by(|left, right| left.group == right.group).collect();
    groups.sort_by_cached_key(|group| Reverse(group.iter().map(|resource| resource.priority.0).max()));
    groups.into_iter().map(|group| Group { name: &group[0].group, versions: versions(group) }).collect()
}

fn versions<'a>(group: &[&'a Resource]) -> Vec<Version<'a>> {
    let mut versions: Vec<_> = group.chunk_by(|left, right| left.version == right.version).collect();
    versions.sort_by_cached_key(|version| (Reverse(version[0].priority.1), version_rank(&version[0].version)));
    versions.into_iter().map(|version| Version { name: &version[0].version, resources: version.to_vec() }).collect()
}

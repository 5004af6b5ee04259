//! The served groups and versions, in the order in which clients prefer them.

use std::{cmp::Reverse, collections::BTreeMap};

use trireme_kinds::registry::{Registry, Resource, version_rank};
use trireme_schema::json::Json;

use crate::aggregation::{Remote, Remotes};

pub struct Group<'a> {
    /// Empty for the core group.
    pub name: &'a str,
    pub versions: Vec<Version<'a>>,
}

pub struct Version<'a> {
    pub name: &'a str,
    /// Empty if another server has them.
    pub resources: Vec<&'a Resource>,
    pub remote: Option<&'a Remote>,
    /// Of the group, and of the version.
    priority: (i64, i64),
}

/// Where groups come from. Each source hides those before it.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    pub registry: &'a Registry,
    pub custom_metrics: &'a [Resource],
    pub remotes: &'a Remotes,
}

impl<'a> Sources<'a> {
    pub fn groups(self) -> Vec<Group<'a>> {
        self.collect(self.registry.iter().map(AsRef::as_ref), |_| true)
    }

    /// One group, without the work for all others.
    pub fn group(self, name: &str) -> Option<Group<'a>> {
        self.collect(self.registry.of_group(name).iter().map(AsRef::as_ref), |group| group == name).pop()
    }

    fn collect(self, registered: impl Iterator<Item = &'a Resource>, is_wanted: impl Fn(&str) -> bool) -> Vec<Group<'a>> {
        let registered = registered.filter(|it| self.custom_metrics.first().is_none_or(|metric| metric.group != it.group));
        let own = registered
            .chain(self.custom_metrics)
            .filter(|it| is_wanted(&it.group) && !self.remotes.hides(&it.group, &it.version));
        let own: Vec<&Resource> = own.collect();
        let mut by_name = BTreeMap::<&str, Vec<Version>>::new();
        for resources in own.chunk_by(|left, right| left.api_version == right.api_version) {
            let Resource { group, version, priority, .. } = resources[0];
            let priority = (priority.0.into(), priority.1.into());
            by_name.entry(group).or_default().push(Version {
                name: version,
                resources: resources.to_vec(),
                remote: None,
                priority,
            });
        }
        for remote in self.remotes.iter().filter(|remote| is_wanted(&remote.link.group)) {
            let link = &remote.link;
            let priority = (link.spec["groupPriorityMinimum"].int(), link.spec["versionPriority"].int());
            let version = Version { name: &link.version, resources: Vec::new(), remote: Some(remote), priority };
            by_name.entry(&link.group).or_default().push(version);
        }
        let mut groups: Vec<Group> = by_name.into_iter().map(|(name, versions)| Group { name, versions }).collect();
        for group in &mut groups {
            group.versions.sort_by_cached_key(|version| (Reverse(version.priority.1), version_rank(version.name)));
        }
        groups.sort_by_cached_key(|group| Reverse(group.versions.iter().map(|version| version.priority.0).max()));
        groups
    }
}

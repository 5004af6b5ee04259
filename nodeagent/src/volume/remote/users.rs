//! Which pods use which remote volume, and which volumes the Node's status must list as in use. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::volume::record::{Format, Progress};

/// The uid of a pod, and the name of one of its volumes.
pub type UserKey = (String, String);

#[derive(Debug, Default)]
pub struct Users {
    users: BTreeMap<UserKey, User>,
    /// By unique name.
    by_volume: BTreeMap<String, BTreeSet<UserKey>>,
    /// Grows with each user of an attached volume.
    version: u64,
}

#[derive(Clone, Debug)]
pub struct User {
    pub unique_name: String,
    /// The version from which the user counts for `volumesInUse`.
    pub in_use_since: Option<u64>,
    pub progress: Progress,
    pub format: Format,
    /// Whether this process knows that the volume is set up. A restart of the machine undoes what the records say.
    pub is_ready: bool,
    /// Whether this process knows that the volume is staged, even if it could not be published yet.
    pub is_staged: bool,
    /// Whether an earlier process has set the volume up, and this one has not repeated the steps yet.
    pub is_inherited: bool,
    pub is_refreshing: bool,
    pub is_measuring: bool,
}

impl Users {
    pub fn add(&mut self, key: &UserKey, unique_name: &str) -> &mut User {
        if !self.users.contains_key(key) {
            self.by_volume.entry(unique_name.to_owned()).or_default().insert(key.clone());
        }
        self.users.entry(key.clone()).or_insert_with(|| User {
            unique_name: unique_name.to_owned(),
            in_use_since: None,
            progress: Progress::None,
            format: Format::CURRENT,
            is_ready: false,
            is_staged: false,
            is_inherited: false,
            is_refreshing: false,
            is_measuring: false,
        })
    }

    pub fn get(&mut self, key: &UserKey) -> Option<&mut User> {
        self.users.get_mut(key)
    }

    pub fn remove(&mut self, key: &UserKey) {
        let Some(user) = self.users.remove(key) else { return };
        let Some(keys) = self.by_volume.get_mut(&user.unique_name) else { return };
        keys.remove(key);
        if keys.is_empty() {
            self.by_volume.remove(&user.unique_name);
        }
    }

    pub fn of_pod(&self, uid: &str) -> Vec<UserKey> {
        let from_first = self.users.range((uid.to_owned(), String::new())..);
        from_first.take_while(|((owner, _), _)| owner == uid).map(|(key, _)| key.clone()).collect()
    }

    /// Returns the version that the Node's status must have reached before the user may stage the volume.
    pub fn mark_in_use(&mut self, key: &UserKey) -> u64 {
        self.version += 1;
        let version = self.version;
        self.get(key).map_or(version, |user| *user.in_use_since.get_or_insert(version))
    }

    /// The volumes in use, and the version of that list.
    pub fn in_use(&self) -> (BTreeSet<String>, u64) {
        let users = self.users.values().filter(|user| user.in_use_since.is_some());
        (users.map(|user| user.unique_name.clone()).collect(), self.version)
    }

    /// Whether another user of the same volume meets the condition.
    pub fn any_other(&self, key: &UserKey, condition: impl Fn(&User) -> bool) -> bool {
        let Some(own) = self.users.get(key) else { return false };
        let sharing = self.by_volume.get(&own.unique_name).into_iter().flatten();
        sharing.filter(|other| *other != key).filter_map(|other| self.users.get(other)).any(condition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_user_waits_for_a_list_that_was_made_after_it_came() {
        let [first, second] = ["first", "second"].map(|uid| (uid.to_owned(), "data".to_owned()));
        let mut users = Users::default();
        users.add(&first, "disk");
        let version = users.mark_in_use(&first);
        assert_eq!(users.in_use(), (["disk".to_owned()].into(), version));
        assert_eq!(users.mark_in_use(&first), version);
        users.remove(&first);
        let (being_written, its_version) = users.in_use();
        users.add(&second, "disk");
        assert!(being_written.is_empty() && users.mark_in_use(&second) > its_version);
        assert_eq!(users.of_pod("second"), [second]);
    }

    #[test]
    fn only_the_users_of_one_volume_see_each_other() {
        let [first, second, third] = ["first", "second", "third"].map(|uid| (uid.to_owned(), "data".to_owned()));
        let mut users = Users::default();
        users.add(&first, "disk");
        users.add(&second, "disk");
        users.add(&third, "other");
        // A known user keeps its volume.
        users.add(&second, "other");
        assert!(users.any_other(&first, |_| true) && !users.any_other(&third, |_| true));
        users.remove(&second);
        assert!(!users.any_other(&first, |_| true));
        users.remove(&first);
        users.remove(&third);
        assert!(users.by_volume.is_empty());
    }
}

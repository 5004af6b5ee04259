//! Which pods use which remote volume, and which volumes the Node's status must list as in use. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::volume::record::Progress;

/// The uid of a pod, and the name of one of its volumes.
pub type UserKey = (String, String);

#[derive(Debug, Default)]
pub struct Users {
    users: BTreeMap<UserKey, User>,
    /// Grows with each user of an attached volume.
    version: u64,
}

#[derive(Clone, Debug)]
pub struct User {
    pub unique_name: String,
    /// The version from which the user counts for `volumesInUse`.
    pub in_use_since: Option<u64>,
    pub progress: Progress,
    /// Whether this process knows that the volume is set up. A restart of the machine undoes what the records say.
    pub is_ready: bool,
    pub is_refreshing: bool,
    pub is_measuring: bool,
}

impl Users {
    pub fn add(&mut self, key: &UserKey, unique_name: &str) -> &mut User {
        self.users.entry(key.clone()).or_insert_with(|| User {
            unique_name: unique_name.to_owned(),
            in_use_since: None,
            progress: Progress::None,
            is_ready: false,
            is_refreshing: false,
            is_measuring: false,
        })
    }

    pub fn get(&mut self, key: &UserKey) -> Option<&mut User> {
        self.users.get_mut(key)
    }

    pub fn remove(&mut self, key: &UserKey) {
        self.users.remove(key);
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
        self.users.iter().any(|(other_key, other)| other_key != key && other.unique_name == own.unique_name && condition(other))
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
}

//! Checks that an event shows correctly whether its key was created or modified. For a new key, the create revision is the
//! event's revision. An existing key keeps its create revision. The version counts the puts since the creation.

use super::{
    history::Watcher,
    timeline::Timeline,
    violation::{Property, Violation},
};

pub fn check(watcher: &Watcher, timeline: &Timeline) -> Vec<Violation> {
    let mut violations = Vec::new();
    for event in watcher.sessions.iter().flat_map(|session| session.events()) {
        // An event of another kind never happened. The property `Reliable` reports that.
        let Some(happened) = timeline.find(event.revision(), &event.key).filter(|happened| happened.kind == event.kind) else {
            continue;
        };
        let expected = (happened.now.create_revision, happened.now.version);
        let got = (event.now.create_revision, event.now.version);
        if expected != got {
            let reason = format!(
                "expected {:?} as created at {} in version {}, got {} and {}",
                event.key, expected.0, expected.1, got.0, got.1
            );
            let watcher = watcher.name.clone();
            let revision = event.revision();
            violations.push(Violation { property: Property::CreateModify, watcher, revision, reason });
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use crate::watch::{
        Property,
        sample::{assert_broken, assert_kept, events},
    };

    #[test]
    fn creations_and_modifications_are_distinguished() {
        assert_kept(Property::CreateModify);
        let modified = "expected \"w/b\" as created at 3 in version 2";
        assert_broken(Property::CreateModify, "all", 4, modified, |watcher| events(watcher, 2)[0].now.create_revision = 4);
        assert_broken(Property::CreateModify, "all", 4, modified, |watcher| events(watcher, 2)[0].now.version = 1);
        let created = "expected \"w/b\" as created at 3 in version 1";
        assert_broken(Property::CreateModify, "all", 3, created, |watcher| events(watcher, 1)[0].now.create_revision = 2);
    }
}

//! What works with a release keeps working: scripts, and clusters that are upgraded.

mod interface;
mod long;

use std::{collections::BTreeSet, fs};

use trireme_tests::cluster::binary;

/// Defaults that the help states differently now.
const CHANGED_DEFAULTS: [&str; 2] = [
    // It also has the kubelet's thresholds for the disk of the images. See `docs/operations/upgrading.md`.
    "node --eviction-hard default ",
    // Still 3, except with `--runtime cri`, which has room for one.
    "up --nodes default ",
];

#[test]
fn all_that_a_release_offers_to_scripts_is_still_there() {
    let makefile = fs::read_to_string("../Makefile").unwrap();
    let today = interface::of(&binary(), &makefile);
    let released: BTreeSet<String> = include_str!("interface.txt").lines().map(str::to_owned).collect();
    assert!(released.len() > 500, "the list has {} lines", released.len());
    let lost: Vec<&String> =
        released.difference(&today).filter(|fact| !CHANGED_DEFAULTS.iter().any(|changed| fact.contains(changed))).collect();
    assert!(lost.is_empty(), "no longer there: {lost:#?}");
}

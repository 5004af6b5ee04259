//! The lists of fail points and planted bugs match the code.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use trireme_storage::{fail_point::FAIL_POINTS, planted_bug};

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// The names of the fail points in a source text.
fn fail_points(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.trim().strip_prefix("fail_point!(\"")?.strip_suffix("\");"))
}

/// The names of the planted bugs in a source text.
fn planted_bugs(text: &str) -> impl Iterator<Item = &str> {
    let code = text.lines().filter(|line| !line.trim().starts_with("//"));
    code.flat_map(|line| line.split("planted_bug!(\"").skip(1)).filter_map(|rest| rest.split('"').next())
}

#[test]
fn every_planted_bug_is_listed_and_every_listed_one_is_in_the_code() {
    let root = std::env::current_dir().unwrap().join("..");
    let mut files = Vec::new();
    for name in ["storage", "consensus", "api/etcd", "api/server", "trireme"] {
        sources(&root.join(name).join("src"), &mut files);
    }
    let texts: Vec<String> = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    let in_code: BTreeSet<&str> = texts.iter().flat_map(|text| planted_bugs(text)).collect();
    assert_eq!(in_code, planted_bug::NAMES.iter().copied().collect());
}

#[test]
fn every_fail_point_in_the_code_is_listed_and_every_listed_one_is_in_the_code() {
    let own = std::env::current_dir().unwrap();
    let mut files = Vec::new();
    sources(&own.join("src"), &mut files);
    sources(&own.join("../storage/src"), &mut files);
    assert!(files.len() > 50, "only {} files were read", files.len());
    let texts: Vec<String> = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    let in_code: BTreeSet<&str> = texts.iter().flat_map(|text| fail_points(text)).collect();
    let listed: BTreeSet<&str> = FAIL_POINTS.iter().map(|point| point.name).collect();
    assert_eq!(listed.len(), FAIL_POINTS.len(), "a name is listed twice");
    assert_eq!(in_code, listed);
}

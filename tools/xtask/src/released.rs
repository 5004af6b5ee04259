//! The binaries of the releases, which tests of upgrades start from.

use std::{fs, process::Command};

use anyhow::{Context, Result};

use crate::{process, workspace};

/// The version and the commit of each release, from the table at the top of the changelog.
fn releases(changelog: &str) -> Vec<(&str, &str)> {
    let mut releases = Vec::new();
    for line in changelog.lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        if let ["", version, _date, commit, ""] = cells[..]
            && let Some(commit) = commit.strip_prefix('`').and_then(|commit| commit.strip_suffix('`'))
        {
            releases.push((version, commit));
        }
    }
    releases
}

/// Builds each one from this clone's history into `released/VERSION/` of the cache, unless it is there. Its Makefile goes there
/// too.
///
/// # Errors
/// When the clone lacks a commit, or a build fails.
pub fn run() -> Result<()> {
    let released = workspace::cache()?.join("released");
    let target = released.join("target");
    let changelog = fs::read_to_string(workspace::root().join("CHANGELOG.md"))?;
    for (version, commit) in releases(&changelog) {
        workspace::install_once(&released.join(version), commit, |dir| {
            let source = dir.join("source");
            fs::create_dir_all(&source)?;
            let mut export = Command::new("bash");
            export.args(["-eo", "pipefail", "-c", r#"git archive "$0" | tar --extract --touch --directory "$1""#, commit]);
            process::run(export.arg(&source).current_dir(workspace::root())).context("this needs a clone with all history")?;
            let mut build = workspace::cargo();
            build.args(["build", "--locked", "--bin", "trireme"]).current_dir(&source).env("CARGO_TARGET_DIR", &target);
            // Without optimization, a build takes half as long.
            build.envs([("CARGO_PROFILE_DEV_OPT_LEVEL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "0"), ("CARGO_INCREMENTAL", "0")]);
            process::run(&mut build)?;
            fs::copy(target.join("debug/trireme"), dir.join("trireme"))?;
            fs::copy(source.join("Makefile"), dir.join("Makefile"))?;
            Ok(fs::remove_dir_all(source)?)
        })?;
    }
    if target.exists() {
        fs::remove_dir_all(&target).with_context(|| format!("cannot delete {}", target.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_changelog_has_a_section_for_each_version_and_each_release_has_stored_data() {
        let root = workspace::root();
        let changelog = fs::read_to_string(root.join("CHANGELOG.md")).unwrap();
        let releases = releases(&changelog);
        assert_eq!(releases.last(), Some(&("0.1.0", "0a5c4e4")));
        assert!(changelog.contains(concat!("\n## ", env!("CARGO_PKG_VERSION"), "\n")));
        for (version, _) in releases {
            assert!(changelog.contains(&format!("\n## {version}\n")), "{version}");
            assert!(root.join(format!("consensus/tests/released/{version}.tar.gz")).is_file(), "{version}");
        }
    }
}

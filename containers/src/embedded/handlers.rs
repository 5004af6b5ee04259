//! Finds the program for the handler of a RuntimeClass. It must have the command line of runc.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// These are found by their name. No other program of the machine is: a handler `reboot` must not run one.
const WELL_KNOWN: [&str; 3] = ["crun", "runc", "youki"];
/// Its pods get the built-in way if runc is not installed, as most manifests mean "the usual runtime" by it.
const USUAL: &str = "runc";
pub const PROGRAM_DIRS: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Each program or link in this directory is a handler.
fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join("handlers")
}

/// `None` for the built-in way.
///
/// # Errors
/// If the node has no such handler.
pub fn program(data_dir: &Path, handler: &str) -> Result<Option<PathBuf>, String> {
    if handler.is_empty() {
        return Ok(None);
    }
    let added = dir(data_dir).join(handler);
    let installed = PROGRAM_DIRS.split(':').filter(|_| WELL_KNOWN.contains(&handler)).map(|one| Path::new(one).join(handler));
    let found = std::iter::once(added.clone()).chain(installed).find(|path| !handler.contains('/') && path.is_file());
    if found.is_none() && handler != USUAL {
        return Err(format!("no runtime for {handler:?} is configured; link its binary to {}", added.display()));
    }
    Ok(found)
}

/// All handlers of the node. The default one has the empty name.
pub fn names(data_dir: &Path) -> Vec<String> {
    let added = fs::read_dir(dir(data_dir)).into_iter().flatten().flatten();
    let added = added.filter_map(|entry| entry.file_name().into_string().ok());
    let known = std::iter::once("").chain(WELL_KNOWN).map(str::to_owned);
    known.chain(added).filter(|name| program(data_dir, name).is_ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_runtimes_and_added_programs_are_handlers() {
        let data = tempfile::tempdir().unwrap();
        assert!(program(data.path(), "sh").unwrap_err().starts_with("no runtime for \"sh\" is configured"));
        assert!(program(data.path(), "/bin/sh").is_err());
        let added = data.path().join("handlers/own");
        fs::create_dir(added.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink("/bin/sh", &added).unwrap();
        assert_eq!(program(data.path(), "own"), Ok(Some(added)));
        assert!(["", "runc", "own"].iter().all(|name| names(data.path()).contains(&(*name).to_owned())));
    }
}

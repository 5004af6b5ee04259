//! Finds the program for the handler of a RuntimeClass. It must have the command line of runc.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// These are found by their name. No other program of the machine is: a handler `reboot` must not run one.
const WELL_KNOWN: [&str; 3] = ["crun", "runc", "youki"];
/// The shim itself starts the pods of this handler if runc is not installed, as most manifests mean "the usual runtime" by it.
const USUAL: &str = "runc";
pub const PROGRAM_DIRS: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("no runtime for {handler:?} is configured; link its binary to {}", .link.display())]
pub struct UnknownHandler {
    handler: String,
    link: PathBuf,
}

/// Each program or link in this directory is a handler.
fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join("handlers")
}

/// The program of a handler. `None` if the shim starts the containers itself.
///
/// # Errors
/// If the node has no such handler.
pub fn program(data_dir: &Path, handler: &str) -> Result<Option<PathBuf>, UnknownHandler> {
    if handler.is_empty() {
        return Ok(None);
    }
    let added = dir(data_dir).join(handler);
    let mut candidates = vec![added.clone()];
    if WELL_KNOWN.contains(&handler) {
        candidates.extend(PROGRAM_DIRS.split(':').map(|dir| Path::new(dir).join(handler)));
    }
    let found = if handler.contains('/') { None } else { candidates.into_iter().find(|path| path.is_file()) };
    if found.is_none() && handler != USUAL {
        return Err(UnknownHandler { handler: handler.to_owned(), link: added });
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
        assert!(program(data.path(), "sh").unwrap_err().to_string().starts_with("no runtime for \"sh\" is configured"));
        assert!(matches!(program(data.path(), "/bin/sh"), Err(UnknownHandler { .. })));
        let added = data.path().join("handlers/own");
        fs::create_dir(added.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink("/bin/sh", &added).unwrap();
        assert_eq!(program(data.path(), "own"), Ok(Some(added)));
        assert!(["", "runc", "own"].iter().all(|name| names(data.path()).contains(&(*name).to_owned())));
    }
}

//! Snapshot files on disk. A new file gets its name only when it is complete, and a file is read to its end before its content
//! counts.

use std::{
    fs::{self, File, OpenOptions},
    io::{BufReader, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use trireme_output::remark;
use trireme_storage::portable::{self, Description, PortableError};

const READ_BUFFER_BYTES: usize = 1 << 20;

/// What to do with a file that exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    Refuse,
    Replace,
}

/// A snapshot that is being written under a temporary name. Deleted on drop unless [`PartialFile::finish`] succeeds.
pub struct PartialFile {
    file: File,
    path: PathBuf,
    target: PathBuf,
    existing: Existing,
    is_finished: bool,
}

impl PartialFile {
    /// Creates the temporary file beside `target`. Only its owner can read it.
    pub fn create(target: &Path, existing: Existing) -> Result<Self> {
        check_free(target, existing)?;
        let name = target.file_name().with_context(|| format!("{} does not name a file", target.display()))?;
        let path = target.with_file_name(format!(".{}.{}.partial", name.to_string_lossy(), std::process::id()));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let file = file.with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { file, path, target: target.to_owned(), existing, is_finished: false })
    }

    pub fn write(&mut self, chunk: &[u8]) -> Result<()> {
        self.file.write_all(chunk).with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Syncs the file, checks that it is a whole snapshot, and moves it to the target.
    pub fn finish(mut self) -> Result<Description> {
        self.file.sync_all().with_context(|| format!("cannot write {}", self.path.display()))?;
        let description = verify(&self.path).context("the received file is not a complete snapshot")?;
        // Another command may have written the target in the meantime.
        check_free(&self.target, self.existing)?;
        fs::rename(&self.path, &self.target).with_context(|| format!("cannot write {}", self.target.display()))?;
        self.is_finished = true;
        let dir = self.target.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let synced = File::open(dir).and_then(|dir| dir.sync_all());
        synced.with_context(|| format!("cannot sync {}", dir.display()))?;
        Ok(description)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if !self.is_finished
            && let Err(error) = fs::remove_file(&self.path)
        {
            remark!("trireme: cannot remove {}: {error}", self.path.display());
        }
    }
}

fn check_free(target: &Path, existing: Existing) -> Result<()> {
    if target.is_dir() {
        bail!("{} is a directory; specify a file", target.display());
    }
    if existing == Existing::Refuse && target.symlink_metadata().is_ok() {
        bail!("{} exists; choose another name, or replace it with --force", target.display());
    }
    Ok(())
}

pub fn open(path: &Path) -> Result<BufReader<File>> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    if file.metadata().is_ok_and(|metadata| metadata.is_dir()) {
        bail!("{} is a directory; specify a snapshot file", path.display());
    }
    Ok(BufReader::with_capacity(READ_BUFFER_BYTES, file))
}

/// Reads a whole snapshot and checks it.
pub fn verify(path: &Path) -> Result<Description> {
    portable::verify(&mut open(path)?).map_err(|error| unusable(path, &error))
}

/// The error for a file that is not a usable snapshot.
pub fn unusable(path: &Path, error: &PortableError) -> anyhow::Error {
    anyhow::anyhow!("{}: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use trireme_storage::{
        command::Command,
        local::LocalStore,
        model::{Operation, Transaction},
        portable::PortableSnapshot,
    };

    use super::*;

    fn chunks() -> Vec<bytes::Bytes> {
        let store = LocalStore::in_memory().unwrap();
        let put = Operation::put("key", "value");
        store.apply(Command::Transact(Transaction { success: vec![put], ..Transaction::default() })).unwrap();
        let mut snapshot = PortableSnapshot::new(store.state_machine().begin_snapshot().unwrap()).unwrap();
        std::iter::from_fn(|| snapshot.read(100).unwrap()).collect()
    }

    #[test]
    fn a_saved_file_is_whole_and_private_and_replaces_another_only_with_force() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("snapshot");
        let write = |existing, chunks: &[bytes::Bytes]| {
            let mut partial = PartialFile::create(&target, existing)?;
            chunks.iter().try_for_each(|chunk| partial.write(chunk))?;
            partial.finish()
        };
        let chunks = chunks();
        let cut_off = write(Existing::Refuse, &chunks[..chunks.len() - 1]).unwrap_err();
        assert_eq!(cut_off.to_string(), "the received file is not a complete snapshot");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert_eq!(write(Existing::Refuse, &chunks).unwrap().keys, 1);
        assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(write(Existing::Refuse, &chunks).unwrap_err().to_string().contains("--force"));
        write(Existing::Replace, &chunks).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        assert_eq!(verify(&target).unwrap().keys, 1);
        fs::write(&target, "something else").unwrap();
        assert!(verify(&target).unwrap_err().to_string().contains("this is not a Trireme snapshot"));
    }
}

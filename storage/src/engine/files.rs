//! What the engines on disk share: durable changes of files and directories, and the file that names a directory's format.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use super::EngineError;

const FORMAT_FILE: &str = "FORMAT";
const FORMAT_PREFIX: &str = "trireme storage format ";

/// Converts I/O errors of an operation on `path`. `failure` is, for example, "cannot read".
pub(super) fn io_error<'a>(failure: &'a str, path: &'a Path) -> impl Fn(io::Error) -> EngineError + 'a {
    move |error| EngineError::io(format!("{failure} {}", path.display()), &error)
}

/// Makes the entries of a directory durable.
pub(super) fn sync_dir(path: &Path) -> Result<(), EngineError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(io_error("cannot sync", path))
}

/// Replaces a small file atomically. After an error, the old file is still there. The change is durable once `root` is synced.
pub(super) fn swap_file(root: &Path, name: &str, content: &[u8]) -> Result<(), EngineError> {
    let path = root.join(name);
    let temporary = root.join(format!("{name}.new"));
    write_and_rename(&temporary, &path, content).map_err(io_error("cannot write", &path))
}

/// Replaces a small file durably and atomically.
pub(super) fn replace_file(root: &Path, name: &str, content: &str) -> Result<(), EngineError> {
    swap_file(root, name, content.as_bytes())?;
    sync_dir(root)
}

/// `None` if the file does not exist.
pub(super) fn read_file(path: &Path) -> Result<Option<Vec<u8>>, EngineError> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("cannot read", path)(error)),
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_file(path: &Path) -> Result<(), EngineError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("cannot remove", path)(error)),
        _ => Ok(()),
    }
}

/// Creates a directory and its missing parents, durably.
pub(super) fn create_dir(path: &Path) -> Result<(), EngineError> {
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists()).collect();
    fs::create_dir_all(path).map_err(io_error("cannot create", path))?;
    for dir in missing {
        let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_dir(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// The format of an engine's directory, or `None` if it names none yet. Refuses one that is newer than `supported`.
pub(super) fn read_format(root: &Path, supported: u32) -> Result<Option<u32>, EngineError> {
    let path = root.join(FORMAT_FILE);
    let Some(content) = read_file(&path)? else { return Ok(None) };
    let content = String::from_utf8_lossy(&content);
    let number = content.strip_prefix(FORMAT_PREFIX).and_then(|number| number.trim_end().parse::<u32>().ok());
    match number {
        Some(found) if found > supported => Err(EngineError::NewerFormat { found, supported }),
        Some(found) => Ok(Some(found)),
        None => Err(EngineError::Corruption(format!("{} names no format", path.display()))),
    }
}

pub(super) fn write_format(root: &Path, format: u32) -> Result<(), EngineError> {
    replace_file(root, FORMAT_FILE, &format!("{FORMAT_PREFIX}{format}\n"))
}

/// The total size of some of the files in a directory.
pub(super) fn size_of_files(dir: &Path, is_included: impl Fn(&Path) -> bool) -> u64 {
    // The engine may create and delete files at the same time, so errors are ignored.
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let files = entries.flatten().filter(|entry| is_included(&entry.path()));
    files.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

fn write_and_rename(temporary: &Path, path: &Path, content: &[u8]) -> std::io::Result<()> {
    let mut file = File::create(temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(temporary, path)
}

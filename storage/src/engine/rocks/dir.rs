//! The files in an engine's directory, and the atomic switch from one data directory to another.
//!
//! ```text
//! FORMAT        the number of the format; written first, and checked before anything is changed
//! reserve       the disk reserve; see `reserve`
//! DATA          the name of the current data directory; if it does not exist, data-1
//! data-N/       RocksDB's files
//! checkpoint-N/ snapshots that are being read; removed when the engine is opened
//! stage-N/      snapshots that are being received; removed when the engine is opened
//! ```

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use crate::{
    engine::{
        EngineError,
        files::{self, io_error, size_of_files},
    },
    format_number::FORMAT,
};

const DATA_FILE: &str = "DATA";
const DATA_PREFIX: &str = "data-";
const TEMPORARY_PREFIXES: [&str; 3] = [DATA_PREFIX, "checkpoint-", "stage-"];

/// Checks the directory's format, or creates the directory.
pub(super) fn prepare(root: &Path) -> Result<(), EngineError> {
    if is_initialized(root)? {
        return Ok(());
    }
    files::create_dir(root)?;
    files::write_format(root, FORMAT)
}

/// Whether the directory belongs to an engine. Checks its format and changes nothing.
pub(super) fn is_initialized(root: &Path) -> Result<bool, EngineError> {
    Ok(files::read_format(root, FORMAT)?.is_some())
}

/// The number of the current data directory.
pub fn current_data(root: &Path) -> Result<u64, EngineError> {
    let path = root.join(DATA_FILE);
    let Some(content) = files::read_file(&path)? else {
        return Ok(1);
    };
    let content = String::from_utf8_lossy(&content);
    let number = content.trim_end().strip_prefix(DATA_PREFIX).and_then(|number| number.parse().ok());
    number.ok_or_else(|| EngineError::Corruption(format!("{} names no data directory", path.display())))
}

/// Switches to another data directory.
pub(super) fn set_current_data(root: &Path, number: u64) -> Result<(), EngineError> {
    files::replace_file(root, DATA_FILE, &format!("{DATA_PREFIX}{number}\n"))
}

pub fn data_path(root: &Path, number: u64) -> PathBuf {
    root.join(format!("{DATA_PREFIX}{number}"))
}

/// Whether the current data directory exists.
pub fn has_data(root: &Path) -> Result<bool, EngineError> {
    let path = data_path(root, current_data(root)?);
    path.try_exists().map_err(io_error("cannot read", &path))
}

/// A temporary directory, for a database that is converted from another format.
pub fn conversion_path(root: &Path) -> PathBuf {
    root.join("stage-conversion")
}

/// Removes the temporary directories of an earlier process. The caller must hold the lock of the current data directory.
pub(super) fn remove_leftovers(root: &Path, current: u64) -> Result<(), EngineError> {
    remove_dirs(root, Some(&data_path(root, current)))
}

/// Removes every database from a directory whose data have another format.
pub fn remove_all_data(root: &Path) -> Result<(), EngineError> {
    remove_dirs(root, None)?;
    files::remove_file(&root.join(DATA_FILE))
}

fn remove_dirs(root: &Path, keep: Option<&Path>) -> Result<(), EngineError> {
    for entry in fs::read_dir(root).map_err(io_error("cannot list", root))? {
        let path = entry.map_err(io_error("cannot list", root))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if Some(path.as_path()) != keep && TEMPORARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            fs::remove_dir_all(&path).map_err(io_error("cannot remove", &path))?;
        }
    }
    Ok(())
}

/// The total size of the files in a data directory.
pub(super) fn size_bytes(data: &Path) -> u64 {
    size_of_files(data, |_| true)
}

/// The total size of RocksDB's own log, which RocksDB may write again as tables when it opens.
pub(super) fn log_bytes(data: &Path) -> u64 {
    size_of_files(data, |file| file.extension().is_some_and(|extension| extension == "log"))
}

/// Checks whether there is space for a file of this size, by writing one.
pub(super) fn has_space(root: &Path, size_bytes: u64) -> bool {
    write_probe(root, size_bytes).is_ok()
}

/// Whether a file of this size is refused for lack of space, and not because the disk fails.
pub(super) fn is_full(root: &Path, size_bytes: u64) -> bool {
    write_probe(root, size_bytes).is_err_and(is_about_space)
}

fn write_probe(root: &Path, size_bytes: u64) -> io::Result<()> {
    let path = root.join("probe.new");
    let written = write_zeros(&path, size_bytes);
    let removed = fs::remove_file(&path);
    written.and(removed)
}

fn is_about_space(error: io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn write_zeros(path: &Path, size_bytes: u64) -> io::Result<()> {
    let mut file = File::create(path)?;
    io::copy(&mut io::repeat(0).take(size_bytes), &mut file)?;
    file.sync_all()
}

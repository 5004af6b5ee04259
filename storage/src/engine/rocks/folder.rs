//! The files in an engine's folder, and the atomic switch from one data folder to another.
//!
//! ```text
//! FORMAT        the number of the format; written first, and checked before anything is changed
//! reserve       the disk reserve; see `reserve`
//! DATA          the name of the current data folder; if it does not exist, data-1
//! data-N/       RocksDB's files
//! checkpoint-N/ snapshots that are being read; removed when the engine is opened
//! stage-N/      snapshots that are being received; removed when the engine is opened
//! ```

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use crate::{engine::EngineError, format_number::FORMAT};

const FORMAT_FILE: &str = "FORMAT";
const FORMAT_PREFIX: &str = "trireme storage format ";
const DATA_FILE: &str = "DATA";
const DATA_PREFIX: &str = "data-";
const TEMPORARY_PREFIXES: [&str; 3] = [DATA_PREFIX, "checkpoint-", "stage-"];

/// Converts I/O errors of an operation on `path`. `failure` is, for example, "cannot read".
pub(super) fn io_error(failure: &str, path: &Path) -> impl Fn(io::Error) -> EngineError {
    let context = format!("{failure} {}", path.display());
    move |error| EngineError::io(context.clone(), &error)
}

/// Makes the entries of a folder durable.
pub(super) fn sync_folder(path: &Path) -> Result<(), EngineError> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(io_error("cannot sync", path))
}

/// Replaces a small file durably and atomically.
fn replace_file(root: &Path, name: &str, content: &str) -> Result<(), EngineError> {
    let path = root.join(name);
    let temporary = root.join(format!("{name}.new"));
    let write = || {
        let mut file = File::create(&temporary)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    write().map_err(io_error("cannot write", &path))?;
    sync_folder(root)
}

fn read_file(path: &Path) -> Result<Option<String>, EngineError> {
    match fs::read_to_string(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("cannot read", path)(error)),
    }
}

/// Creates a folder and its missing parents, durably.
fn create(path: &Path) -> Result<(), EngineError> {
    let missing: Vec<&Path> = path.ancestors().take_while(|folder| !folder.as_os_str().is_empty() && !folder.exists()).collect();
    fs::create_dir_all(path).map_err(io_error("cannot create", path))?;
    for folder in missing {
        let parent = folder.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_folder(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Checks the folder's format, or creates the folder.
pub(super) fn prepare(root: &Path) -> Result<(), EngineError> {
    if is_initialized(root)? {
        return Ok(());
    }
    create(root)?;
    replace_file(root, FORMAT_FILE, &format!("{FORMAT_PREFIX}{FORMAT}\n"))
}

/// Whether the folder belongs to an engine. Checks its format and changes nothing.
pub(super) fn is_initialized(root: &Path) -> Result<bool, EngineError> {
    let path = root.join(FORMAT_FILE);
    let Some(content) = read_file(&path)? else { return Ok(false) };
    let number = content.strip_prefix(FORMAT_PREFIX).and_then(|number| number.trim_end().parse::<u32>().ok());
    match number {
        Some(found) if found > FORMAT => Err(EngineError::NewerFormat { found, supported: FORMAT }),
        Some(_) => Ok(true),
        None => Err(EngineError::Corruption(format!("{} names no format", path.display()))),
    }
}

/// The number of the current data folder.
pub(super) fn current_data(root: &Path) -> Result<u64, EngineError> {
    let path = root.join(DATA_FILE);
    let Some(content) = read_file(&path)? else {
        return Ok(1);
    };
    let number = content.trim_end().strip_prefix(DATA_PREFIX).and_then(|number| number.parse().ok());
    number.ok_or_else(|| EngineError::Corruption(format!("{} names no data folder", path.display())))
}

/// Switches to another data folder.
pub(super) fn set_current_data(root: &Path, number: u64) -> Result<(), EngineError> {
    replace_file(root, DATA_FILE, &format!("{DATA_PREFIX}{number}\n"))
}

pub(super) fn data_path(root: &Path, number: u64) -> PathBuf {
    root.join(format!("{DATA_PREFIX}{number}"))
}

/// Removes the temporary folders of an earlier process. The caller must hold the lock of the current data folder.
pub(super) fn remove_leftovers(root: &Path, current: u64) -> Result<(), EngineError> {
    let keep = data_path(root, current);
    for entry in fs::read_dir(root).map_err(io_error("cannot list", root))? {
        let path = entry.map_err(io_error("cannot list", root))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path != keep && TEMPORARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
            fs::remove_dir_all(&path).map_err(io_error("cannot remove", &path))?;
        }
    }
    Ok(())
}

/// The total size of the files in a data folder.
pub(super) fn size_bytes(data: &Path) -> u64 {
    size_of_files(data, |_| true)
}

/// The total size of RocksDB's own log, which RocksDB may write again as tables when it opens.
pub(super) fn log_bytes(data: &Path) -> u64 {
    size_of_files(data, |file| file.extension().is_some_and(|extension| extension == "log"))
}

fn size_of_files(data: &Path, is_included: impl Fn(&Path) -> bool) -> u64 {
    // RocksDB may create and delete files at the same time, so errors are ignored.
    let Ok(entries) = fs::read_dir(data) else { return 0 };
    let files = entries.flatten().filter(|entry| is_included(&entry.path()));
    files.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

/// Checks whether there is space for a file of this size, by writing one.
pub(super) fn has_space(root: &Path, size_bytes: u64) -> bool {
    write_probe(root, size_bytes).is_ok()
}

/// Whether a file of this size is refused for lack of space, and not because the disk fails.
pub(super) fn is_full(root: &Path, size_bytes: u64) -> bool {
    let is_about_space = |error: io::Error| matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    write_probe(root, size_bytes).is_err_and(is_about_space)
}

fn write_probe(root: &Path, size_bytes: u64) -> io::Result<()> {
    let path = root.join("probe.new");
    let write = || {
        let mut file = File::create(&path)?;
        io::copy(&mut io::repeat(0).take(size_bytes), &mut file)?;
        file.sync_all()
    };
    let written: io::Result<()> = write();
    let removed = fs::remove_file(&path);
    written.and(removed)
}

//! Files with policies and keys, which can change while the server runs. After a change with an error, the old content stays in
//! force.

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, RwLock};
use prometheus_client::{
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};
use trireme_text::yaml;

use crate::limits::work_pool::run_blocking;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
#[error("{}: {problem}", path.display())]
pub struct FileError {
    pub(crate) path: PathBuf,
    pub(crate) problem: FileProblem,
}

#[derive(Debug, thiserror::Error)]
pub enum FileProblem {
    #[error("cannot read the file: {0}; check its path and permissions")]
    Unreadable(io::Error),
    /// The operating system has reported no error, but the file is not acceptable as text.
    #[error("{0}")]
    NotText(io::Error),
    /// The message of the file's parser, with the line of the mistake if that is known.
    #[error("{0}")]
    Invalid(String),
}

/// The last valid content of a file. Clones share it.
#[derive(Default)]
pub struct WatchedFile<T>(Arc<RwLock<Arc<T>>>);

impl<T> Clone for WatchedFile<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> WatchedFile<T> {
    /// Content that comes from no file, and never changes.
    pub fn fixed(content: T) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(content))))
    }

    pub fn get(&self) -> Arc<T> {
        self.0.read().clone()
    }
}

type Replace = Box<dyn FnMut(&str) -> Result<(), FileProblem> + Send>;

/// What the last attempt to read a file has found. A file is parsed and logged again only when this changes.
#[derive(PartialEq)]
enum LastRead {
    Text(String),
    Failure(String),
}

struct FileEntry {
    path: PathBuf,
    last_read: LastRead,
    replace: Replace,
    is_invalid: bool,
    /// Shared by the entries of one file.
    gauge: Gauge,
}

/// All watched files of a server. Clones share them.
#[derive(Clone, Default)]
pub struct WatchedFiles {
    entries: Arc<Mutex<Vec<FileEntry>>>,
    invalid: Family<[(&'static str, String); 1], Gauge>,
}

impl WatchedFiles {
    /// Reads a file now, and again after each change. The errors of `parse` are logged, so they must not contain secrets.
    ///
    /// # Errors
    /// When the file cannot be read or parsed.
    pub fn load<T: Send + Sync + 'static, E: Display>(
        &self,
        path: &Path,
        mut parse: impl FnMut(&str) -> Result<T, E> + Send + 'static,
    ) -> Result<WatchedFile<T>, FileError> {
        let mut parse =
            move |text: &str| parse(text).map_err(|error| FileProblem::Invalid(yaml::with_line(text, error.to_string())));
        let failed = |problem| FileError { path: path.to_owned(), problem };
        let text = read(path).map_err(failed)?;
        let file = WatchedFile::fixed(parse(&text).map_err(failed)?);
        let shared = file.0.clone();
        self.entries.lock().push(FileEntry {
            path: path.to_owned(),
            last_read: LastRead::Text(text),
            replace: Box::new(move |text| parse(text).map(|content| *shared.write() = Arc::new(content))),
            is_invalid: false,
            gauge: self.invalid.get_or_create(&[("file", path.display().to_string())]).clone(),
        });
        Ok(file)
    }

    /// Puts the files that have changed into force. This blocks.
    pub fn reload(&self) {
        let mut entries = self.entries.lock();
        for entry in entries.iter_mut() {
            let text = read(&entry.path);
            let this_read = match &text {
                Ok(text) => LastRead::Text(text.clone()),
                Err(problem) => LastRead::Failure(problem.to_string()),
            };
            if this_read == entry.last_read {
                continue;
            }
            let replaced = text.and_then(|text| (entry.replace)(&text));
            entry.last_read = this_read;
            entry.is_invalid = replaced.is_err();
            let file = entry.path.display();
            match replaced {
                Ok(()) => tracing::info!(%file, "reloaded a file"),
                Err(problem) => {
                    let error = problem.to_string();
                    tracing::error!(%file, error, "failed to reload a file; its previous content stays in effect");
                }
            }
        }
        for entry in entries.iter() {
            entry.gauge.set(entries.iter().any(|other| other.path == entry.path && other.is_invalid).into());
        }
    }

    pub(crate) async fn reload_periodically(self) {
        while !self.entries.lock().is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let files = self.clone();
            run_blocking(move || files.reload()).await;
        }
    }

    pub(crate) fn register_metrics(&self, registry: &mut Registry) {
        let help = "1 while a policy or key file has an error, and its previous content is in effect";
        registry.register("apiserver_config_file_invalid", help, self.invalid.clone());
    }
}

pub fn read(path: &Path) -> Result<String, FileProblem> {
    trireme_text::read_file(path).map_err(|error| match error.raw_os_error() {
        Some(_) => FileProblem::Unreadable(error),
        None => FileProblem::NotText(error),
    })
}

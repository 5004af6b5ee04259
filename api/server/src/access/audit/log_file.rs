//! The log backend: one event to a line, in a file that is rotated. It runs on a thread of its own.

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    os::{
        fd::AsFd,
        unix::fs::{MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jiff::{SignedDuration, Timestamp, civil::DateTime, tz::Offset};
use prometheus_client::metrics::counter::Counter;
use trireme_primitives::clock::Clock;

use super::queue::Events;

const STANDARD_OUTPUT: &str = "-";
/// As kube-apiserver names them: `audit-2026-01-31T08-00-00.000.log`.
const BACKUP_TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";
const BATCH_EVENTS: usize = 256;
/// Events gather for this long, so that a busy server does not wake the thread for each one.
const BATCH_PAUSE: Duration = Duration::from_millis(2);

/// `--audit-log-*`. A limit of zero is no limit.
#[derive(Clone, Debug, Default)]
pub struct AuditLogSettings {
    /// `-` is the standard output.
    pub path: PathBuf,
    pub size_limit_bytes: u64,
    pub backups_limit: usize,
    pub age_limit_days: u32,
}

pub struct LogFile {
    settings: AuditLogSettings,
    clock: Arc<dyn Clock>,
    file: File,
    /// `None` for the standard output, a pipe or a device, which are not rotated.
    size_bytes: Option<u64>,
}

impl LogFile {
    pub fn open(settings: AuditLogSettings, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let (file, size_bytes) = open(&settings.path)?;
        let log = Self { settings, clock, file, size_bytes };
        log.remove_old_backups();
        Ok(log)
    }

    /// Writes events until their queue is dropped. This blocks.
    pub fn run(mut self, mut events: Events, lost: &Counter) {
        let mut batch = Vec::new();
        let mut is_failing = false;
        while events.blocking_recv_many(&mut batch, BATCH_EVENTS) > 0 {
            let mut failure = self.follow_path().err();
            for event in batch.drain(..) {
                if let Err(error) = self.append(&event.line) {
                    lost.inc();
                    failure = Some(error);
                }
            }
            match &failure {
                Some(error) if !is_failing => tracing::error!(%error, "failed to write the audit log; dropping events"),
                None if is_failing => tracing::info!(lost_events = lost.get(), "writing the audit log again"),
                _ => {}
            }
            is_failing = failure.is_some();
            if events.is_empty() {
                std::thread::sleep(BATCH_PAUSE);
            }
        }
    }

    /// Another program may have moved, removed or emptied the file.
    fn follow_path(&mut self) -> io::Result<()> {
        if self.size_bytes.is_some() {
            match fs::metadata(&self.settings.path) {
                Ok(found) if found.ino() == self.file.metadata()?.ino() => self.size_bytes = Some(found.len()),
                _ => (self.file, self.size_bytes) = open(&self.settings.path)?,
            }
        }
        Ok(())
    }

    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let limit = self.settings.size_limit_bytes;
        let length = line.len() as u64;
        if limit > 0 && self.size_bytes.is_some_and(|size| size > 0 && size + length > limit) {
            self.rotate()?;
        }
        let written = self.file.write_all(line);
        match (&written, &mut self.size_bytes) {
            (Ok(()), Some(size)) => *size += length,
            // Half a line would also spoil the next event.
            (Err(_), Some(size)) => self.file.set_len(*size)?,
            (_, None) => {}
        }
        written
    }

    fn rotate(&mut self) -> io::Result<()> {
        let (before, after) = self.backup_name_parts();
        let path = &self.settings.path;
        let backup = |time: Timestamp| path.with_file_name(format!("{before}{}{after}", time.strftime(BACKUP_TIME_FORMAT)));
        let mut time = self.clock.now();
        while backup(time).exists() {
            time += SignedDuration::from_millis(1);
        }
        fs::rename(path, backup(time))?;
        self.remove_old_backups();
        self.follow_path()
    }

    /// What comes before and after the time in the name of a backup.
    fn backup_name_parts(&self) -> (String, String) {
        let path = &self.settings.path;
        let extension = path.extension().map(|extension| format!(".{}", extension.display()));
        (format!("{}-", path.file_stem().unwrap_or_default().display()), extension.unwrap_or_default())
    }

    fn remove_old_backups(&self) {
        let AuditLogSettings { ref path, backups_limit, age_limit_days, .. } = self.settings;
        let (before, after) = self.backup_name_parts();
        let as_backup = |entry: fs::DirEntry| {
            let name = entry.file_name();
            let time =
                DateTime::strptime(BACKUP_TIME_FORMAT, name.to_str()?.strip_prefix(&before)?.strip_suffix(&after)?).ok()?;
            Some((self.clock.now().duration_since(Offset::UTC.to_timestamp(time).ok()?), entry.path()))
        };
        let entries = path.parent().and_then(|dir| fs::read_dir(dir).ok());
        let mut backups: Vec<_> = entries.into_iter().flatten().flatten().filter_map(as_backup).collect();
        backups.sort();
        for (position, (age, backup)) in backups.iter().enumerate() {
            let is_too_old = age_limit_days > 0 && age.as_hours() / 24 >= age_limit_days.into();
            if (is_too_old || backups_limit > 0 && position >= backups_limit)
                && let Err(error) = fs::remove_file(backup)
            {
                tracing::warn!(%error, file = %backup.display(), "failed to remove an old audit log");
            }
        }
    }
}

fn open(path: &Path) -> io::Result<(File, Option<u64>)> {
    if path == Path::new(STANDARD_OUTPUT) {
        return Ok((io::stdout().as_fd().try_clone_to_owned()?.into(), None));
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    let size_bytes = Some(file.metadata()?).filter(fs::Metadata::is_file).map(|metadata| metadata.len());
    if size_bytes.is_some() && matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
        return Err(io::Error::other("another master writes this file; put {name} into the path"));
    }
    Ok((file, size_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Noon;

    impl Clock for Noon {
        fn now(&self) -> Timestamp {
            "2026-03-10T12:00:00Z".parse().expect("a time")
        }
    }

    fn contents(dir: &Path) -> Vec<String> {
        let describe =
            |file: fs::DirEntry| format!("{} {}", file.file_name().display(), fs::read_to_string(file.path()).unwrap());
        let mut files: Vec<_> = fs::read_dir(dir).expect("a directory").flatten().map(describe).collect();
        files.sort();
        files
    }

    #[test]
    fn backups_are_limited_by_age_and_number() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["a-2026-03-01T00-00-00.000.log", "a-2026-03-09T00-00-00.000.log", "a-m2-2020-01-01T00-00-00.000.log"] {
            fs::write(dir.path().join(name), "old").expect("a file");
        }
        let settings =
            AuditLogSettings { path: dir.path().join("a.log"), size_limit_bytes: 4, backups_limit: 2, age_limit_days: 7 };
        let mut log = LogFile::open(settings, Arc::new(Noon)).expect("a log");
        let foreign = "a-m2-2020-01-01T00-00-00.000.log old";
        assert_eq!(contents(dir.path()), ["a-2026-03-09T00-00-00.000.log old", foreign, "a.log "]);
        for line in ["11", "22", "333333", "4"] {
            log.append(line.as_bytes()).expect("it is written");
        }
        let expected = ["a-2026-03-10T12-00-00.000.log 1122", "a-2026-03-10T12-00-00.001.log 333333", foreign, "a.log 4"];
        assert_eq!(contents(dir.path()), expected);
    }

    #[test]
    fn a_file_is_private_has_one_writer_and_can_be_moved_away() {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = AuditLogSettings { path: dir.path().join("a"), ..AuditLogSettings::default() };
        let mut log = LogFile::open(settings.clone(), Arc::new(Noon)).expect("a log");
        assert_eq!(fs::metadata(&settings.path).expect("a file").mode() & 0o777, 0o600);
        assert!(open(&settings.path).is_err_and(|error| error.to_string().contains("another master")));
        fs::rename(&settings.path, dir.path().join("b")).expect("it is moved");
        log.follow_path().and_then(|()| log.append(b"new")).expect("it is written");
        assert_eq!(contents(dir.path()), ["a new", "b "]);
    }
}

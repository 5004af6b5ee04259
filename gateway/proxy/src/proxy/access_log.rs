//! One line of JSON for each request and each connection that is passed on. Only a thread of its own waits for the disk.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use serde::Serialize;
use trireme_output::log_queue::{LogQueue, LogQueueConfig, count_lines};
use trireme_primitives::clock::Clock;

use crate::routes::Metrics;

const QUEUE: LogQueueConfig =
    LogQueueConfig { thread_name: "access-log", limit_bytes: 4 * 1024 * 1024, batch_interval: Duration::from_millis(100) };
/// How long a proxy that ends waits for the disk.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// A full file becomes `access.log.1`, and replaces the one before.
const FILE_LIMIT_BYTES: u64 = 50 * 1024 * 1024;

#[derive(Default, Serialize)]
pub struct Line<'a> {
    pub client: &'a str,
    pub protocol: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub method: &'a str,
    pub host: &'a str,
    /// Without the query, which often has secrets.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<u16>,
    pub bytes: u64,
    pub microseconds: u64,
    pub kind: &'a str,
    pub namespace: &'a str,
    pub name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<&'a str>,
}

pub struct AccessLog {
    queue: LogQueue,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    is_enabled: AtomicBool,
    buffer: Mutex<Buffer>,
}

#[derive(Default)]
struct Buffer {
    line: Vec<u8>,
    /// The end of a line in this millisecond.
    ending: (i64, String),
}

pub fn path_in(dir: &Path) -> PathBuf {
    dir.join("access.log")
}

impl AccessLog {
    pub fn start(dir: &Path, clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> io::Result<AccessLog> {
        let path = path_in(dir);
        let dropped_lines = metrics.dropped_log_lines.clone();
        let queue = LogQueue::start(QUEUE, move |lines| {
            if append(&path, lines).is_err() {
                dropped_lines.inc_by(count_lines(lines));
            }
        })?;
        Ok(AccessLog { queue, clock, metrics, is_enabled: AtomicBool::new(false), buffer: Mutex::default() })
    }

    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    pub fn add(&self, fields: &Line<'_>) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }
        let now = self.clock.now();
        let Buffer { line, ending } = &mut *self.buffer.lock();
        line.clear();
        if serde_json::to_writer(&mut *line, fields).is_err() {
            self.metrics.dropped_log_lines.inc();
            return;
        }
        if ending.0 != now.as_millisecond() {
            *ending = (now.as_millisecond(), format!(",\"time\":\"{now:.3}\"}}\n"));
        }
        line.pop();
        line.extend_from_slice(ending.1.as_bytes());
        self.metrics.dropped_log_lines.inc_by(self.queue.push(line));
    }

    /// Blocks, for a limited time.
    pub fn flush(&self) {
        self.queue.flush(FLUSH_TIMEOUT);
    }
}

fn open_for_append(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// The file is opened each time, as an older proxy may write and rotate it too. If that one runs as root, it creates files that
/// this one can only rotate away.
fn append(path: &Path, lines: &[u8]) -> io::Result<()> {
    match open_for_append(path) {
        Ok(mut file) if file.metadata()?.len() < FILE_LIMIT_BYTES => file.write_all(lines),
        Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
        _ => {
            fs::rename(path, path.with_extension("log.1"))?;
            open_for_append(path)?.write_all(lines)
        }
    }
}

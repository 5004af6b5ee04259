//! One line of JSON for each request and each connection that is passed on. No request waits for the disk.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    net::SocketAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use serde::Serialize;
use trireme_primitives::clock::Clock;

use crate::routes::Metrics;

/// Lines that come while this much waits for the disk are dropped.
const BUFFER_LIMIT_BYTES: usize = 4 * 1024 * 1024;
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
    path: PathBuf,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    is_enabled: AtomicBool,
    buffer: Mutex<Buffer>,
}

#[derive(Default)]
struct Buffer {
    lines: Vec<u8>,
    /// The end of a line in this millisecond.
    ending: (i64, String),
}

impl AccessLog {
    pub fn new(folder: &Path, clock: Arc<dyn Clock>, metrics: Arc<Metrics>) -> AccessLog {
        AccessLog {
            path: folder.join("access.log"),
            clock,
            metrics,
            is_enabled: AtomicBool::new(false),
            buffer: Mutex::default(),
        }
    }

    pub fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
    }

    pub fn add(&self, line: &Line<'_>) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }
        let now = self.clock.now();
        let Buffer { lines, ending } = &mut *self.buffer.lock();
        if lines.len() >= BUFFER_LIMIT_BYTES || serde_json::to_writer(&mut *lines, line).is_err() {
            self.metrics.dropped_log_lines.inc();
            return;
        }
        if ending.0 != now.as_millisecond() {
            *ending = (now.as_millisecond(), format!(",\"time\":\"{now:.3}\"}}\n"));
        }
        lines.pop();
        lines.extend_from_slice(ending.1.as_bytes());
    }

    /// Blocks. The file is opened each time, as an older proxy may write and rotate it too.
    pub fn flush(&self) {
        let lines = std::mem::take(&mut self.buffer.lock().lines);
        if !lines.is_empty() && self.append(&lines).is_err() {
            self.metrics.dropped_log_lines.inc_by(lines.iter().filter(|byte| **byte == b'\n').count() as u64);
        }
    }

    fn append(&self, lines: &[u8]) -> io::Result<()> {
        if fs::metadata(&self.path).is_ok_and(|file| file.len() >= FILE_LIMIT_BYTES) {
            fs::rename(&self.path, self.path.with_extension("log.1"))?;
        }
        OpenOptions::new().create(true).append(true).mode(0o600).open(&self.path)?.write_all(lines)
    }
}

//! A queue between the threads that log and a destination that may hang, such as a full pipe or a dead disk.

use std::{io, sync::Arc, thread, time::Duration};

use parking_lot::{Condvar, Mutex};

#[derive(Clone, Copy, Debug)]
pub struct LogQueueConfig {
    pub thread_name: &'static str,
    /// For the lines that wait. As many again may be on their way to the destination.
    pub limit_bytes: usize,
    /// After each write, lines are collected for this long.
    pub batch_interval: Duration,
}

/// Adding a line never waits for the destination: one thread of the queue writes. If the queue is full, its older half is dropped, so
/// that the last lines before an exit are kept. The thread writes the rest and ends when the queue is dropped.
pub struct LogQueue {
    shared: Arc<Shared>,
    limit_bytes: usize,
}

#[derive(Default)]
struct Shared {
    backlog: Mutex<Backlog>,
    has_work: Condvar,
    has_written: Condvar,
}

#[derive(Default)]
struct Backlog {
    lines: Vec<u8>,
    /// How many batches the thread has taken, and how many of them it has finished.
    taken: u64,
    written: u64,
    is_closed: bool,
}

impl LogQueue {
    /// `write` gets whole lines, and may block.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(config: LogQueueConfig, mut write: impl FnMut(&[u8]) + Send + 'static) -> io::Result<LogQueue> {
        let shared = Arc::new(Shared::default());
        let for_thread = shared.clone();
        thread::Builder::new().name(config.thread_name.to_owned()).spawn(move || {
            while let Some(lines) = for_thread.take() {
                write(&lines);
                for_thread.backlog.lock().written += 1;
                for_thread.has_written.notify_all();
                thread::sleep(config.batch_interval);
            }
        })?;
        Ok(LogQueue { shared, limit_bytes: config.limit_bytes })
    }

    /// `line` ends with a line break. Returns how many lines were dropped.
    #[must_use]
    pub fn push(&self, line: &[u8]) -> u64 {
        if line.len() > self.limit_bytes / 2 {
            return count_lines(line);
        }
        let mut dropped = 0;
        let lines = &mut self.shared.backlog.lock().lines;
        if lines.len() + line.len() > self.limit_bytes {
            let middle = lines.len() / 2;
            let end = lines[middle..].iter().position(|byte| *byte == b'\n').map_or(lines.len(), |offset| middle + offset + 1);
            dropped = count_lines(&lines[..end]);
            lines.drain(..end);
        }
        lines.extend_from_slice(line);
        self.shared.has_work.notify_one();
        dropped
    }

    /// Waits until the lines that are queued now have been written. Returns false if that takes longer than `timeout`.
    pub fn flush(&self, timeout: Duration) -> bool {
        let mut backlog = self.shared.backlog.lock();
        let last_batch = backlog.taken + u64::from(!backlog.lines.is_empty());
        self.shared.has_written.wait_while_for(&mut backlog, |backlog| backlog.written < last_batch, timeout);
        backlog.written >= last_batch
    }
}

impl Drop for LogQueue {
    fn drop(&mut self) {
        self.shared.backlog.lock().is_closed = true;
        self.shared.has_work.notify_one();
    }
}

impl Shared {
    /// Waits for lines. `None` when no more will come.
    fn take(&self) -> Option<Vec<u8>> {
        let mut backlog = self.backlog.lock();
        self.has_work.wait_while(&mut backlog, |backlog| backlog.lines.is_empty() && !backlog.is_closed);
        if backlog.lines.is_empty() {
            return None;
        }
        backlog.taken += 1;
        Some(std::mem::take(&mut backlog.lines))
    }
}

pub fn count_lines(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const CONFIG: LogQueueConfig = LogQueueConfig { thread_name: "test", limit_bytes: 100, batch_interval: Duration::ZERO };

    #[test]
    fn a_destination_that_hangs_costs_only_the_oldest_lines() {
        // Each write hangs until the test receives it.
        let (destination, batches) = mpsc::sync_channel(0);
        let queue = LogQueue::start(CONFIG, move |lines| destination.send(lines.to_vec()).unwrap()).unwrap();
        let dropped: u64 = (0..1000).map(|number| queue.push(format!("line {number:03}\n").as_bytes())).sum();
        assert!(!queue.flush(Duration::ZERO));
        drop(queue);

        let written = String::from_utf8(batches.iter().flatten().collect()).unwrap();
        assert!(written.ends_with("line 998\nline 999\n") && written.len() <= 2 * CONFIG.limit_bytes, "{written}");
        assert!(written.lines().is_sorted() && written.lines().all(|line| line.len() == 8), "{written}");
        assert_eq!(dropped + count_lines(written.as_bytes()), 1000);
    }

    #[test]
    fn a_flush_returns_when_all_lines_are_written() {
        let (destination, batches) = mpsc::channel();
        let queue = LogQueue::start(CONFIG, move |lines| destination.send(lines.to_vec()).unwrap()).unwrap();
        let too_long = "x".repeat(CONFIG.limit_bytes) + "\n";
        assert_eq!(["one\n", too_long.as_str(), "two\n"].map(|line| queue.push(line.as_bytes())), [0, 1, 0]);
        assert!(queue.flush(Duration::from_secs(60)));
        assert_eq!(batches.try_iter().flatten().collect::<Vec<u8>>(), b"one\ntwo\n");
    }
}

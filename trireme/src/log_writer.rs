//! Writes the log on a thread of its own, so that a reader that hangs, such as journald, stops nothing else.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    fs::File,
    io::{self, Write},
    panic::PanicHookInfo,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use trireme_output::{
    log_queue::{LogQueue, LogQueueConfig, count_lines},
    remark,
};

/// About 20,000 lines.
const QUEUE: LogQueueConfig = LogQueueConfig { thread_name: "log", limit_bytes: 4 * 1024 * 1024, batch_interval: Duration::ZERO };
/// How long a process that ends, and a thread that panics, wait for the reader of the log.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const PANIC_TIMEOUT: Duration = Duration::from_millis(500);

pub const DROPPED_LINES_METRIC: &str = "trireme_dropped_log_lines";
pub const DROPPED_LINES_HELP: &str = "Lines of this process's log that could not be written, or not in time.";

static QUEUES: OnceLock<Queues> = OnceLock::new();
static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

struct Queues {
    /// Gets panics and the error that ends the process, and the log unless that has a file.
    stderr: LogQueue,
    file: Option<LogQueue>,
}

/// The destination of tracing's formatter, which writes each line at once.
pub struct LogWriter(&'static LogQueue);

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        push(self.0, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the threads, and sends the messages of panics through them too.
pub fn start(file: Option<File>) -> io::Result<impl Fn() -> LogWriter> {
    let queues = Queues { stderr: queue_for(io::stderr())?, file: file.map(queue_for).transpose()? };
    let queues = QUEUES.get_or_init(|| queues);
    std::panic::set_hook(Box::new(move |panic| {
        push(&queues.stderr, describe(panic).as_bytes());
        // An abort may follow.
        queues.flush(PANIC_TIMEOUT);
    }));
    Ok(move || LogWriter(queues.file.as_ref().unwrap_or(&queues.stderr)))
}

/// Prints the last words of the process, if it has any, behind the queued lines. Call it before the process ends.
pub fn finish(last_words: Option<&str>) {
    match (QUEUES.get(), last_words) {
        (Some(queues), Some(text)) => push(&queues.stderr, format!("{text}\n").as_bytes()),
        (None, Some(text)) => remark!("{text}"),
        (_, None) => {}
    }
    if let Some(queues) = QUEUES.get() {
        queues.flush(EXIT_TIMEOUT);
    }
}

pub fn dropped_lines() -> u64 {
    DROPPED_LINES.load(Ordering::Relaxed)
}

impl Queues {
    fn flush(&self, timeout: Duration) {
        for queue in self.file.iter().chain([&self.stderr]) {
            queue.flush(timeout);
        }
    }
}

fn push(queue: &LogQueue, line: &[u8]) {
    DROPPED_LINES.fetch_add(queue.push(line), Ordering::Relaxed);
}

fn queue_for(mut destination: impl Write + Send + 'static) -> io::Result<LogQueue> {
    let mut reported = 0;
    LogQueue::start(QUEUE, move |lines| {
        let mut is_working = true;
        // One write for each line, so that the lines of several processes on one pipe do not mix.
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            is_working = destination.write_all(line).is_ok();
            if !is_working {
                DROPPED_LINES.fetch_add(count_lines(line), Ordering::Relaxed);
            }
        }
        let dropped = dropped_lines();
        if is_working && dropped > reported {
            tracing::warn!(lines = dropped - reported, "dropped log lines that could not be written in time");
            reported = dropped;
        }
    })
}

/// In the form of Rust's own message.
fn describe(panic: &PanicHookInfo<'_>) -> String {
    let mut text = format!("thread '{}' {panic}\n", std::thread::current().name().unwrap_or("<unnamed>"));
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        text += &format!("stack backtrace:\n{backtrace}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        process::{Command, Stdio},
    };

    use super::*;

    const IS_CHILD: &str = "TRIREME_TEST_LOG_WRITER";
    const NAME: &str = "log_writer::tests::a_log_that_nobody_reads_stops_nothing_and_keeps_its_last_lines";

    /// Logs far more than a pipe and the queue hold, and says on the standard output when it has come through.
    fn flood_and_panic() {
        let writer = start(None).unwrap();
        let line = "x".repeat(999) + "\n";
        for _ in 0..10_000 {
            writer().write_all(line.as_bytes()).unwrap();
        }
        assert!(dropped_lines() > 0);
        std::thread::spawn(|| panic!("the last panic")).join().unwrap_err();
        io::stdout().write_all(b"#\n").unwrap();
        finish(Some("the last words"));
    }

    /// The queues and the hook are for a whole process, so the test runs itself as a child.
    #[test]
    fn a_log_that_nobody_reads_stops_nothing_and_keeps_its_last_lines() {
        if std::env::var_os(IS_CHILD).is_some() {
            return flood_and_panic();
        }
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", NAME]).env(IS_CHILD, "1").stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = io::BufReader::new(child.stdout.take().unwrap()).bytes();
        assert!(output.any(|byte| byte.unwrap() == b'#'), "the child has failed");
        let ended = child.wait_with_output().unwrap();
        let log = String::from_utf8(ended.stderr).unwrap();
        assert!(log.contains("panicked at") && log.contains("the last panic\n") && log.ends_with("the last words\n"));
    }
}

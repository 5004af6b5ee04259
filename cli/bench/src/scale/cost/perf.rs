//! Counts what the kernel does for some processes, with `perf stat`.

use std::{
    io::{Read, Write},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};
use nix::unistd::Pid;

use crate::measure::report::{Figure, Figures};

/// `sock:sock_send_length` counts every write to a socket, whichever system call makes it.
const EVENTS: [(&str, Figure); 3] = [
    ("raw_syscalls:sys_enter", Figure::SystemCalls),
    ("context-switches", Figure::ContextSwitches),
    ("sock:sock_send_length", Figure::Messages),
];

/// A running `perf stat`. It counts for as long as its command runs. That command is `cat`, which ends when its input is closed.
pub struct PerfStat(Child);

impl PerfStat {
    /// Returns when counting has begun.
    pub fn start(pids: &[Pid]) -> Result<Self> {
        let pids: Vec<String> = pids.iter().map(Pid::to_string).collect();
        let mut command = Command::new("perf");
        command.args(["stat", "--field-separator=,", "--pid", &pids.join(",")]);
        command.args(EVENTS.map(|(event, _)| format!("--event={event}"))).args(["--", "cat"]);
        command.env("LC_ALL", "C").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut perf = Self(command.spawn().context("cannot run perf; install it with the package linux-perf")?);
        if perf.echo().is_err() {
            let output = perf.0.wait_with_output()?;
            let errors = String::from_utf8_lossy(&output.stderr);
            let cause: Vec<&str> = errors.lines().map(str::trim).filter(|line| !line.is_empty()).take(3).collect();
            bail!("perf cannot count kernel events, which needs root and Linux 6.3 or later: {}", cause.join(" "));
        }
        Ok(perf)
    }

    fn echo(&mut self) -> Result<()> {
        self.0.stdin.as_mut().context("perf has no input")?.write_all(b"\n")?;
        Ok(self.0.stdout.as_mut().context("perf has no output")?.read_exact(&mut [0])?)
    }

    pub fn finish(self) -> Result<Figures> {
        let output = self.0.wait_with_output()?;
        let text = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "perf failed: {}", text.trim());
        parse(&text)
    }
}

/// The fields of a line begin with the count, its unit and the event (perf-stat(1), "CSV format").
fn parse(text: &str) -> Result<Figures> {
    let mut figures = Figures::new();
    for (event, figure) in EVENTS {
        let line = text.lines().find(|line| line.split(',').nth(2) == Some(event));
        let count = line.and_then(|line| line.split(',').next()?.parse().ok());
        figures.insert(figure, count.with_context(|| format!("perf did not count {event}: {}", line.unwrap_or(text).trim()))?);
    }
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_was_not_counted_is_an_error_and_not_zero() {
        let text = "9399,,raw_syscalls:sys_enter,149804308,100.00,,\n187,,context-switches,149804308,100.00,,\n\
            100,,sock:sock_send_length,149804308,100.00,,\n";
        assert_eq!(parse(text).unwrap().into_values().collect::<Vec<_>>(), [9399.0, 187.0, 100.0]);
        let error = parse(&text.replace("187", "<not supported>")).unwrap_err().to_string();
        assert!(error.starts_with("perf did not count context-switches: <not supported>"), "{error}");
    }
}

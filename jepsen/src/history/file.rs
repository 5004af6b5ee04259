//! Writes and reads the file of a history.

use std::{
    fs::File,
    io::{BufRead, BufReader, BufWriter, Write},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::record::{Record, Run};

/// A history that is being written. Clones share one file.
#[derive(Clone)]
pub struct HistoryWriter {
    inner: Arc<Inner>,
}

struct Inner {
    /// Time zero of the run.
    origin: Instant,
    state: Mutex<OpenHistory>,
}

struct OpenHistory {
    file: BufWriter<File>,
    /// The first write error. The records after it may be missing in the file.
    failure: Option<std::io::Error>,
    /// The records since the start of the round.
    round: Vec<Record>,
}

impl HistoryWriter {
    /// Creates the file and writes the first record.
    ///
    /// # Errors
    /// When the file cannot be created.
    pub fn create(path: &Path, run: Run) -> Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
        let state = OpenHistory { file: BufWriter::new(file), failure: None, round: Vec::new() };
        let history = Self { inner: Arc::new(Inner { origin: Instant::now(), state: Mutex::new(state) }) };
        history.write(Record::Run(run));
        Ok(history)
    }

    /// Microseconds since the start of the run.
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.inner.origin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    pub fn origin(&self) -> Instant {
        self.inner.origin
    }

    pub fn write(&self, record: Record) {
        let mut state = self.inner.state.lock();
        let line = serde_json::to_string(&record).map_err(std::io::Error::from);
        let written = line.and_then(|line| writeln!(state.file, "{line}"));
        if let Err(error) = written {
            state.failure.get_or_insert(error);
        }
        state.round.push(record);
    }

    /// Ends a round: flushes the file, and returns the records of the round.
    ///
    /// # Errors
    /// When the file could not be written.
    pub fn end_round(&self) -> Result<Vec<Record>> {
        let mut state = self.inner.state.lock();
        let flushed = state.file.flush();
        let failure = state.failure.take().map_or(flushed, Err);
        failure.context("failed to write the history")?;
        Ok(std::mem::take(&mut state.round))
    }
}

/// Reads a history round by round. The first item contains the records before the first round.
///
/// # Errors
/// When the file cannot be read, or is not a history.
pub fn read(path: &Path) -> Result<impl Iterator<Item = Result<Vec<Record>>>> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut lines = BufReader::new(file).lines().enumerate();
    let path = path.to_owned();
    let mut next: Option<Record> = None;
    let mut is_over = false;
    let round = move || -> Result<Option<Vec<Record>>> {
        if is_over {
            return Ok(None);
        }
        let mut round: Vec<Record> = next.take().into_iter().collect();
        for (number, line) in lines.by_ref() {
            let location = || format!("{}, line {}", path.display(), number + 1);
            let record: Record = serde_json::from_str(&line.with_context(location)?).with_context(location)?;
            if matches!(record, Record::Round { .. }) {
                next = Some(record);
                return Ok(Some(round));
            }
            round.push(record);
        }
        is_over = true;
        Ok(Some(round))
    };
    let mut round = round;
    Ok(std::iter::from_fn(move || round().transpose()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::FORMAT;

    fn run() -> Run {
        Run { format: FORMAT, seed: 7, command: "trireme-jepsen run --seed 7".into(), software: "trireme 0.1".into() }
    }

    fn round(number: u64) -> Record {
        Record::Round { number, began_us: number, prefix: format!("{number}/") }
    }

    #[test]
    fn a_history_is_read_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let history = HistoryWriter::create(&path, run()).unwrap();
        let state = Record::State { member: "master-1".into(), revision: 5, hash: 6 };
        assert_eq!(history.end_round().unwrap(), [Record::Run(run())]);
        for number in [1, 2] {
            history.write(round(number));
            history.write(state.clone());
            assert_eq!(history.end_round().unwrap(), [round(number), state.clone()]);
        }
        let rounds: Vec<Vec<Record>> = read(&path).unwrap().collect::<Result<_>>().unwrap();
        assert_eq!(rounds, [vec![Record::Run(run())], vec![round(1), state.clone()], vec![round(2), state]]);
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        std::fs::write(&path, format!("{}\nhello\n", serde_json::to_string(&round(1)).unwrap())).unwrap();
        let rounds: Vec<Result<Vec<Record>>> = read(&path).unwrap().take(2).collect();
        let error = format!("{:#}", rounds[1].as_ref().unwrap_err());
        assert!(error.contains("history.jsonl, line 2"), "{error}");
    }
}

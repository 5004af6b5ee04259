//! Checks the data of a stopped member: every checksum, every row, and that values, history, versions and leases match. Changes
//! nothing.

use std::{collections::BTreeSet, fmt, ops::ControlFlow, path::Path};

use bytes::Bytes;

use crate::{
    codec, content,
    content::Content,
    engine::{
        EngineError, Keyspace, Span, View,
        rocks::{RocksOptions, reader, reader::RocksReader},
        segments::{self, SegmentReader},
    },
    format,
    format_number::Purpose,
    layout,
    layout::{Head, UndoRow},
    lease::Leases,
    model::{EventKind, KeyValue, LeaseId, Revision},
};

/// More findings than this are only counted.
const MAX_DESCRIBED_FINDINGS: usize = 50;

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Descriptions of the first problems.
    pub findings: Vec<String>,
    /// The number of problems.
    pub wrong: u64,
    /// Problems that the member repairs when it starts.
    pub remarks: Vec<String>,
    pub size_bytes: u64,
    pub contents: Contents,
}

/// A summary of the data that could be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Contents {
    #[default]
    Nothing,
    State(StateContents),
    Log(LogContents),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateContents {
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    pub hash: u64,
    pub keys: u64,
    /// The number of changes of keys in the history.
    pub changes: u64,
    pub leases: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogContents {
    pub records: u64,
    pub first: Option<u64>,
    pub last: Option<u64>,
}

impl Report {
    /// True if the check found no problems.
    pub fn is_sound(&self) -> bool {
        self.wrong == 0
    }

    fn add_finding(&mut self, finding: impl fmt::Display) {
        self.wrong += 1;
        if self.findings.len() < MAX_DESCRIBED_FINDINGS {
            self.findings.push(finding.to_string());
        }
    }
}

/// Checks the state in the directory of an engine.
///
/// # Errors
/// If there is no engine, or if its database cannot be opened.
pub fn state(dir: &Path) -> Result<Report, EngineError> {
    check(dir, RocksOptions::for_state(), Purpose::State, |view, report| check_state(view, report).map(Contents::State))
}

/// Checks the Raft log in the directory of an engine.
///
/// # Errors
/// As [`state`].
pub fn log(dir: &Path) -> Result<Report, EngineError> {
    if segments::is_in_segments(dir)? {
        return check_segments(dir);
    }
    check(dir, RocksOptions::for_log(), Purpose::Log, |view, report| check_log(view, report).map(Contents::Log))
}

fn check_segments(dir: &Path) -> Result<Report, EngineError> {
    let mut report = Report { size_bytes: SegmentReader::size_bytes(dir), ..Report::default() };
    let checked = SegmentReader::open(dir).and_then(|reader| {
        if reader.has_torn_write() {
            report.remarks.push("the last write to the Raft log was interrupted; the master will discard it".into());
        }
        if format::check(reader.view(), Purpose::Log)? {
            report.contents = Contents::Log(check_log(reader.view(), &mut report)?);
        }
        Ok(())
    });
    match checked {
        Err(error @ EngineError::Corruption(_)) => report.add_finding(error),
        other => other?,
    }
    Ok(report)
}

fn check(
    dir: &Path,
    options: RocksOptions,
    purpose: Purpose,
    check_rows: impl FnOnce(&dyn View, &mut Report) -> Result<Contents, EngineError>,
) -> Result<Report, EngineError> {
    let reader = RocksReader::open(dir, options)?;
    let mut report = Report { size_bytes: reader::size_bytes(dir)?, ..Report::default() };
    if let Some(damage) = reader.damaged_log() {
        match purpose {
            Purpose::State => {
                report.remarks.push(format!("the newest writes are damaged; the Raft log will restore them: {damage}"))
            }
            Purpose::Log => report.add_finding(format!("the newest records are damaged: {damage}")),
        }
    }
    let damaged = reader.damaged_files()?;
    for damage in &damaged {
        report.add_finding(format!("{}: {}", damage.file, damage.error));
    }
    let view = reader.view();
    let checked = format::check(&view, purpose).and_then(|is_initialized| match is_initialized {
        true => check_rows(&view, &mut report),
        false => Ok(Contents::Nothing),
    });
    match checked {
        Ok(contents) => report.contents = contents,
        // The rows in damaged blocks cannot be read. The report contains these blocks already.
        Err(_) if !damaged.is_empty() => {}
        Err(error @ (EngineError::NewerFormat { .. } | EngineError::Foreign { .. })) => return Err(error),
        Err(error) => report.add_finding(error),
    }
    Ok(report)
}

/// Checks that the records of a log have no gaps, and the checksum of each record.
fn check_log(view: &dyn View, report: &mut Report) -> Result<LogContents, EngineError> {
    let mut contents = LogContents::default();
    view.scan(Keyspace::Log, Span::ALL, &mut |key, row| {
        let Ok(index) = <[u8; 8]>::try_from(key).map(u64::from_be_bytes) else {
            report.add_finding("the key of a log record cannot be read");
            return ControlFlow::Continue(());
        };
        if let Some(last) = contents.last.filter(|last| last + 1 != index) {
            report.add_finding(format!("log records {} to {} are missing", last + 1, index - 1));
        }
        if let Err(error) = codec::check(row) {
            report.add_finding(format!("log record {index}: {error}"));
        }
        contents.first.get_or_insert(index);
        contents.last = Some(index);
        contents.records += 1;
        ControlFlow::Continue(())
    })?;
    Ok(contents)
}

/// Checks the rows of a state, and that they match each other.
fn check_state(view: &dyn View, report: &mut Report) -> Result<StateContents, EngineError> {
    let head = Head::load(view)?;
    let leases = Leases::load(view).inspect_err(|error| report.add_finding(error)).unwrap_or_default();
    let mut check = StateCheck { view, head, leases, report, first: head.compacted.max(Revision(1)) };
    let keys = check.current_values()?;
    let changes = check.history()?;
    check.versions(changes)?;
    let leases = check.leases()?;
    Ok(StateContents { revision: head.revision, compacted: head.compacted, hash: head.hash, keys, changes, leases })
}

struct StateCheck<'a> {
    view: &'a dyn View,
    head: Head,
    leases: Leases,
    report: &'a mut Report,
    /// The oldest revision in the history.
    first: Revision,
}

/// The metadata of a key after a change. The key's next change must have replaced the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyMetadata {
    create_revision: Revision,
    mod_revision: Revision,
    version: u64,
    lease: LeaseId,
}

impl KeyMetadata {
    fn of(key_value: &KeyValue) -> Self {
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *key_value;
        Self { create_revision, mod_revision, version, lease }
    }
}

/// The escaped key, the key, and its metadata after the last checked change.
type CheckedKey = (Vec<u8>, Bytes, Option<KeyMetadata>);

fn quoted(key: &[u8]) -> String {
    format!("key \"{}\"", key.escape_ascii())
}

impl StateCheck<'_> {
    /// Checks each current value, and the checksum of all of them. Returns the number of values.
    fn current_values(&mut self) -> Result<u64, EngineError> {
        let mut found = Content::default();
        let Self { view, head, leases, report, first } = self;
        let mut failure = None;
        view.scan(Keyspace::Current, Span::ALL, &mut |key, row| {
            let key_value = match layout::decode_current(Bytes::copy_from_slice(key), Bytes::copy_from_slice(row)) {
                Ok(key_value) => key_value,
                Err(error) => {
                    report.add_finding(format!("{}: {error}", quoted(key)));
                    return ControlFlow::Continue(());
                }
            };
            found.add(content::hash_of(&key_value));
            let KeyValue { create_revision, mod_revision, version, lease, .. } = key_value;
            if create_revision > mod_revision || mod_revision > head.revision || version == 0 || create_revision == Revision(0) {
                report.add_finding(format!("{}: its revisions or its version are impossible", quoted(key)));
            }
            if lease != LeaseId(0) && !leases.has_key(lease, &key_value.key) {
                report.add_finding(format!("{}: its lease {:x} does not contain it", quoted(key), lease.0));
            }
            if mod_revision >= *first && mod_revision <= head.revision {
                match view.get(Keyspace::Versions, &layout::version_key(key, mod_revision)) {
                    Ok(Some(_)) => {}
                    Ok(None) => {
                        report.add_finding(format!("{}: its last change, at revision {mod_revision}, is missing", quoted(key)))
                    }
                    Err(error) => {
                        failure = Some(error);
                        return ControlFlow::Break(());
                    }
                }
            }
            ControlFlow::Continue(())
        })?;
        if let Some(error) = failure {
            return Err(error);
        }
        if found != head.content {
            let expected = head.content.keys;
            report.add_finding(format!(
                "something other than the log changed the values: found {} keys ({:016x}), expected {expected} ({:016x})",
                found.keys, found.sum, head.content.sum
            ));
        }
        Ok(found.keys)
    }

    /// Checks each row of the history, and that no revision is missing. Returns the number of rows.
    fn history(&mut self) -> Result<u64, EngineError> {
        let mut rows = 0;
        let mut expected = (self.first, 0);
        let start = layout::history_key(self.first, 0);
        let Self { view, head, report, .. } = self;
        view.scan(Keyspace::History, Span { start: &start, end: &[] }, &mut |key, row| {
            rows += 1;
            let parsed = layout::decode_history_key(key).and_then(|at| Ok((at, UndoRow::decode(Bytes::copy_from_slice(row))?)));
            match parsed {
                Err(error) => report.add_finding(format!("a row of the history: {error}")),
                Ok(((revision, number), _)) => {
                    let follows = (revision, number) == expected || (revision, number) == (Revision(expected.0.0 + 1), 0);
                    let begins = rows == 1 && (revision, number) == expected;
                    if !(begins || rows > 1 && follows) {
                        report.add_finding(format!("the history has a gap at revision {} (change {})", expected.0, expected.1));
                    }
                    expected = (revision, number + 1);
                }
            }
            ControlFlow::Continue(())
        })?;
        let last = if rows == 0 { self.first.0 - 1 } else { expected.0.0 };
        if last != head.revision.0 && head.revision > Revision(0) {
            report.add_finding(format!("the history ends at revision {last}, but the state is at revision {}", head.revision));
        }
        Ok(rows)
    }

    /// Checks that each change of a key replaced the result of the change before, and that the last change resulted in the
    /// current value.
    fn versions(&mut self, changes: u64) -> Result<(), EngineError> {
        let mut found: u64 = 0;
        let mut failure = None;
        // The key whose changes are being checked.
        let mut current: Option<CheckedKey> = None;
        let view = self.view;
        let first = self.first;
        let head = self.head;
        let report = &mut *self.report;
        let check_current_value = |checked: Option<CheckedKey>, report: &mut Report| -> Result<(), EngineError> {
            let Some((_, key, last)) = checked else { return Ok(()) };
            let stored = view.get(Keyspace::Current, &key)?.map(|row| layout::decode_current(key.clone(), row)).transpose();
            match stored {
                Ok(stored) if stored.as_ref().map(KeyMetadata::of) == last => {}
                Ok(_) => report.add_finding(format!("{}: its current value does not match its last change", quoted(&key))),
                Err(_) => {}
            }
            Ok(())
        };
        view.scan(Keyspace::Versions, Span::ALL, &mut |row, number| {
            let parsed = layout::split_version_key(row).and_then(|(key, at)| Ok((key, at, layout::decode_number(number)?)));
            let (escaped, at, number) = match parsed {
                Ok(parsed) => parsed,
                Err(error) => {
                    report.add_finding(error);
                    return ControlFlow::Continue(());
                }
            };
            // The engine deletes older rows later.
            if at < first {
                return ControlFlow::Continue(());
            }
            found += 1;
            if at > head.revision {
                report.add_finding(format!("a change has revision {at}, but the state is at revision {}", head.revision));
                return ControlFlow::Continue(());
            }
            let undo = match view.get(Keyspace::History, &layout::history_key(at, number)) {
                Ok(undo) => undo.map(UndoRow::decode),
                Err(error) => {
                    failure = Some(error);
                    return ControlFlow::Break(());
                }
            };
            let Some(Ok(undo)) = undo else {
                report.add_finding(format!("change {number} of revision {at} is missing in the history"));
                return ControlFlow::Continue(());
            };
            if layout::version_key(&undo.key, at) != row {
                report.add_finding(format!("change {number} of revision {at} belongs to another key in the history"));
                return ControlFlow::Continue(());
            }
            if current.as_ref().is_none_or(|(key, ..)| key != escaped) {
                if let Err(error) = check_current_value(current.take(), report) {
                    failure = Some(error);
                    return ControlFlow::Break(());
                }
                if undo.previous.as_ref().is_some_and(|previous| previous.mod_revision >= first) {
                    report.add_finding(format!("{}: a change before revision {at} is missing", quoted(&undo.key)));
                }
            } else if let Some((.., last)) = &current
                && undo.previous.as_ref().map(KeyMetadata::of) != *last
            {
                report.add_finding(format!("{}: the change at revision {at} does not match the one before", quoted(&undo.key)));
            }
            let last = (undo.kind == EventKind::Put).then_some(KeyMetadata {
                create_revision: undo.create_revision,
                mod_revision: at,
                version: undo.version,
                lease: undo.lease,
            });
            current = Some((escaped.to_vec(), undo.key, last));
            ControlFlow::Continue(())
        })?;
        if let Some(error) = failure {
            return Err(error);
        }
        check_current_value(current.take(), report)?;
        if found != changes {
            report.add_finding(format!("the history has {changes} changes, but the keys have {found}"));
        }
        Ok(())
    }

    /// Checks that the keys of each lease exist and belong to it. Returns the number of leases.
    fn leases(&mut self) -> Result<u64, EngineError> {
        let all = self.leases.all();
        for lease in &all {
            let keys: BTreeSet<Bytes> = self.leases.keys(lease.id).unwrap_or_default().into_iter().collect();
            for key in keys {
                let row = self.view.get(Keyspace::Current, &key)?;
                let held = row.map(|row| layout::decode_current(key.clone(), row)).transpose().ok().flatten();
                if held.is_none_or(|held| held.lease != lease.id) {
                    self.report.add_finding(format!(
                        "{}: lease {:x} contains it, but its value has another lease",
                        quoted(&key),
                        lease.id.0
                    ));
                }
            }
        }
        Ok(all.len() as u64)
    }
}

//! A reader that moves between masters, whose logs are published, compacted and refilled at different moments.

use std::collections::BTreeMap;

use futures::FutureExt;
use proptest::prelude::*;
use trireme_transport::node_feed::Frame;

use super::*;

const TINY: LogLimits = LogLimits { batch_bytes: 4, small_bytes: 200, deletions: 1 };

#[derive(Clone, Debug)]
enum Operation {
    /// One transaction: for each object its new projection, or its deletion.
    Write(BTreeMap<u8, Option<u8>>),
    Publish(usize),
    Refill(usize),
    Connect(usize),
    Read,
}

fn step() -> impl Strategy<Value = Operation> {
    prop_oneof![
        6 => prop::collection::btree_map(0..6u8, prop::option::weighted(0.6, 0..3u8), 1..3).prop_map(Operation::Write),
        5 => (0..2usize).prop_map(Operation::Publish),
        1 => (0..2usize).prop_map(Operation::Refill),
        1 => (0..2usize).prop_map(Operation::Connect),
        8 => Just(Operation::Read),
    ]
}

/// Projections by path.
type Projections = BTreeMap<String, String>;

fn row(revision: usize, path: u8, projection: Option<u8>) -> Row {
    let projection = projection.map(|projection| projection.to_string());
    Row { revision: revision as u64, resource: "nodes".into(), path: path.to_string(), projection }
}

#[derive(Default)]
struct Master {
    rows: Rows,
    log: Log,
}

impl Master {
    fn publish(&mut self) -> usize {
        let missing = self.log.missing(&mut self.rows, TINY);
        self.log.add(&missing, missing.encode(TINY))
    }
}

#[derive(Default)]
struct Reader {
    objects: Projections,
    incomplete: Option<Projections>,
    revision: u64,
    /// The last revision of a complete state.
    known_up_to: u64,
}

impl Reader {
    fn on_frame(&mut self, frame: &[u8], history: &[Projections]) {
        match Frame::read(&mut &*frame).now_or_never().unwrap().unwrap() {
            Frame::Restart => (self.revision, self.incomplete) = (0, Some(Projections::new())),
            Frame::Batch(batch) => {
                assert!(batch.revision > self.revision);
                let objects = self.incomplete.as_mut().unwrap_or(&mut self.objects);
                for row in batch.rows().unwrap().into_iter().filter(|row| row.revision > self.revision) {
                    let projection = row.projection;
                    assert_eq!(projection.as_ref(), history[row.revision as usize].get(&row.path));
                    match projection {
                        Some(projection) => objects.insert(row.path, projection),
                        None => objects.remove(&row.path),
                    };
                }
                self.revision = batch.revision;
            }
            Frame::Complete(revision) => {
                (self.revision, self.objects) = (revision, self.incomplete.take().unwrap());
                assert_eq!(self.objects, history[revision as usize]);
                let is_same = || self.objects == history[self.known_up_to as usize];
                assert!(revision >= self.known_up_to || is_same(), "the reader went back in time");
            }
        }
        if self.incomplete.is_none() {
            self.known_up_to = self.revision;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]
    #[test]
    fn a_reader_never_goes_back_and_ends_with_the_current_objects(steps in prop::collection::vec(step(), 0..120)) {
        let mut history = vec![Projections::new()];
        let mut stored = BTreeMap::new();
        let mut masters = [Master::default(), Master::default()];
        let (mut reader, mut master, mut position) = (Reader::default(), 0, Position::new(0, 0));
        for step in steps {
            match step {
                Operation::Write(changes) => {
                    let revision = history.len();
                    for (path, projection) in changes {
                        stored.insert(path, (revision, projection));
                        masters.iter_mut().for_each(|master| master.rows.set(row(revision, path, projection)));
                    }
                    let existing = stored.iter().filter_map(|(path, (_, projection))| Some((path.to_string(), projection.as_ref()?.to_string())));
                    history.push(existing.collect());
                }
                Operation::Publish(master) => _ = masters[master].publish(),
                Operation::Refill(master) => {
                    let rows = stored.iter().map(|(path, (revision, projection))| row(*revision, *path, *projection)).collect();
                    masters[master].rows = Rows::filled(rows, history.len() as u64 - 1);
                }
                Operation::Connect(other) => {
                    let after = if reader.incomplete.is_none() { reader.revision } else { 0 };
                    (master, position) = (other, Position::new(after, masters[other].rows.head));
                }
                Operation::Read => position.advance(&masters[master].log).into_iter().for_each(|frame| reader.on_frame(&frame, &history)),
            }
        }
        masters[master].publish();
        while let Some(frame) = position.advance(&masters[master].log) {
            reader.on_frame(&frame, &history);
        }
        prop_assert!(reader.incomplete.is_none());
        prop_assert_eq!(Some(&reader.objects), history.last());
    }
}

#[test]
fn a_reader_that_keeps_up_gets_each_change_once_and_a_late_one_skips_versions() {
    let mut master = Master::default();
    let mut position = Position::new(0, 0);
    let read = |position: &mut Position, log: &Log| std::iter::from_fn(|| position.advance(log)).collect::<Vec<_>>();
    read(&mut position, &master.log);
    for revision in 1..=200 {
        let change = || row(revision, (revision % 3) as u8, Some(revision as u8));
        master.rows.set(change());
        let new_bytes = master.publish();
        let expected = Frame::Batch(trireme_transport::node_feed::Batch::of(&[&change()])).encode();
        assert_eq!((new_bytes, read(&mut position, &master.log)), (expected.len(), vec![expected]));
    }
    assert!(read(&mut Position::new(0, 200), &master.log).len() < 10);
}

#[test]
fn the_pause_grows_with_the_readers_and_with_the_bytes_that_they_all_get() {
    for (readers, size_bytes, millis) in
        [(0, 1000, 0), (8, 1000, 8), (5000, 1000, 1000), (5000, 40_000, 2000), (5000, 4_000_000, 10_000)]
    {
        assert_eq!(pause(readers, size_bytes).as_millis(), millis, "{readers} readers, {size_bytes} bytes");
    }
}

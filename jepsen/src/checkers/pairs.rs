//! Checks the pairs that [`crate::workloads::pairs`] has written.
//!
//! Every acknowledged write must exist completely, at the revision of its acknowledgement. A failed write must not exist. A write
//! with an unknown result must exist completely or not at all. Revisions must follow real time. A writer's register must hold the
//! number of its newest write.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    client::KeyValues,
    workloads::pairs::{PairKeys, Write, WriteResult},
};

/// All violations in what is `stored` under the keys of `run`.
pub fn violations(run: &str, history: &[Write], stored: &KeyValues) -> Vec<String> {
    let mut found = Vec::new();
    let mut explained = BTreeSet::new();
    let mut newest: BTreeMap<usize, (i64, u64)> = BTreeMap::new();
    for write in history {
        let keys = PairKeys::new(run, write.writer, write.number);
        let halves = [&keys.left, &keys.right].map(|key| {
            explained.insert(key.clone());
            stored.get(key)
        });
        let name = format!("write {} of writer {}", write.number, write.writer);
        let present = match halves {
            [None, None] => None,
            [Some(left), Some(right)] if left == right && left.0 == keys.value => Some(left.1),
            [Some(left), Some(right)] => {
                found.push(format!("{name} is torn or changed: {left:?} and {right:?}"));
                continue;
            }
            [left, right] => {
                found.push(format!("only half of {name} exists: {left:?} and {right:?}"));
                continue;
            }
        };
        match (write.outcome, present) {
            (WriteResult::Acknowledged(acknowledged_at), Some(stored_at)) if acknowledged_at == stored_at => {}
            (WriteResult::Acknowledged(acknowledged_at), Some(stored_at)) => {
                found.push(format!("{name} was acknowledged at {acknowledged_at} but is stored at {stored_at}"))
            }
            (WriteResult::Acknowledged(acknowledged_at), None) => {
                found.push(format!("{name}, acknowledged at {acknowledged_at}, is lost"))
            }
            (WriteResult::Failed, Some(stored_at)) => found.push(format!("{name} failed but is stored at {stored_at}")),
            (WriteResult::Failed, None) | (WriteResult::Unknown, _) => {}
        }
        if let Some(stored_at) = present {
            let entry = newest.entry(write.writer).or_insert((stored_at, write.number));
            *entry = (*entry).max((stored_at, write.number));
        }
    }
    for (writer, (stored_at, number)) in newest {
        let register = PairKeys::new(run, writer, number).register;
        let shown = stored.get(&register);
        if shown != Some(&(number.to_string(), stored_at)) {
            found.push(format!("the register of writer {writer} shows {shown:?}, its newest write is {number} at {stored_at}"));
        }
        explained.insert(register);
    }
    found.extend(stored.keys().filter(|key| !explained.contains(*key)).map(|key| format!("nobody wrote {key}")));
    found.extend(order_violations(history));
    found
}

/// Finds writes that began after another one was acknowledged, but have no greater revision.
fn order_violations(history: &[Write]) -> Vec<String> {
    let acknowledged = |write: &Write| match write.outcome {
        WriteResult::Acknowledged(revision) => Some((*write, revision)),
        WriteResult::Failed | WriteResult::Unknown => None,
    };
    let mut begun: Vec<(Write, i64)> = history.iter().filter_map(acknowledged).collect();
    let mut ended = begun.clone();
    begun.sort_by_key(|(write, _)| write.invoked);
    ended.sort_by_key(|(write, _)| write.completed);
    let mut over = ended.into_iter().peekable();
    let mut greatest: Option<(Write, i64)> = None;
    let mut found = Vec::new();
    for (write, revision) in begun {
        while let Some(earlier) = over.next_if(|(earlier, _)| earlier.completed < write.invoked) {
            if greatest.is_none_or(|(_, known)| earlier.1 > known) {
                greatest = Some(earlier);
            }
        }
        if let Some((earlier, known)) = greatest
            && revision <= known
        {
            found.push(format!("{write:?} began after {earlier:?} was acknowledged and has no greater revision"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(writer: usize, number: u64, invoked: u64, completed: u64, outcome: WriteResult) -> Write {
        Write { writer, number, invoked, completed, outcome }
    }

    /// The keys and values after these writes (writer, number, revision), in this order.
    fn holding(writes: &[(usize, u64, i64)]) -> KeyValues {
        let mut stored = KeyValues::new();
        for (writer, number, revision) in writes {
            let keys = PairKeys::new("r", *writer, *number);
            stored.insert(keys.left, (keys.value.clone(), *revision));
            stored.insert(keys.right, (keys.value, *revision));
            stored.insert(keys.register, (number.to_string(), *revision));
        }
        stored
    }

    fn good() -> (Vec<Write>, KeyValues) {
        let history = vec![
            write(0, 1, 0, 3, WriteResult::Acknowledged(5)),
            write(1, 1, 1, 2, WriteResult::Acknowledged(6)),
            write(0, 2, 4, 5, WriteResult::Failed),
            write(0, 3, 6, 7, WriteResult::Unknown),
            write(1, 2, 8, 9, WriteResult::Unknown),
            write(0, 4, 10, 11, WriteResult::Acknowledged(9)),
        ];
        (history, holding(&[(0, 1, 5), (1, 1, 6), (0, 3, 7), (0, 4, 9)]))
    }

    #[test]
    fn a_correct_history_has_no_violation() {
        let (history, stored) = good();
        assert_eq!(violations("r", &history, &stored), Vec::<String>::new());
    }

    #[test]
    fn each_violation_is_found() {
        type Damage = fn(&mut Vec<Write>, &mut KeyValues);
        let cases: [(&str, Damage); 9] = [
            ("is lost", |_, stored| {
                let keys = PairKeys::new("r", 1, 1);
                stored.retain(|key, _| ![&keys.left, &keys.right, &keys.register].contains(&key));
            }),
            ("failed but is stored at", |_, stored| stored.extend(holding(&[(0, 2, 6), (0, 4, 9)]))),
            ("only half", |_, stored| {
                stored.remove(&PairKeys::new("r", 0, 3).right);
            }),
            ("torn or changed", |_, stored| {
                stored.insert(PairKeys::new("r", 0, 1).left, ("other".into(), 5));
            }),
            ("torn or changed", |_, stored| {
                let keys = PairKeys::new("r", 0, 3);
                stored.insert(keys.right, (keys.value, 8));
            }),
            ("acknowledged at 9 but is stored at 10", |_, stored| stored.extend(holding(&[(0, 4, 10)]))),
            ("the register of writer 0 shows", |_, stored| {
                stored.insert(PairKeys::new("r", 0, 4).register, ("3".into(), 7));
            }),
            ("nobody wrote", |_, stored| {
                stored.insert("r/9/9/left".into(), ("x".into(), 3));
            }),
            ("has no greater revision", |history, _| history[5].outcome = WriteResult::Acknowledged(6)),
        ];
        for (expected, damage) in cases {
            let (mut history, mut stored) = good();
            damage(&mut history, &mut stored);
            let found = violations("r", &history, &stored);
            assert!(found.iter().any(|violation| violation.contains(expected)), "{expected}: {found:?}");
        }
    }
}

//! Checks whether a history is linearizable: every operation must be able to take effect at one moment between its start and its
//! end.
//!
//! Uses the search of Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's cache of configurations
//! ("Testing for linearizability", 2017). In the worst case it takes exponential time. So it has a time limit, and histories are
//! split by key.

use std::{collections::HashSet, hash::Hash, time::Duration};

use tokio::time::Instant;

/// The sequential specification of an object: how it behaves with one client at a time.
pub trait Model {
    type State: Clone + Eq + Hash + Default;
    type Call;

    /// The state after a call; `None` if the call cannot have this response in this state. Calls without a response must be
    /// possible in every state.
    fn step(state: &Self::State, call: &Self::Call) -> Option<Self::State>;
}

/// One operation. `call` includes its response.
#[derive(Clone, Debug)]
pub struct Interval<C> {
    pub began: u64,
    /// `None`: it is unknown when, or whether, the operation took effect.
    pub ended: Option<u64>,
    pub call: C,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult {
    Linearizable,
    /// No order explains the responses. The search got no further than this operation.
    NotLinearizable {
        stuck_at: usize,
    },
    /// The search took too long.
    TimedOut,
}

const STEPS_PER_CLOCK_READ: u64 = 4096;

/// Checks the operations on one object. Stops after `limit`.
///
/// This is a depth-first search for an order of the calls that the model accepts. It applies a call that may take effect next,
/// and backtracks when it meets the return of a call that it has not applied. A combination of applied calls and state is
/// explored only once.
pub fn check<M: Model>(operations: &[Interval<M::Call>], limit: Duration) -> CheckResult {
    let deadline = Instant::now() + limit;
    let mut events = Events::of(operations);
    let mut state = M::State::default();
    let mut applied = vec![0_u64; operations.len().div_ceil(64)];
    let mut seen = HashSet::new();
    // Operations in the order in which they are assumed to have taken effect, each with the state before it.
    let mut order: Vec<(usize, M::State)> = Vec::new();
    let mut furthest = 0;
    let mut stuck_at = 0;
    let mut at = events.first();
    for step in 1_u64.. {
        if events.returns_left == 0 {
            return CheckResult::Linearizable;
        }
        if step % STEPS_PER_CLOCK_READ == 0 && Instant::now() > deadline {
            return CheckResult::TimedOut;
        }
        match events.at(at) {
            Event::Call(operation) => {
                if let Some(next) = M::step(&state, &operations[operation].call) {
                    flip(&mut applied, operation);
                    if seen.insert((applied.clone(), next.clone())) {
                        order.push((operation, std::mem::replace(&mut state, next)));
                        events.remove(operation);
                        at = events.first();
                        continue;
                    }
                    flip(&mut applied, operation);
                }
                at = events.next(at);
            }
            // This operation has ended without taking effect, so the search goes back and tries another order.
            Event::Return(operation) => {
                if order.len() >= furthest {
                    furthest = order.len();
                    stuck_at = operation;
                }
                let Some((undone, before)) = order.pop() else { return CheckResult::NotLinearizable { stuck_at } };
                state = before;
                flip(&mut applied, undone);
                events.put_back(undone);
                at = events.next(events.call_of(undone));
            }
        }
    }
    CheckResult::TimedOut
}

fn flip(applied: &mut [u64], operation: usize) {
    applied[operation / 64] ^= 1 << (operation % 64);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Call(usize),
    Return(usize),
}

/// The starts and ends of all operations, ordered by time: a doubly linked list. Operations are removed, and put back in reverse
/// order.
struct Events {
    events: Vec<Event>,
    /// The successor of each event. The last element is the head of the list, before the first event.
    next: Vec<usize>,
    previous: Vec<usize>,
    /// The positions of each operation's start and, if it is known, end.
    positions: Vec<(usize, Option<usize>)>,
    returns_left: usize,
}

impl Events {
    fn of<C>(operations: &[Interval<C>]) -> Self {
        let calls = operations.iter().enumerate().map(|(number, operation)| (operation.began, false, number));
        let returns =
            operations.iter().enumerate().filter_map(|(number, operation)| operation.ended.map(|ended| (ended, true, number)));
        let mut sorted: Vec<(u64, bool, usize)> = calls.chain(returns).collect();
        sorted.sort_unstable();
        let events: Vec<Event> = sorted
            .into_iter()
            .map(|(_, is_return, number)| if is_return { Event::Return(number) } else { Event::Call(number) })
            .collect();
        let mut positions = vec![(0, None); operations.len()];
        for (position, event) in events.iter().enumerate() {
            match event {
                Event::Call(operation) => positions[*operation].0 = position,
                Event::Return(operation) => positions[*operation].1 = Some(position),
            }
        }
        let head = events.len();
        let next = (1..=head).chain([0]).collect();
        let previous = [head].into_iter().chain(0..head).collect();
        let returns_left = positions.iter().filter(|(_, end)| end.is_some()).count();
        Self { events, next, previous, positions, returns_left }
    }

    fn first(&self) -> usize {
        self.next[self.events.len()]
    }

    fn at(&self, position: usize) -> Event {
        // A walk stops at the first end of an operation, so it never reaches the end of the list while ends are left.
        self.events[position]
    }

    fn next(&self, position: usize) -> usize {
        self.next[position]
    }

    fn call_of(&self, operation: usize) -> usize {
        self.positions[operation].0
    }

    fn remove(&mut self, operation: usize) {
        let (call, end) = self.positions[operation];
        for position in [Some(call), end].into_iter().flatten() {
            let before = self.previous[position];
            let after = self.next[position];
            self.next[before] = after;
            self.previous[after] = before;
        }
        self.returns_left -= usize::from(end.is_some());
    }

    fn put_back(&mut self, operation: usize) {
        let (call, end) = self.positions[operation];
        for position in [end, Some(call)].into_iter().flatten() {
            let before = self.previous[position];
            let after = self.next[position];
            self.next[before] = position;
            self.previous[after] = position;
        }
        self.returns_left += usize::from(end.is_some());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A register. A call contains the value that was written or read.
    struct Register;

    #[derive(Clone, Copy, Debug)]
    enum Call {
        Write(u8),
        Read(u8),
    }

    impl Model for Register {
        type State = u8;
        type Call = Call;

        fn step(state: &u8, call: &Call) -> Option<u8> {
            match call {
                Call::Write(value) => Some(*value),
                Call::Read(value) => (state == value).then_some(*state),
            }
        }
    }

    fn check_register(operations: &[Interval<Call>]) -> CheckResult {
        check::<Register>(operations, Duration::from_secs(60))
    }

    fn interval(began: u64, ended: impl Into<Option<u64>>, call: Call) -> Interval<Call> {
        Interval { began, ended: ended.into(), call }
    }

    #[test]
    fn a_read_during_a_write_may_return_the_old_or_the_new_value() {
        for seen in [0, 1] {
            let history = [interval(0, 10, Call::Write(1)), interval(1, 2, Call::Read(seen))];
            assert_eq!(check_register(&history), CheckResult::Linearizable, "{seen}");
        }
    }

    #[test]
    fn a_stale_read_is_found() {
        let history = [interval(0, 1, Call::Write(1)), interval(2, 3, Call::Read(0))];
        assert_eq!(check_register(&history), CheckResult::NotLinearizable { stuck_at: 1 });
        // After the new value was read, the old one must not come back, although the write has not ended.
        let history = [interval(0, 10, Call::Write(1)), interval(1, 2, Call::Read(1)), interval(3, 4, Call::Read(0))];
        assert_eq!(check_register(&history), CheckResult::NotLinearizable { stuck_at: 2 });
    }

    #[test]
    fn a_write_without_a_response_may_take_effect_late_or_never() {
        let write = interval(0, None, Call::Write(1));
        for reads in [[0, 0], [0, 1], [1, 1]] {
            let history = [write.clone(), interval(5, 6, Call::Read(reads[0])), interval(7, 8, Call::Read(reads[1]))];
            assert_eq!(check_register(&history), CheckResult::Linearizable, "{reads:?}");
        }
        let history = [write, interval(5, 6, Call::Read(1)), interval(7, 8, Call::Read(0))];
        assert!(matches!(check_register(&history), CheckResult::NotLinearizable { .. }));
    }

    /// Tries every order in which each operation takes effect between its start and its end.
    fn is_explained(operations: &[Interval<Call>], applied: &mut Vec<usize>, state: u8) -> bool {
        let left: Vec<usize> = (0..operations.len()).filter(|number| !applied.contains(number)).collect();
        if left.iter().all(|number| operations[*number].ended.is_none()) {
            return true;
        }
        let first_end = left.iter().filter_map(|number| operations[*number].ended).min().unwrap();
        left.into_iter().filter(|number| operations[*number].began <= first_end).any(|number| {
            let Some(next) = Register::step(&state, &operations[number].call) else { return false };
            applied.push(number);
            let explained = is_explained(operations, applied, next);
            applied.pop();
            explained
        })
    }

    fn operation() -> impl Strategy<Value = Interval<Call>> {
        let call = prop_oneof![(0_u8..3).prop_map(Call::Write), (0_u8..3).prop_map(Call::Read)];
        (0_u64..20, 0_u64..8, any::<bool>(), call).prop_map(|(began, lasts, is_answered, call)| {
            let is_answered = is_answered || matches!(call, Call::Read(_));
            interval(began, is_answered.then_some(began + lasts), call)
        })
    }

    proptest! {
        #[test]
        fn it_agrees_with_trying_every_order(operations in prop::collection::vec(operation(), 1..7)) {
            let explained = is_explained(&operations, &mut Vec::new(), 0);
            prop_assert_eq!(check_register(&operations) == CheckResult::Linearizable, explained);
        }
    }
}

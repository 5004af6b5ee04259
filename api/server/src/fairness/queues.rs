//! Who has seats and who waits. Kubernetes hashes flows into a fixed number of queues. Here each flow has its own, so two flows
//! never share one.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

use tokio::sync::{Semaphore, oneshot};

use super::level::Level;

const LARGE_BODIES_PER_LEVEL: usize = 16;
const LARGE_BODIES_PER_FLOW: usize = 2;

/// What a request asks for.
#[derive(Clone, Debug)]
pub struct Claim {
    pub level: Arc<Level>,
    pub flow: u64,
    /// The most seats that its flow may have.
    pub flow_seats: u64,
    pub seats: u64,
}

pub enum EnterOutcome {
    Seated,
    /// With its ticket. The receiver gets a message when the request has its seats.
    Waiting(u64, oneshot::Receiver<()>),
    Refused,
}

#[derive(Default)]
pub struct Queues {
    levels: HashMap<Arc<str>, LevelQueues>,
    next_ticket: u64,
}

struct LevelQueues {
    level: Arc<Level>,
    seats: u64,
    waiting: u64,
    /// Those with a running or a waiting request.
    flows: HashMap<u64, FlowQueue>,
    /// The flows that wait only for the level, in the order in which they are served: by their seats, then by their oldest
    /// ticket.
    dispatch_order: BTreeSet<(u64, u64, u64)>,
    large_bodies: Arc<Semaphore>,
}

#[derive(Default)]
struct FlowQueue {
    seats: u64,
    waiters: VecDeque<Waiter>,
    large_bodies: Option<Arc<Semaphore>>,
}

struct Waiter {
    ticket: u64,
    seats: u64,
    flow_seats: u64,
    seated: oneshot::Sender<()>,
}

impl Queues {
    /// A level that is gone keeps its seats until its last request has ended.
    pub fn configure(&mut self, levels: impl Iterator<Item = Arc<Level>>) {
        self.levels.retain(|_, queues| !queues.flows.is_empty());
        for level in levels {
            self.level_queues(&level).level = level.clone();
        }
        self.dispatch();
    }

    pub fn enter(&mut self, claim: &Claim) -> EnterOutcome {
        let has_room = self.has_room(&claim.level.name, claim.seats);
        let ticket = self.new_ticket();
        let queues = self.level_queues(&claim.level);
        let (flow_seats, flow_waiting) =
            queues.flows.get(&claim.flow).map_or((0, 0), |flow| (flow.seats, flow.waiters.len() as u64));
        if has_room && queues.dispatch_order.is_empty() && flow_waiting == 0 && flow_seats + claim.seats <= claim.flow_seats {
            queues.change(claim.flow, |flow| flow.seats += claim.seats);
            return EnterOutcome::Seated;
        }
        if queues.waiting >= queues.level.waiting_limit || flow_waiting >= queues.level.waiting_limit_per_flow {
            return EnterOutcome::Refused;
        }
        let (waiter, seated) = Waiter::new(ticket, claim);
        queues.change(claim.flow, |flow| flow.waiters.push_back(waiter));
        self.dispatch();
        EnterOutcome::Waiting(ticket, seated)
    }

    /// Gives up `held` seats, and waits for the claimed seats before all other requests of its flow.
    pub fn enlarge(&mut self, claim: &Claim, held: u64) -> (u64, oneshot::Receiver<()>) {
        let ticket = self.new_ticket();
        let (waiter, seated) = Waiter::new(ticket, claim);
        self.level_queues(&claim.level).change(claim.flow, |flow| {
            flow.seats -= held;
            flow.waiters.push_front(waiter);
        });
        self.dispatch();
        (ticket, seated)
    }

    /// Ends the wait with this ticket, or frees the seats.
    pub fn leave(&mut self, claim: &Claim, ticket: Option<u64>) {
        self.level_queues(&claim.level).change(claim.flow, |flow| {
            match ticket.and_then(|ticket| flow.waiters.iter().position(|waiter| waiter.ticket == ticket)) {
                Some(position) => drop(flow.waiters.remove(position)),
                None => flow.seats -= claim.seats,
            }
        });
        self.dispatch();
    }

    /// The limits on large bodies of the flow and of the level, for a request that has its seat.
    pub fn large_bodies(&mut self, claim: &Claim) -> [Arc<Semaphore>; 2] {
        let queues = self.level_queues(&claim.level);
        let of_flow = &mut queues.flows.entry(claim.flow).or_default().large_bodies;
        [of_flow.get_or_insert_with(|| Arc::new(Semaphore::new(LARGE_BODIES_PER_FLOW))).clone(), queues.large_bodies.clone()]
    }

    fn new_ticket(&mut self) -> u64 {
        self.next_ticket += 1;
        self.next_ticket
    }

    fn level_queues(&mut self, level: &Arc<Level>) -> &mut LevelQueues {
        self.levels.entry(level.name.clone()).or_insert_with(|| LevelQueues {
            level: level.clone(),
            seats: 0,
            waiting: 0,
            flows: HashMap::new(),
            dispatch_order: BTreeSet::new(),
            large_bodies: Arc::new(Semaphore::new(LARGE_BODIES_PER_LEVEL)),
        })
    }

    /// A level gets its own seats even while they are lent. The borrowers then get none until the sum is right again.
    fn has_room(&self, level: &str, seats: u64) -> bool {
        let Some(own) = self.levels.get(level) else { return true };
        let wanted = own.seats + seats;
        if wanted <= own.level.nominal_seats || own.seats == 0 && own.level.nominal_seats > 0 {
            return true;
        }
        let others = || self.levels.values().filter(|other| *other.level.name != *level);
        let free: u64 = others().map(|it| it.level.nominal_seats.saturating_sub(it.seats).min(it.level.lendable_seats)).sum();
        let borrowed: u64 = others().map(|it| it.seats.saturating_sub(it.level.nominal_seats)).sum();
        wanted <= own.level.most_seats && wanted - own.level.nominal_seats + borrowed <= free
    }

    /// Seats all who can have their seats. Among levels, the oldest request comes first.
    fn dispatch(&mut self) {
        loop {
            let first_of_each = self.levels.values().filter_map(|queues| {
                let (_, ticket, flow) = *queues.dispatch_order.first()?;
                let seats = queues.flows.get(&flow)?.waiters.front()?.seats;
                self.has_room(&queues.level.name, seats).then_some((ticket, flow, &queues.level))
            });
            let Some((_, flow, level)) = first_of_each.min_by_key(|(ticket, ..)| *ticket) else { return };
            let level = level.clone();
            self.level_queues(&level).change(flow, |flow| {
                if let Some(waiter) = flow.waiters.pop_front() {
                    flow.seats += waiter.seats;
                    // A request that has just given up frees these seats when it leaves.
                    let _ = waiter.seated.send(());
                }
            });
        }
    }
}

impl LevelQueues {
    /// Keeps the sums and the dispatch order right.
    fn change(&mut self, id: u64, change: impl FnOnce(&mut FlowQueue)) {
        let flow = self.flows.entry(id).or_default();
        if let Some(rank) = flow.rank(id) {
            self.dispatch_order.remove(&rank);
        }
        let seats = flow.seats;
        let waiting = flow.waiters.len() as u64;
        change(flow);
        self.seats = self.seats + flow.seats - seats;
        self.waiting = self.waiting + flow.waiters.len() as u64 - waiting;
        self.dispatch_order.extend(flow.rank(id));
        if flow.seats == 0 && flow.waiters.is_empty() {
            self.flows.remove(&id);
        }
    }
}

impl FlowQueue {
    fn rank(&self, id: u64) -> Option<(u64, u64, u64)> {
        let first = self.waiters.front().filter(|first| self.seats + first.seats <= first.flow_seats)?;
        Some((self.seats, first.ticket, id))
    }
}

impl Waiter {
    fn new(ticket: u64, claim: &Claim) -> (Self, oneshot::Receiver<()>) {
        let (seated, receiver) = oneshot::channel();
        (Self { ticket, seats: claim.seats, flow_seats: claim.flow_seats, seated }, receiver)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(name: &str, nominal_seats: u64, lendable_seats: u64, most_seats: u64) -> Arc<Level> {
        let (waiting_limit, waiting_limit_per_flow) = (5, 3);
        let name = name.into();
        Arc::new(Level {
            name,
            is_exempt: false,
            nominal_seats,
            lendable_seats,
            most_seats,
            waiting_limit,
            waiting_limit_per_flow,
        })
    }

    fn claim(level: &Arc<Level>, flow: u64) -> Claim {
        Claim { level: level.clone(), flow, flow_seats: 100, seats: 1 }
    }

    fn queues(levels: &[&Arc<Level>]) -> Queues {
        let mut queues = Queues::default();
        queues.configure(levels.iter().copied().cloned());
        queues
    }

    fn is_seated(entry: &mut EnterOutcome) -> bool {
        if let EnterOutcome::Waiting(_, seated) = entry
            && seated.try_recv().is_ok()
        {
            *entry = EnterOutcome::Seated;
        }
        matches!(entry, EnterOutcome::Seated)
    }

    fn seat_all(queues: &mut Queues, claim: &Claim) -> usize {
        (0..).take_while(|_| is_seated(&mut queues.enter(claim))).count()
    }

    #[test]
    fn a_free_seat_goes_to_the_flow_with_the_fewest() {
        let level = level("a", 4, 0, 4);
        let mut queues = queues(&[&level]);
        let (flood, quiet) = (claim(&level, 1), claim(&level, 2));
        let mut flooding: Vec<_> = (0..8).map(|_| queues.enter(&flood)).collect();
        assert!(matches!(flooding[7], EnterOutcome::Refused), "four run and three wait");
        let mut waiting = queues.enter(&quiet);
        assert!(matches!(
            (queues.enter(&claim(&level, 3)), queues.enter(&claim(&level, 4))),
            (EnterOutcome::Waiting(..), EnterOutcome::Refused)
        ));
        assert!(!is_seated(&mut waiting));
        queues.leave(&flood, None);
        assert_eq!((is_seated(&mut waiting), is_seated(&mut flooding[4])), (true, false));
    }

    #[test]
    fn a_level_borrows_free_seats_and_the_lender_loses_none() {
        let (borrower, modest, lender) = (level("a", 2, 0, 100), level("b", 2, 0, 3), level("c", 10, 6, 10));
        let mut queues = queues(&[&borrower, &modest, &lender]);
        assert_eq!(seat_all(&mut queues, &claim(&modest, 1)), 3);
        assert_eq!(seat_all(&mut queues, &claim(&borrower, 1)), 7);
        assert_eq!(seat_all(&mut queues, &claim(&lender, 1)), 10);
        queues.leave(&claim(&borrower, 1), None);
        assert_eq!(queues.levels["a"].seats, 6, "its waiting request does not get the lent seat again");
    }

    #[test]
    fn a_level_without_seats_holds_its_requests_until_it_gets_some() {
        let jail = level("a", 0, 0, 0);
        let mut queues = queues(&[&jail]);
        let mut entry = queues.enter(&claim(&jail, 1));
        assert!(!is_seated(&mut entry));
        queues.configure([level("a", 1, 0, 1)].into_iter());
        assert!(is_seated(&mut entry));
    }

    #[test]
    fn a_large_list_waits_before_the_others_of_its_flow_and_nothing_is_left_behind() {
        let level = level("a", 10, 0, 10);
        let mut queues = queues(&[&level]);
        let small = Claim { flow_seats: 3, ..claim(&level, 1) };
        let large = Claim { seats: 2, ..small.clone() };
        let mut entries: Vec<_> = (0..4).map(|_| queues.enter(&small)).collect();
        let (_, mut enlarged) = queues.enlarge(&large, 1);
        assert!(enlarged.try_recv() == Err(oneshot::error::TryRecvError::Empty) && !is_seated(&mut entries[3]));
        assert!(is_seated(&mut queues.enter(&claim(&level, 2))), "a flow at its limit blocks no other");
        queues.leave(&small, None);
        assert!(enlarged.try_recv().is_ok());
        let EnterOutcome::Waiting(ticket, _) = entries[3] else { panic!("it waits") };
        for (claim, ticket) in [(&small, Some(ticket)), (&small, None), (&large, None), (&claim(&level, 2), None)] {
            queues.leave(claim, ticket);
        }
        let left = &queues.levels["a"];
        assert_eq!((left.seats, left.waiting, left.flows.len(), left.dispatch_order.len()), (0, 0, 0, 0));
    }
}

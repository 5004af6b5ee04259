//! The limits that keep a wrong suspicion from turning off many machines, or the quorum. No I/O.

/// The nodes of the whole cluster.
#[derive(Clone, Copy, Debug)]
pub struct Census {
    pub nodes: usize,
    pub silent: usize,
    /// The nodes that are being powered off, or have been.
    pub fenced: usize,
}

/// Why one more node must stay on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("more than half of all nodes are unreachable, so the masters may be the ones that are cut off")]
    MostAreSilent,
    #[error("fencing.maxPercent allows {0} nodes to be off, and that many are; start them again, or delete their Nodes")]
    TooMany(usize),
    #[error("its machine has a master, and the other reachable masters are not a majority")]
    Quorum,
    #[error("it has no peers, so it keeps its pods running; self-fencing needs at least two nodes that have it")]
    NoPeers,
}

pub fn check_numbers(census: Census, max_percent: u32) -> Result<(), Obstacle> {
    let allowed = (census.nodes * max_percent as usize / 100).max(1);
    if census.silent * 2 > census.nodes {
        Err(Obstacle::MostAreSilent)
    } else if census.fenced >= allowed {
        Err(Obstacle::TooMany(allowed))
    } else {
        Ok(())
    }
}

/// `remaining` are the voters that respond, and whose machines stay on.
pub fn check_quorum(remaining: usize, voters: usize) -> Result<(), Obstacle> {
    if remaining * 2 > voters { Ok(()) } else { Err(Obstacle::Quorum) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_of_three_may_be_fenced_and_no_more() {
        let check = |nodes, silent, fenced| check_numbers(Census { nodes, silent, fenced }, 40);
        assert_eq!([check(2, 1, 0), check(3, 1, 0), check(10, 4, 3), check(1000, 334, 333)], [const { Ok(()) }; 4]);
        assert_eq!([check(4, 2, 1), check(10, 5, 4)], [Err(Obstacle::TooMany(1)), Err(Obstacle::TooMany(4))]);
        assert_eq!([check(1, 1, 0), check(3, 2, 0)], [const { Err(Obstacle::MostAreSilent) }; 2]);
    }

    #[test]
    fn the_remaining_masters_must_be_a_majority() {
        let allowed = [(2, 3), (3, 5), (1, 3), (2, 4), (0, 1)].map(|(remaining, voters)| check_quorum(remaining, voters).is_ok());
        assert_eq!(allowed, [true, true, false, false, false]);
    }
}

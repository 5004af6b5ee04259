//! What a seed stands for. Each seed switches on only some faults and workloads: with all of them, no fault would come often
//! enough in one run to meet a rare moment (Groce et al., "Swarm Testing", 2012).

use clap::ValueEnum;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::args::SimulateArgs;
use crate::{fault::Fault, workloads::Workload};

const FAULT_KINDS: std::ops::RangeInclusive<usize> = 1..=8;
const SHARE_OF_WORKLOADS: f64 = 0.4;
const SHARE_OF_FIVE_MASTERS: f64 = 0.25;
/// Each run has one of these, because their operations show whether the cluster is available.
const BASIC_WORKLOADS: [Workload; 2] = [Workload::Registers, Workload::Sets];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub masters: u8,
    pub faults: Vec<Fault>,
    pub workloads: Vec<Workload>,
}

impl Plan {
    /// A flag replaces one of the seed's choices, and leaves the others as they are.
    pub fn new(args: &SimulateArgs, seed: u64) -> Self {
        let mut plan = Self::of_seed(seed);
        plan.masters = if args.tie_breaker { 2 } else { args.masters.unwrap_or(plan.masters) };
        if args.no_faults || !args.faults.is_empty() {
            plan.faults.clone_from(&args.faults);
        }
        if !args.workloads.is_empty() {
            plan.workloads.clone_from(&args.workloads);
        }
        plan
    }

    fn of_seed(seed: u64) -> Self {
        // The schedule uses the seed itself.
        let mut random = StdRng::seed_from_u64(!seed);
        let masters = if random.random_bool(SHARE_OF_FIVE_MASTERS) { 5 } else { 3 };
        let possible: Vec<Fault> = Fault::value_variants().iter().copied().filter(|fault| !fault.needs_real_files()).collect();
        let count = random.random_range(FAULT_KINDS);
        let faults = possible.sample(&mut random, count).copied().collect();
        let basic = BASIC_WORKLOADS[random.random_range(0..BASIC_WORKLOADS.len())];
        let mut workloads = Workload::value_variants().to_vec();
        workloads
            .retain(|workload| *workload != Workload::Volumes && (random.random_bool(SHARE_OF_WORKLOADS) || *workload == basic));
        Self { masters, faults, workloads }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_hundred_seeds_cover_everything_that_can_be_simulated() {
        let plans: Vec<Plan> = (1..=100).map(Plan::of_seed).collect();
        let faults: BTreeSet<Fault> = plans.iter().flat_map(|plan| plan.faults.clone()).collect();
        let workloads: BTreeSet<Workload> = plans.iter().flat_map(|plan| plan.workloads.clone()).collect();
        for fault in Fault::value_variants() {
            assert_eq!(faults.contains(fault), !fault.needs_real_files(), "{fault}");
        }
        assert_eq!(workloads.len(), Workload::value_variants().len() - 1);
        assert_eq!(plans.iter().map(|plan| plan.masters).collect::<BTreeSet<_>>(), [3, 5].into());
    }
}

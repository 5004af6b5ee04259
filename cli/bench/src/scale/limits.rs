//! Refuses a size that this machine cannot hold, before anything starts.

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::args::ScaleArgs;
use crate::memory;

/// Estimates from runs, in KiB. A node and a pod each need memory in a fleet, in the leader's control loops and in every master.
const BASE_KIB_PER_ZONE: u64 = 300 << 10;
const KIB_PER_NODE: u64 = 450;
const KIB_PER_POD: u64 = 60;
const KIB_PER_POD_AND_MASTER: u64 = 19;
const NODE_EVENTS_KIB_PER_POD_AND_MASTER: u64 = 8;
/// What a master opens besides one connection for each node.
const OTHER_FILES: u64 = 1000;
/// Leaves room on a node's 110 pods for rolling updates and a lost zone.
const MAX_PODS_PER_NODE: u64 = 60;

/// Also raises the limit of open files, for the processes that this one starts.
pub fn check(args: &ScaleArgs) -> Result<()> {
    let (_, max_files) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, max_files, max_files).context("cannot raise the limit of open files")?;
    let events_kib = if args.node_events { NODE_EVENTS_KIB_PER_POD_AND_MASTER } else { 0 };
    let pod_kib = KIB_PER_POD + u64::from(args.zones) * (KIB_PER_POD_AND_MASTER + events_kib);
    check_size([args.nodes, args.pods, args.zones].map(u64::from), pod_kib, memory::available_kib()?, max_files)
}

fn check_size([nodes, pods, zones]: [u64; 3], pod_kib: u64, memory_kib: u64, max_files: u64) -> Result<()> {
    ensure!(nodes >= zones, "each zone needs a node: use --nodes {zones} or more");
    let max_pods = nodes * MAX_PODS_PER_NODE;
    ensure!(pods <= max_pods, "{nodes} nodes have room for {max_pods} pods: lower --pods or raise --nodes");
    let by_files = max_files.saturating_sub(OTHER_FILES);
    ensure!(nodes <= by_files, "a process may open {max_files} files, which is enough for {by_files} nodes; see `ulimit -Hn`");
    let needed = nodes * KIB_PER_NODE + pods * pod_kib;
    let available = memory_kib.saturating_sub(zones * BASE_KIB_PER_ZONE);
    let fitting = |count: u64| u128::from(count) * u128::from(available) / u128::from(needed);
    ensure!(
        needed <= available,
        "{} MiB of memory are available, which is enough for about --nodes {} --pods {}",
        memory_kib >> 10,
        fitting(nodes),
        fitting(pods)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_size_that_fits() {
        let refusal = |size, gibibytes: u64, files| check_size(size, 120, gibibytes << 20, files).unwrap_err().to_string();
        assert!(refusal([5000, 5000, 3], 64, 4096).contains("enough for 3096 nodes"));
        assert!(refusal([10, 5000, 3], 64, 4096).contains("room for 600 pods"));
        let text = refusal([5000, 150_000, 3], 4, 1 << 20);
        let numbers: Vec<u64> = text.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [4096, nodes, pods] = numbers[..] else { panic!("{text}") };
        check_size([nodes, pods, 3], 120, 4 << 20, 1 << 20).unwrap();
    }
}

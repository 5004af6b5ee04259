//! Short, partial and lossy outages in the simulator. There are three zones with one master each, and zone `b` is the one that fails.

mod pairs;
mod scenario;
mod self_fencing;
mod workloads;

use serde_json::json;

use self::{
    scenario::{BEGIN, Outage, Timeline, fault},
    workloads::{Workload, Workload::*},
};

fn assert_no_failure_from(timeline: &Timeline, workload: Workload, second: u64) {
    let failed = timeline.failed_requests(workload);
    assert!(failed[second as usize..].iter().all(|failed| *failed == 0), "{workload:?}: {failed:?}");
}

#[test]
fn a_pause_costs_no_pod_that_cannot_be_replaced_in_time_and_leaves_a_database_ready() {
    let workloads = [Single, Pinned, Apart, HardSpread, Blocked, NoRegistry, State, Large, Small];
    let pause = fault(BEGIN, 12, json!({ "fault": "partition", "zone": "b" }));
    let timeline = Outage { container_start_seconds: 20, ..Outage::new(1, &workloads, &[pause], 45) }.run();
    for workload in workloads {
        assert_eq!(timeline.pods(workload, 44), timeline.pods(workload, 0), "{workload:?}");
        assert_no_failure_from(&timeline, workload, BEGIN + 13);
    }
    assert!((0..45).all(|second| timeline.ready_replicas(State, second).is_none_or(|ready| ready == 3)));
}

#[test]
fn the_pods_of_a_single_machine_run_elsewhere_within_30_seconds_even_if_their_quota_is_full() {
    let loss = fault(BEGIN, 99, json!({ "fault": "power-off", "machines": ["node-3"] }));
    let timeline = Outage::new(2, &[Single, HardSpread, FullQuota], &[loss], BEGIN + 31).run();
    let before_and_after = |workload| [0, BEGIN + 30].map(|second| timeline.nodes(workload, second).join(" "));
    assert_eq!(before_and_after(HardSpread), ["node-1 node-3 node-5", "node-1 node-4 node-5"]);
    assert_eq!([Single, FullQuota].map(|workload| timeline.pods(workload, BEGIN + 30).len()), [1, 3]);
    assert_no_failure_from(&timeline, Single, BEGIN + 30);
}

#[test]
fn a_zone_with_one_survivor_loses_its_pods_as_soon_as_one_with_none() {
    let loss = fault(BEGIN, 99, json!({ "fault": "power-off", "machines": ["node-4", "node-5"] }));
    let timeline = Outage::new(3, &[Many], &[loss], BEGIN + 11).run();
    assert_eq!([0, BEGIN, BEGIN + 10].map(|second| timeline.pods(Many, second).len()), [9, 7, 9]);
}

#[test]
fn traffic_leaves_a_lossy_or_slow_zone_within_ten_seconds() {
    for fields in
        [json!({ "fault": "packet-loss", "percent": 30, "zone": "b" }), json!({ "fault": "delay", "delay": "1s", "zone": "b" })]
    {
        let timeline = Outage::new(1, &[Many], &[fault(BEGIN, 99, fields)], 40).run();
        assert!(timeline.failed_requests(Many)[BEGIN as usize] > 0);
        assert_no_failure_from(&timeline, Many, BEGIN + 10);
    }
}

/// The first probes take so long that the node is marked as unreachable. Its master still takes writes, but no linearizable reads.
#[test]
fn a_zone_that_seemed_lost_when_it_became_slow_serves_its_own_clients() {
    let delay = fault(BEGIN, 99, json!({ "fault": "delay", "delay": "1070ms", "zone": "b" }));
    let timeline = Outage::new(1, &[Many], &[delay], 20).run();
    assert!(timeline.has_logged("other nodes can no longer reach this node's machine"), "the delay made no node seem lost");
    assert_no_failure_from(&timeline, Many, BEGIN + 10);
}

#[test]
fn a_load_balancer_works_again_soon_after_all_zones_were_cut_off_from_each_other() {
    let cuts = ["a", "b", "c"].map(|zone| fault(BEGIN, 12, json!({ "fault": "partition", "zone": zone })));
    assert_no_failure_from(&Outage::new(1, &[Many], &cuts, 30).run(), Many, BEGIN + 14);
}

#[test]
fn a_load_balancer_works_again_at_once_after_a_node_that_could_not_receive_has_taken_its_address() {
    let deafness = fault(BEGIN, 1, json!({ "fault": "partition", "machines": ["node-2"], "oneWay": "in" }));
    let timeline = Outage { seed: 55, ..Outage::new(1, &[Many], &[deafness], 7) }.run();
    let failed = timeline.failed_requests(Many);
    assert!(failed[BEGIN as usize + 1] < 20, "{failed:?}");
}

mod long {
    use std::{env, ops::RangeInclusive};

    use super::*;

    /// `TRIREME_OUTAGES=FIRST-LAST` chooses other seeds.
    fn seeds() -> RangeInclusive<u64> {
        let seeds = env::var("TRIREME_OUTAGES").unwrap_or_else(|_| "1-30".to_owned());
        let (first, last) = seeds.split_once('-').expect("TRIREME_OUTAGES is FIRST-LAST");
        first.parse().unwrap()..=last.parse().unwrap()
    }

    #[test]
    fn no_outage_is_worse_than_without_zone_failover() {
        let violations: Vec<String> = seeds().flat_map(pairs::violations).collect();
        assert!(violations.is_empty(), "{violations:#?}");
    }

    #[test]
    fn no_outage_lets_a_pod_with_state_run_twice() {
        seeds().for_each(self_fencing::never_runs_twice);
    }

    #[test]
    fn a_replacement_preempts_only_when_kubernetes_would_have_evicted_its_pod() {
        let loss = fault(BEGIN, 999, json!({ "fault": "power-off", "zone": "b" }));
        let timeline = Outage::new(1, &[Large, Small], &[loss], 370).run();
        let running = |second| [Large, Small].map(|workload| timeline.pods(workload, second).len());
        assert_eq!([0, 330, 369].map(running), [[3, 3], [2, 2], [3, 1]]);
    }
}

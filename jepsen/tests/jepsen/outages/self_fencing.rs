//! With self-fencing, a stateful pod moves off a node that is cut off. `Outage::run` fails if any pod runs on two nodes at once.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{
    scenario::{BEGIN, Outage, Timeline, fault},
    workloads::Workload::{SharedStorage, State},
};

fn run(nodes_per_zone: usize, faults: &[Value], seconds: u64) -> Timeline {
    Outage { has_self_fencing: true, ..Outage::new(nodes_per_zone, &[SharedStorage, State], faults, seconds) }.run()
}

#[test]
fn a_pod_with_shared_storage_leaves_a_zone_that_is_cut_off_within_60_seconds_and_one_with_a_local_volume_keeps_running() {
    let timeline = run(2, &[fault(BEGIN, 999, json!({ "fault": "partition", "zone": "b" }))], BEGIN + 60);
    assert_eq!(timeline.nodes(SharedStorage, BEGIN + 30), ["node-3"]);
    assert_eq!(timeline.nodes(SharedStorage, BEGIN + 38), [""; 0]);
    assert!(matches!(timeline.nodes(SharedStorage, BEGIN + 59)[..], ["node-1" | "node-2" | "node-5" | "node-6"]));
    assert_eq!(timeline.missing_pod_seconds(State, 3), 0);
}

#[test]
fn neither_a_pause_of_a_zone_nor_the_loss_of_all_masters_stops_a_pod() {
    let pause = fault(BEGIN, 28, json!({ "fault": "partition", "zone": "b" }));
    let no_masters = fault(45, 50, json!({ "fault": "power-off", "machines": ["master-1", "master-2", "master-3"] }));
    let timeline = run(1, &[pause, no_masters], 100);
    assert_eq!([timeline.missing_pod_seconds(SharedStorage, 1), timeline.missing_pod_seconds(State, 3)], [0, 0]);
}

/// Several overlapping faults, most of which last about as long as the lease or the leader's wait.
pub fn never_runs_twice(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let victims = [
        json!({ "zone": "b" }),
        json!({ "zone": "a" }),
        json!({ "machines": ["node-2"] }),
        json!({ "machines": ["node-1"] }),
        json!({ "machines": ["node-1", "node-2"] }),
        json!({ "machines": ["node-2", "node-3"] }),
        json!({ "machines": ["master-1"] }),
        json!({ "machines": ["master-1", "master-3"] }),
    ];
    let mut faults = Vec::new();
    for number in 0..random.random_range(1..=3) {
        // The first fault hits the pod's node, and a process can be stopped only by one fault at a time.
        let mut fields =
            victims[if number == 0 { 2 * random.random_range(0..2) } else { random.random_range(0..victims.len()) }].clone();
        let kinds: &[&str] =
            if number == 1 { &["partition", "packet-loss", "delay", "power-off"] } else { &["partition", "packet-loss"] };
        fields["fault"] = json!(kinds.choose(&mut random).unwrap());
        match fields["fault"].as_str().unwrap() {
            "partition" => fields["oneWay"] = json!([None, Some("in"), Some("out")].choose(&mut random)),
            "packet-loss" => fields["percent"] = json!(random.random_range(50..=95)),
            "delay" => fields["delay"] = json!(format!("{}ms", random.random_range(200..=4000))),
            _ => {}
        }
        let start = if number == 0 { BEGIN } else { random.random_range(BEGIN..60) };
        faults.push(fault(start, random.random_range(25..=70), fields));
    }
    println!("seed {seed}: {}", json!(faults));
    let seconds = 175;
    let timeline = Outage { has_self_fencing: true, seed, ..Outage::new(1, &[SharedStorage], &faults, seconds) }.run();
    let mut history: Vec<String> = (0..seconds).map(|second| timeline.nodes(SharedStorage, second).concat()).collect();
    history.dedup();
    println!("  {history:?}");
    assert_eq!(timeline.nodes(SharedStorage, seconds - 1).len(), 1, "the pod runs again after all faults");
}

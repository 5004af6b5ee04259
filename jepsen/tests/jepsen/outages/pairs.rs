//! The rule that zone failover never makes an outage worse: each generated outage runs with it and without it.

use rand::{
    RngExt, SeedableRng,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use serde_json::{Value, json};

use super::{
    scenario::{BEGIN, Outage, fault},
    workloads::{Nodes, Workload::*},
};

const LONGEST_OUTAGE_SECONDS: f64 = 1200.0;
/// For the machines to return, and for pods to start and to move back.
const AFTERMATH_SECONDS: u64 = 50;
/// The two runs start their pods at slightly different moments.
const TOLERATED_SECONDS_PER_POD: u64 = 2;

fn generate(seed: u64) -> Outage {
    let mut random = StdRng::seed_from_u64(seed);
    let nodes = Nodes { per_zone: random.random_range(1..=3) };
    let mut workloads = vec![Single, Many, Pinned, Apart, HardSpread, FullQuota, Blocked, Rolling, State, Large];
    workloads.retain(|_| random.random_bool(0.7));
    if workloads.contains(&Large) {
        workloads.push(Small);
    }
    // Short outages are far more common than long ones.
    let seconds = LONGEST_OUTAGE_SECONDS.powf(random.random_range(0.0..=1.0_f64).powi(2)).round() as u64;
    let container_start_seconds = *[0, 2, 20].choose(&mut random).unwrap();
    let faults = generate_faults(&mut random, nodes, seconds);
    let seconds = BEGIN + seconds + container_start_seconds + AFTERMATH_SECONDS;
    if random.random_bool(0.7) {
        workloads.push(NoRegistry);
    }
    Outage { nodes, workloads, faults, container_start_seconds, has_self_fencing: false, seconds, seed }
}

fn generate_faults(random: &mut StdRng, nodes: Nodes, seconds: u64) -> Vec<Value> {
    let mut others: Vec<String> = (0..3).flat_map(|zone| nodes.in_zone(zone)).collect();
    let first_of_b = others.remove(nodes.per_zone);
    others.shuffle(random);
    let (key, victims) = match random.random_range(0..4) {
        0 => ("machines", json!([first_of_b])),
        1 => ("machines", json!([&[first_of_b], &others[..nodes.per_zone - 1]].concat())),
        _ => ("zone", json!("b")),
    };
    let at = |second: u64, seconds: u64, mut fields: Value| {
        fields[key] = victims.clone();
        fault(second, seconds, fields)
    };
    let whole_time = |fields: Value| at(BEGIN, seconds, fields);
    let partition = json!({ "fault": "partition" });
    match random.random_range(0..7) {
        0 => vec![whole_time(json!({ "fault": "power-off" }))],
        1 => vec![whole_time(partition)],
        2 => vec![whole_time(json!({ "fault": "partition", "oneWay": if random.random() { "in" } else { "out" } }))],
        3 => vec![whole_time(json!({ "fault": "packet-loss", "percent": random.random_range(2..=60) }))],
        4 => vec![whole_time(json!({ "fault": "delay", "delay": format!("{}ms", random.random_range(20..=1500)) }))],
        // The machines are frozen.
        5 => vec![whole_time(partition), whole_time(json!({ "fault": "pause" }))],
        _ => {
            let (down, up) = (random.random_range(1..=12), random.random_range(1..=12));
            let starts = (0..seconds).step_by(down + up);
            starts.map(|start| at(BEGIN + start, (down as u64).min(seconds - start), partition.clone())).collect()
        }
    }
}

/// Returns in which ways the outage of this seed is worse with zone failover, and prints the figures of both runs.
pub fn violations(seed: u64) -> Vec<String> {
    let outage = generate(seed);
    let (ours, theirs) = (outage.run(), outage.run_as_kubernetes());
    println!(
        "seed {seed}: {} nodes in each zone, {} s to start, {}",
        outage.nodes.per_zone,
        outage.container_start_seconds,
        json!(outage.faults)
    );
    let mut violations = Vec::new();
    for workload in &outage.workloads {
        if ours.nodes(*workload, 0) != theirs.nodes(*workload, 0) {
            println!("  {workload:?}: not compared, because the two runs have placed it differently");
            continue;
        }
        let replicas = workload.replicas(outage.nodes);
        let failed = [&ours, &theirs].map(|timeline| timeline.failed_requests(*workload).iter().sum::<u64>());
        let missing = [&ours, &theirs].map(|timeline| timeline.missing_pod_seconds(*workload, replicas));
        let figures = format!("{workload:?}: failed requests {failed:?}, missing pod-seconds {missing:?}");
        println!("  {figures}");
        // Each request chooses its endpoint at random. This is four standard deviations of the difference between two runs.
        let noise = 4.0 * ((failed[0] + failed[1]) as f64).sqrt();
        if failed[0] > failed[1] + noise as u64 || missing[0] > missing[1] + TOLERATED_SECONDS_PER_POD * replicas as u64 {
            violations.push(format!("seed {seed}, {figures}"));
        }
    }
    violations
}

//! Causes faults that are no loss of a machine, one after the other, and counts the alarms that they raise.

use std::{thread, time::Duration};

use anyhow::Result;
use trireme_localcluster::harness::LocalCluster;
use trireme_output::say;

use crate::stopwatch::now;

/// Much longer than probes need, and shorter than the grace period of a node without an agent.
const FAULT_TIME: Duration = Duration::from_secs(15);
/// The commands that begin and end each fault. The one without commands keeps all CPUs busy.
const FAULTS: [[&str; 2]; 5] = [
    ["kill node-2 node-5 node-8", "start node-2 node-5 node-8"],
    ["pause zone-b", "resume zone-b"],
    ["cut zone-b --loss 5", "heal"],
    ["kill master-2 master-3", "start master-2 master-3"],
    ["", ""],
];
const BUSY_THREADS_PER_CORE: usize = 4;
/// What a node logs when it begins to avoid a machine or a zone. The leader replaces pods only after that.
const ALARMS: [&str; 3] = ["machines do not answer", "a zone is evacuated", "the links to the other zones are bad"];

pub fn run(cluster: &LocalCluster, time: Duration) -> Result<()> {
    let began = now();
    let mut faults = 0;
    for [begin, end] in FAULTS.iter().cycle() {
        if began.elapsed() >= time {
            break;
        }
        if begin.is_empty() {
            keep_cpus_busy()?;
        } else {
            cluster.run(&begin.split(' ').collect::<Vec<_>>())?;
            thread::sleep(FAULT_TIME);
            cluster.run(&end.split(' ').collect::<Vec<_>>())?;
        }
        thread::sleep(FAULT_TIME);
        faults += 1;
    }
    let mut alarms = 0;
    for name in cluster.layout().process_names() {
        let log = std::fs::read_to_string(cluster.layout().process_log(&name))?;
        alarms += ALARMS.iter().map(|alarm| log.matches(alarm).count()).sum::<usize>();
    }
    say!("false alarms in {} minutes with {faults} harmless faults: {alarms}", began.elapsed().as_secs() / 60);
    Ok(())
}

fn keep_cpus_busy() -> Result<()> {
    let threads = thread::available_parallelism()?.get() * BUSY_THREADS_PER_CORE;
    let began = now();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| while began.elapsed() < FAULT_TIME {});
        }
    });
    Ok(())
}

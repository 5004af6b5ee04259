//! Processor time, memory and open files of this process, under the metric names of Prometheus' client libraries.

use std::fmt;

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeVal,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{counter::ConstCounter, gauge::ConstGauge},
};

use crate::log_writer::{self, DROPPED_LINES_HELP, DROPPED_LINES_METRIC};

/// Reads the values from the operating system whenever metrics are collected.
#[derive(Debug)]
pub struct ProcessCollector;

fn seconds(time: TimeVal) -> f64 {
    time.tv_sec() as f64 + time.tv_usec() as f64 / 1e6
}

/// The processor time that this process has used; `None` if the system does not provide it.
pub fn cpu_seconds() -> Option<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    Some(seconds(usage.user_time()) + seconds(usage.system_time()))
}

/// The second word is the number of resident pages (proc(5)).
fn resident_bytes(statm: &str, page_bytes: u64) -> Option<u64> {
    statm.split_whitespace().nth(1)?.parse::<u64>().ok()?.checked_mul(page_bytes)
}

fn own_resident_bytes() -> Option<u64> {
    let page_bytes = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok()??;
    resident_bytes(&std::fs::read_to_string("/proc/self/statm").ok()?, u64::try_from(page_bytes).ok()?)
}

fn open_files() -> Option<u64> {
    u64::try_from(std::fs::read_dir("/proc/self/fd").ok()?.count()).ok()
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        if let Some(seconds) = cpu_seconds() {
            let counter = ConstCounter::new(seconds);
            let help = "Total user and system CPU time spent in seconds.";
            counter.encode(encoder.encode_descriptor("process_cpu_seconds", help, None, counter.metric_type())?)?;
        }
        let dropped = ConstCounter::new(log_writer::dropped_lines());
        dropped.encode(encoder.encode_descriptor(DROPPED_LINES_METRIC, DROPPED_LINES_HELP, None, dropped.metric_type())?)?;
        let allocations = ConstCounter::new(trireme_system::allocations::total());
        let help = "Memory allocations, without those of RocksDB.";
        allocations.encode(encoder.encode_descriptor("trireme_allocations", help, None, allocations.metric_type())?)?;
        let gauges = [
            ("process_resident_memory_bytes", "Resident memory size in bytes.", own_resident_bytes()),
            ("process_open_fds", "Number of open file descriptors.", open_files()),
        ];
        for (name, help, value) in gauges {
            let Some(value) = value else { continue };
            let gauge = ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX));
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed() {
        assert_eq!(resident_bytes("1000 250 30 1 0 90 0\n", 4096), Some(1_024_000));
        assert_eq!(resident_bytes("1000", 4096), None);
    }

    #[test]
    fn this_process_has_values() {
        assert!(cpu_seconds().unwrap() > 0.0);
        assert!(own_resident_bytes().unwrap() > 1 << 20);
        assert!(open_files().unwrap() >= 3);
    }
}

//! The figures, as a table.

use std::{fmt, time::Duration};

use super::fault::Fault;
use crate::stopwatch::median;

/// The resident memory of one process, in KiB.
pub struct Memory {
    pub name: String,
    pub resident_kib: u64,
}

/// Everything that was measured.
pub struct Report {
    /// How long `trireme up` took.
    pub ready: Duration,
    pub memory: Vec<Memory>,
    /// How long no write was acknowledged after each fault of the leader.
    pub gaps: Vec<(Fault, Vec<Duration>)>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<52} {:>10}", "MEASURE", "VALUE")?;
        writeln!(f, "{:<52} {:>8.1} s", "from `trireme up` to ready", self.ready.as_secs_f64())?;
        for process in &self.memory {
            writeln!(f, "{:<52} {:>6} MiB", format!("memory of {} at rest", process.name), process.resident_kib / 1024)?;
        }
        for (fault, gaps) in &self.gaps {
            let times = gaps.len();
            if let (Some(median), Some(worst)) = (median(gaps), gaps.iter().max()) {
                writeln!(f, "{:<52} {:>7} ms", format!("leader {fault} to next write, median of {times}"), median.as_millis())?;
                writeln!(f, "{:<52} {:>7} ms", format!("leader {fault} to next write, worst of {times}"), worst.as_millis())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn milliseconds(values: &[u64]) -> Vec<Duration> {
        values.iter().copied().map(Duration::from_millis).collect()
    }

    #[test]
    fn the_table_shows_every_figure() {
        let report = Report {
            ready: Duration::from_millis(2345),
            memory: vec![Memory { name: "master-1".into(), resident_kib: 51_200 }],
            gaps: vec![(Fault::Kill, milliseconds(&[300, 800, 500])), (Fault::CutOff, milliseconds(&[900, 700]))],
        };
        let expected = "\
MEASURE                                                   VALUE
from `trireme up` to ready                                2.3 s
memory of master-1 at rest                               50 MiB
leader killed to next write, median of 3                 500 ms
leader killed to next write, worst of 3                  800 ms
leader cut off to next write, median of 2                800 ms
leader cut off to next write, worst of 2                 900 ms
";
        assert_eq!(report.to_string(), expected);
    }
}

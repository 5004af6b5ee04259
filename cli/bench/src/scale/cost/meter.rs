//! Measures what all masters together use while a load runs.

use anyhow::{Context, Result};
use http::Request;
use kube::Client;
use nix::unistd::Pid;
use tokio::time::Instant;

use super::perf::PerfStat;
use crate::{
    cpu::cpu_seconds,
    measure::report::{Figure, Figures},
    scale::testbed::Testbed,
};

/// The totals of one measurement.
pub struct Usage {
    totals: Figures,
    pub seconds: f64,
}

impl Usage {
    /// The cost of each of `operations`, without what the masters would have used anyway in the same time.
    pub fn per_operation(&self, operations: f64, background: Option<&Usage>) -> Figures {
        let mut figures = Figures::from([(Figure::OperationsPerSecond, operations / self.seconds)]);
        for (figure, total) in &self.totals {
            let anyway = background.map_or(0.0, |background| background.totals[figure] * self.seconds / background.seconds);
            figures.insert(*figure, (total - anyway) / operations);
        }
        figures
    }
}

pub struct Meter {
    pids: Vec<Pid>,
    /// One for each master.
    clients: Vec<Client>,
}

impl Meter {
    pub fn new(testbed: &Testbed) -> Result<Self> {
        let mut pids = Vec::new();
        for (master, pid) in testbed.master_processes() {
            pids.push(Pid::from_raw(pid.with_context(|| format!("{master} has ended"))?));
        }
        Ok(Self { pids, clients: testbed.direct_clients()? })
    }

    pub async fn measure(&self, load: impl Future<Output = Result<()>>) -> Result<Usage> {
        let metrics_before = self.read_metrics().await?;
        let perf = PerfStat::start(&self.pids)?;
        let cpu_before = self.cpu_seconds()?;
        let started = Instant::now();
        load.await?;
        let seconds = started.elapsed().as_secs_f64();
        let cpu_seconds = self.cpu_seconds()? - cpu_before;
        let mut totals = perf.finish()?;
        totals.insert(Figure::ServerCpuMicroseconds, cpu_seconds * 1e6);
        for (figure, after) in self.read_metrics().await? {
            totals.insert(figure, after - metrics_before[&figure]);
        }
        Ok(Usage { totals, seconds })
    }

    fn cpu_seconds(&self) -> Result<f64> {
        self.pids.iter().copied().map(cpu_seconds).sum()
    }

    /// The allocations of all masters, and the store's revision.
    async fn read_metrics(&self) -> Result<Figures> {
        let mut allocations = 0.0;
        let mut revision: f64 = 0.0;
        for client in &self.clients {
            let page = client.request_text(Request::get("/metrics").body(Vec::new())?).await?;
            allocations += metric(&page, "trireme_allocations_total")?;
            revision = revision.max(metric(&page, "etcd_debugging_mvcc_current_revision")?);
        }
        Ok(Figures::from([(Figure::Allocations, allocations), (Figure::Writes, revision)]))
    }
}

fn metric(page: &str, name: &str) -> Result<f64> {
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("a master has no metric {name}"))?.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_background_is_subtracted_for_the_same_time() {
        let idle = Usage { totals: [(Figure::SystemCalls, 100.0)].into(), seconds: 10.0 };
        let busy = Usage { totals: [(Figure::SystemCalls, 1200.0)].into(), seconds: 20.0 };
        assert_eq!(
            busy.per_operation(40.0, Some(&idle)),
            [(Figure::OperationsPerSecond, 2.0), (Figure::SystemCalls, 25.0)].into()
        );
    }
}

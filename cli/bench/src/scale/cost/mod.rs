//! `trireme bench cost`: what one operation costs the masters, at a fixed rate below saturation.
//!
//! Throughput varies by 10% between runs, and under saturation a saving only makes batches smaller. Counts of system calls,
//! messages and allocations at a fixed rate hardly vary, so they show small changes.

pub mod args;
mod meter;
mod perf;

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    Api, Client,
    api::{ObjectMeta, PostParams},
};
use tokio::time::{Instant, sleep, sleep_until};
use trireme_output::remark;

use self::{
    args::{CostArgs, HEARTBEAT_SECONDS},
    meter::{Meter, Usage},
};
use super::{
    limits,
    phases::Run,
    testbed::{Testbed, unused_dir},
};
use crate::measure::{report::Report, select, until_signal};

const LOADS: [&str; 6] = ["idle", "create", "get", "update", "heartbeat", "replace-pod"];
const VALUE_BYTES: usize = 1024;
/// After a start, the masters check their data and the control loops make their first passes.
const SETTLING_TIME: Duration = Duration::from_secs(12);
/// A load that takes this much longer than planned has not kept its rate.
const MAX_DELAY: Duration = Duration::from_secs(2);

/// Even after a failure or a signal, it reports what was measured and deletes the cluster.
pub async fn run(args: CostArgs) -> Result<()> {
    let loads = select(LOADS.to_vec(), &args.only, |load| *load)?;
    let scale = args.to_scale();
    limits::check(&scale)?;
    let dir = unused_dir(&scale)?;
    let mut report = Report::default();
    let outcome = until_signal(async {
        let testbed = Testbed::start(&scale, dir, &[])?;
        let mut benchmark = CostBenchmark { args: &args, loads, meter: Meter::new(&testbed)?, report: &mut report };
        let idle = benchmark.measure_idle().await?;
        benchmark.measure_requests(&testbed.direct_clients()?, &idle).await?;
        let run = Run::new(&scale, &testbed)?;
        run.while_observing(benchmark.measure_nodes(&run, &idle)).await
    })
    .await;
    report.print(args.output)?;
    outcome
}

struct CostBenchmark<'a> {
    args: &'a CostArgs,
    loads: Vec<&'static str>,
    meter: Meter,
    report: &'a mut Report,
}

impl CostBenchmark<'_> {
    fn add(&mut self, load: &str, usage: &Usage, operations: f64, background: Option<&Usage>) {
        if self.loads.contains(&load) {
            remark!("Measured {load}.");
            self.report.add(load, "masters", &[usage.per_operation(operations, background)]);
        }
    }

    async fn wait(&self) -> Result<()> {
        sleep(Duration::from_secs(self.args.seconds)).await;
        Ok(())
    }

    async fn measure_background(&self) -> Result<Usage> {
        sleep(SETTLING_TIME).await;
        self.meter.measure(self.wait()).await
    }

    /// Three masters without nodes. An operation is one second.
    async fn measure_idle(&mut self) -> Result<Usage> {
        let idle = self.measure_background().await?;
        self.add("idle", &idle, idle.seconds, None);
        Ok(idle)
    }

    /// The requests go to all masters in turn. Each one is about another ConfigMap.
    async fn measure_requests(&mut self, clients: &[Client], idle: &Usage) -> Result<()> {
        let verbs = ["create", "get", "update"];
        if !verbs.iter().any(|verb| self.loads.contains(verb)) {
            return Ok(());
        }
        let count = u64::from(self.args.rate) * self.args.seconds;
        let apis: Vec<Api<ConfigMap>> = clients.iter().cloned().map(Api::default_namespaced).collect();
        for verb in verbs {
            let request = async |number: u64| send(&apis[number as usize % apis.len()], verb, number).await;
            let usage = self.meter.measure(at_fixed_rate(self.args.rate, count, request)).await?;
            self.add(verb, &usage, count as f64, Some(idle));
        }
        Ok(())
    }

    /// A heartbeat includes everything else that an idle node causes until its next heartbeat.
    async fn measure_nodes(&mut self, run: &Run<'_>, idle: &Usage) -> Result<()> {
        if !["heartbeat", "replace-pod"].iter().any(|load| self.loads.contains(load)) {
            return Ok(());
        }
        run.register().await?;
        run.fill().await?;
        let with_nodes = self.measure_background().await?;
        let heartbeats = f64::from(self.args.nodes) * with_nodes.seconds / HEARTBEAT_SECONDS as f64;
        self.add("heartbeat", &with_nodes, heartbeats, Some(idle));
        if self.loads.contains(&"replace-pod") {
            let started_before = run.started_pods();
            let usage = self.meter.measure(run.with_churn(self.wait())).await?;
            self.add("replace-pod", &usage, f64::from(run.started_pods() - started_before), Some(&with_nodes));
        }
        Ok(())
    }
}

async fn send(api: &Api<ConfigMap>, verb: &str, number: u64) -> Result<()> {
    let name = format!("cost-{number}");
    let config_map = ConfigMap {
        metadata: ObjectMeta { name: Some(name.clone()), ..ObjectMeta::default() },
        data: Some([("value".to_owned(), format!("{verb:VALUE_BYTES$}"))].into()),
        ..ConfigMap::default()
    };
    match verb {
        "create" => api.create(&PostParams::default(), &config_map).await?,
        "update" => api.replace(&name, &PostParams::default(), &config_map).await?,
        _ => api.get(&name).await?,
    };
    Ok(())
}

/// Starts each request at its time, whether or not the earlier ones have ended.
async fn at_fixed_rate(rate: u32, count: u64, request: impl AsyncFn(u64) -> Result<()>) -> Result<()> {
    let started = Instant::now();
    let time_of = |number: u64| started + Duration::from_secs(number) / rate;
    let due = stream::iter(0..count).then(async |number| {
        sleep_until(time_of(number)).await;
        anyhow::Ok(number)
    });
    due.try_for_each_concurrent(None, |number| request(number)).await?;
    ensure!(time_of(count).elapsed() < MAX_DELAY, "the masters cannot serve {rate} requests a second; lower --rate");
    Ok(())
}

//! Measures the Services of a local cluster: how soon pods on every node reach a pod that becomes ready, and what a connection
//! through a Service costs. The pods are idle: this program is the server and the clients in their networks.

mod api;
mod pod;
pub mod policies;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use clap::Args;
use hdrhistogram::Histogram;
use tokio::runtime::Runtime;
use trireme_output::say;

use self::{
    api::{Api, PORT},
    pod::Pod,
};
use crate::{
    measured_cluster::{MeasuredCluster, binary},
    stopwatch::now,
};

/// Between two changes, so that none waits for the one before.
const PAUSE: Duration = Duration::from_millis(300);
const CONNECTIONS: usize = 3_000;

#[derive(Debug, Args)]
pub struct ServicesArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The numbers of Services to measure with, in ascending order.
    #[arg(long, value_name = "COUNT", value_delimiter = ',', default_value = "1,10,1000,10000")]
    services: Vec<u32>,
    /// How often a pod becomes ready at each of these sizes.
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    times: u32,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 22443)]
    port_base: u16,
}

/// Measures, and prints a line for each number of Services.
///
/// # Errors
/// When the cluster does not start, or a Service does not work. Needs root.
pub fn run(args: &ServicesArgs) -> Result<()> {
    ensure!(args.times > 0 && args.services.is_sorted(), "nothing to measure, or the numbers of Services do not ascend");
    let cluster = MeasuredCluster::start_with_containers(binary(args.binary.as_ref())?, args.port_base, &[])?;
    let runtime = Runtime::new()?;
    let api = Api(runtime.block_on(cluster.client())?);
    let start = |role: &str, node: &str| {
        let name = format!("{role}-{node}-{}", std::process::id());
        let address = runtime.block_on(api.start_pod(&name, node))?;
        Pod::find(name, address)
    };
    let server = start("server", "node-3")?;
    let clients = [start("client", "node-1")?, start("client", "node-2")?, start("client", "node-3")?];
    server.serve(PORT)?;
    let service = (runtime.block_on(api.create_service("measured", Some(&server.name)))?, PORT).into();

    say!("         ready → reachable, ms   connection to the pod, µs   through the Service, µs");
    say!("Services        p50        p99         latency         CPU       latency         CPU");
    let mut existing = 1;
    for count in &args.services {
        runtime.block_on(api.create_services(existing..*count, server.address))?;
        existing = *count;
        let set_ready = |status: &str| runtime.block_on(api.set_ready(&server.name, status));
        let reachable = time_until_reachable(set_ready, &clients, service, args.times)?;
        let [direct, through_service] = clients[0].connect_alternately([(server.address, PORT).into(), service], CONNECTIONS)?;
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        say!(
            "{count:>8} {:>10} {:>10} {:>15.1} {:>11.1} {:>13.1} {:>11.1}",
            reachable.value_at_quantile(0.5),
            reachable.value_at_quantile(0.99),
            micros(direct.latency),
            micros(direct.cpu),
            micros(through_service.latency),
            micros(through_service.cpu),
        );
    }
    Ok(())
}

/// The milliseconds from the request that makes the server ready until the last client has reached it through the Service.
fn time_until_reachable(
    set_ready: impl Fn(&str) -> Result<()>,
    clients: &[Pod],
    service: SocketAddr,
    times: u32,
) -> Result<Histogram<u64>> {
    let mut reachable = Histogram::new(3)?;
    for _ in 0..times {
        set_ready("False")?;
        for client in clients {
            client.wait_until_refused(service)?;
        }
        std::thread::sleep(PAUSE);
        let began = now();
        set_ready("True")?;
        for client in clients {
            client.wait_until_connected(service)?;
        }
        reachable.record(u64::try_from(began.elapsed().as_millis())?)?;
    }
    Ok(reachable)
}

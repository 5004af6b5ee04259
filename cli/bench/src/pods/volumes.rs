//! Measures how soon a pod runs that needs a new volume of the example CSI driver.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Result};
use clap::Args;
use hdrhistogram::Histogram;
use tokio::process::{Child, Command};
use trireme_localcluster::harness::output;

use super::batch::{NODES, Pods, print_start};
use crate::measured_cluster::{MeasuredCluster, binary};

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
const SINGLE_PODS: usize = 20;
const PODS_AT_ONCE: usize = 100;

#[derive(Debug, Args)]
pub struct VolumesArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The directory of the example driver.
    #[arg(long, value_name = "DIR", default_value = "examples/csi")]
    driver: PathBuf,
    /// A Python interpreter with the packages that the driver needs.
    #[arg(long, value_name = "FILE", default_value = "python3")]
    python: PathBuf,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 22443)]
    port_base: u16,
}

/// Measures, and prints a line for each figure.
///
/// # Errors
/// When the cluster, the driver or a pod does not start. Needs root and kubectl.
pub fn run(args: &VolumesArgs) -> Result<()> {
    let cluster = MeasuredCluster::start_with_containers(binary(args.binary.as_ref())?, args.port_base, &[])?;
    let mut kubectl = std::process::Command::new("kubectl");
    kubectl.env("KUBECONFIG", cluster.local.layout().kubeconfig());
    output(kubectl.args(["apply", "--filename"]).arg(args.driver.join("driver.yaml")))?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let _driver = start_driver(args, &cluster)?;
        let pods = Pods::new(cluster.client().await?).with_claims_of("zonal");
        // These also wait until the driver has registered.
        pods.start(NODES.len(), &NODES).await?;
        let mut delays = Histogram::new(3)?;
        for _ in 0..SINGLE_PODS {
            delays.add(pods.start(1, &NODES).await?)?;
        }
        print_start("one pod with a new claim", &delays);
        pods.delete_all().await?;
        print_start(
            &format!("{PODS_AT_ONCE} at once on three nodes, each with a new claim"),
            &pods.start(PODS_AT_ONCE, &NODES).await?,
        );
        pods.delete_all().await.map(drop)
    })
}

/// The processes end when they are dropped.
fn start_driver(args: &VolumesArgs, cluster: &MeasuredCluster) -> Result<Vec<Child>> {
    let layout = cluster.local.layout();
    let log = File::create(layout.root().join("driver.log"))?;
    let start = |program: &str, arguments: &[&Path]| {
        let mut command = Command::new(&args.python);
        command.arg(args.driver.join(program)).arg("--storage").arg(layout.root().join("disks")).args(arguments);
        command.env("KUBECONFIG", layout.kubeconfig()).env("NO_PROXY", "*").stdin(Stdio::null()).stdout(log.try_clone()?);
        command.kill_on_drop(true).spawn().with_context(|| format!("cannot run {}", args.python.display()))
    };
    let mut processes = vec![start("controller.py", &[])?];
    for (node, zone) in NODES.into_iter().zip(ZONES) {
        let dir = layout.process(node).join("pods");
        let flags = ["--node", node, "--zone", zone, "--kubelet-dir"].map(Path::new);
        processes.push(start("node.py", &[&flags[..], &[&dir]].concat())?);
    }
    Ok(processes)
}

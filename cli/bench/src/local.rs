//! The benchmarks that start what they measure on this machine, and use threads as they like.

use clap::Subcommand;

use crate::{bare_write, cluster, compare_etcd, dns, gateway, growth, pods, pull, services, zones};

#[derive(Debug, Subcommand)]
pub enum LocalBenchmark {
    /// Measure only the messages and disk syncs of a replicated write, which is the lowest latency that this machine allows.
    BareWrite(bare_write::BareWriteArgs),
    /// Measure a local cluster: start-up, memory, and failover of the leader.
    Cluster(cluster::ClusterArgs),
    /// Measure the store side by side with etcd.
    CompareEtcd(compare_etcd::CompareEtcdArgs),
    /// Measure the cluster's DNS server side by side with dnsmasq.
    Dns(dns::DnsArgs),
    /// Measure the gateway's proxy side by side with nginx and Traefik.
    Gateway(gateway::GatewayArgs),
    /// Measure how the masters' CPU time grows with the number of CRDs, namespaces and endpoints.
    Growth(growth::GrowthArgs),
    /// Measure the start-up time, deletion time and idle cost of real pods. Needs root.
    Pods(pods::plain::PodsArgs),
    /// Measure how quickly network policies take effect, and their cost for each connection. Needs root.
    Policies(services::policies::PoliciesArgs),
    /// Measure the pull of a large image side by side with containerd. Needs root.
    Pull(pull::PullArgs),
    /// Only pull an image, for `pull`.
    #[command(hide = true)]
    PullOnce(pull::PullOnceArgs),
    /// Measure how quickly a ready pod is reachable through a Service, and the cost of a connection. Needs root.
    Services(services::ServicesArgs),
    /// Run only the DNS server, for `dns`.
    #[command(hide = true)]
    ServeNames(dns::ServeNamesArgs),
    /// Measure the start-up time of pods that need a new volume from the example CSI driver. Needs root.
    Volumes(pods::volumes::VolumesArgs),
    /// Measure what clients see when a zone or a machine fails, and how quickly pods move away and back. Needs root.
    Zones(zones::ZonesArgs),
}

impl LocalBenchmark {
    /// Runs the benchmark and prints a report. Not for a thread of an async runtime.
    ///
    /// # Errors
    /// When what it measures does not start, or fails.
    pub fn run(&self) -> anyhow::Result<()> {
        match self {
            Self::BareWrite(args) => bare_write::run(args),
            Self::Cluster(args) => cluster::run(args),
            Self::CompareEtcd(args) => compare_etcd::run(args),
            Self::Dns(args) => dns::run(args),
            Self::Gateway(args) => gateway::run(args),
            Self::Growth(args) => growth::run(args),
            Self::Pods(args) => pods::plain::run(args),
            Self::Policies(args) => services::policies::run(args),
            Self::Pull(args) => pull::run(args),
            Self::PullOnce(args) => pull::pull_once(args),
            Self::Services(args) => services::run(args),
            Self::ServeNames(args) => dns::serve_names(args),
            Self::Volumes(args) => pods::volumes::run(args),
            Self::Zones(args) => zones::run(args),
        }
    }
}

//! `trireme-bench`: starts local clusters on this machine and measures them. The `bench` targets of the Makefile run it.

#![forbid(unsafe_code)]

mod bare_write;
mod cluster;
mod compare_etcd;
mod curl;
mod dns;
mod growth;
mod local_api;
mod pods;
mod pull;
mod services;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Benchmarks of local clusters.
#[derive(Debug, Parser)]
#[command(name = "trireme-bench")]
struct Cli {
    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Measure the Kubernetes API of three local masters.
    Api(local_api::LocalApiArgs),
    /// Measure the messages and syncs of a replicated write alone: the lowest latency that this machine allows.
    BareWrite(bare_write::BareWriteArgs),
    /// Measure a local cluster: start-up, memory, and fail-over of the leader.
    Cluster(cluster::ClusterArgs),
    /// Measure the store side by side with etcd.
    CompareEtcd(compare_etcd::CompareEtcdArgs),
    /// Measure the cluster's DNS server side by side with dnsmasq.
    Dns(dns::DnsArgs),
    /// Measure how the masters' processor time grows with definitions, namespaces and endpoints.
    Growth(growth::GrowthArgs),
    /// Measure how soon real pods run, how soon they are gone, and what idle ones cost. Needs root.
    Pods(pods::PodsArgs),
    /// Measure the pull of a large image side by side with containerd. Needs root.
    Pull(pull::PullArgs),
    /// Only pull an image, for `pull`.
    #[command(hide = true)]
    PullOnce(pull::PullOnceArgs),
    /// Measure Services: how soon a ready pod is reachable, and what a connection costs. Needs root.
    Services(services::ServicesArgs),
    /// Run only the DNS server, for `dns`.
    #[command(hide = true)]
    ServeNames(dns::ServeNamesArgs),
}

fn main() -> ExitCode {
    let result = match Cli::parse().benchmark {
        Benchmark::Api(args) => local_api::run(&args),
        Benchmark::BareWrite(args) => bare_write::run(&args),
        Benchmark::Cluster(args) => cluster::run(&args),
        Benchmark::CompareEtcd(args) => compare_etcd::run(&args),
        Benchmark::Dns(args) => dns::run(&args),
        Benchmark::Growth(args) => growth::run(&args),
        Benchmark::Pods(args) => pods::run(&args),
        Benchmark::Pull(args) => pull::run(&args),
        Benchmark::PullOnce(args) => pull::pull_once(&args),
        Benchmark::Services(args) => services::run(&args),
        Benchmark::ServeNames(args) => dns::serve_names(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("trireme-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

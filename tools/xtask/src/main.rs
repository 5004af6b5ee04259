//! `cargo xtask`: chores that would otherwise be long shell scripts, one subcommand each.
//!
//! This crate owns the RocksDB archive cache, the list of Debian packages for building and testing, and the tests of the
//! workspace's own rules (`floors.rs`, `circles.rs`, `sources.rs`). It imports neither RocksDB nor any crate of the workspace, so
//! that it builds in seconds. Start at [`Task`].

#![forbid(unsafe_code)]

#[cfg(test)]
mod build_environment;
#[cfg(test)]
mod circles;
mod clients;
mod console;
mod demo_image;
mod deny;
mod docs;
#[cfg(test)]
mod field_paths;
#[cfg(test)]
mod floors;
#[cfg(test)]
mod formats;
mod go;
mod guest;
mod image_archive;
mod images;
mod kubelet;
#[cfg(test)]
mod links;
mod pack;
mod packages;
mod pgo;
mod portable;
mod process;
mod released;
mod rocksdb;
mod ruff;
mod slowest;
#[cfg(test)]
mod sources;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Chores of the Trireme project.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask")]
struct Cli {
    #[command(subcommand)]
    task: Task,
}

#[derive(Debug, Subcommand)]
enum Task {
    /// Compile RocksDB once for this machine, and print the directory of the archive for ROCKSDB_LIB_DIR.
    Rocksdb(rocksdb::RocksdbArgs),
    /// Install the packages for a purpose that are missing on this machine.
    Packages(packages::PackagesArgs),
    /// Run npm's scripts for the console's page, such as `build` and `check`.
    Console(console::ConsoleArgs),
    /// Check the licences and sources of dependencies with cargo-deny, which is installed into the cache if it is missing.
    Deny,
    /// Lint the Python files with Ruff, which is installed into the cache if it is missing.
    Ruff,
    /// Lint the Go programs of the tests. Go is installed into the cache if it is missing.
    Go,
    /// Build the manual into bin/docs with mdBook, which is installed into the cache if it is missing.
    Docs,
    /// Show the slowest crates of the last `cargo build --timings`, and the slowest tests of the last run of nextest.
    Slowest,
    /// Build a small image from this machine's busybox, to try a cluster with.
    DemoImage(demo_image::DemoImageArgs),
    /// Build images of real applications from packages, and print the paths of their archives.
    Images(images::ImagesArgs),
    /// Install the package fence-agents, whose `fence_dummy` powers a node off in a test.
    FenceAgents,
    /// Install a kubelet with containerd and runc into the cache, to compare our node agent with.
    Kubelet,
    /// Install kube-apiserver and kube-controller-manager, which are a member in the tests of the federation, into the cache.
    Kubernetes,
    /// Install moto, which stands in for S3 and EC2, into the cache.
    Moto,
    /// Install Traefik, which the gateway is tested and measured beside, into the cache.
    Traefik,
    /// Install oauth2-proxy, which a test of the gateway logs in with, into the cache.
    Oauth2Proxy,
    /// Build the binaries of the releases into the cache, to test upgrades.
    Released,
    /// Run a command in a guest with cgroup v2, systemd, swap and AppArmor.
    Guest(guest::GuestArgs),
    /// Build the release binary twice: to profile its benchmarks, and to optimize it with that profile.
    Pgo(pgo::PgoArgs),
    /// Run cargo with compilers whose programs run on every supported distribution, for x86-64 or arm64.
    Portable(portable::PortableArgs),
    /// Make a .deb, an .rpm and a tarball of a binary that `portable` has built.
    Pack(pack::PackArgs),
}

fn main() -> ExitCode {
    let result = match Cli::parse().task {
        Task::Rocksdb(args) => rocksdb::run(&args),
        Task::Packages(args) => packages::run(&args),
        Task::Console(args) => console::run(&args),
        Task::Deny => deny::run(),
        Task::Ruff => ruff::run(),
        Task::Go => go::lint(),
        Task::Docs => docs::run(),
        Task::Slowest => slowest::run(),
        Task::DemoImage(args) => demo_image::run(&args),
        Task::Images(args) => images::run(&args),
        Task::FenceAgents => packages::provide_file("/usr/sbin/fence_dummy", "fence-agents"),
        Task::Kubelet => kubelet::run(),
        Task::Kubernetes => packages::provide_program("etcd", "etcd-server").and_then(|_| clients::install_kubernetes()),
        Task::Moto => clients::install_moto(),
        Task::Traefik => clients::install_traefik(),
        Task::Oauth2Proxy => clients::install_oauth2_proxy(),
        Task::Released => released::run(),
        Task::Guest(args) => guest::run(&args),
        Task::Pgo(args) => pgo::run(&args),
        Task::Portable(args) => portable::run(&args),
        Task::Pack(args) => pack::run(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

//! Compares the cluster's DNS server with dnsmasq: the same names, the same client, in alternating rounds.

mod client;
mod servers;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use clap::Args;
use trireme_output::say;

use self::{
    client::{Measured, measure},
    servers::Server,
};

/// How often each server is measured. The best round counts, as other programs only make it slower.
const ROUNDS: usize = 3;

#[derive(Debug, Args)]
pub struct DnsArgs {
    /// The first port that the servers use.
    #[arg(long, value_name = "PORT", default_value_t = 21553)]
    port_base: u16,
    /// The number of Services.
    #[arg(long, default_value_t = 10_000)]
    services: u32,
    /// How long each round takes.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// How many queries wait for their responses at the same time.
    #[arg(long, default_value_t = 32)]
    concurrent: u16,
}

#[derive(Debug, Args)]
pub struct ServeNamesArgs {
    names: PathBuf,
    address: SocketAddr,
}

/// Runs only the server, with the names of a file.
pub fn serve_names(args: &ServeNamesArgs) -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    match runtime.block_on(trireme_network::dns::serve_saved_names(&args.names, args.address))? {}
}

/// Measures both servers, and prints a line for each.
pub fn run(args: &DnsArgs) -> Result<()> {
    ensure!(!cfg!(debug_assertions), "this build is not optimised, but dnsmasq is: run `make bench-dns`");
    ensure!(args.services > 0 && args.concurrent > 0, "without Services and queries there is nothing to measure");
    let dir = std::env::temp_dir().join(format!("trireme-bench-dns-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let servers =
        [Server::trireme(&dir, args.port_base, args.services)?, Server::dnsmasq(&dir, args.port_base + 1, args.services)?];
    let mut best: [Option<Measured>; 2] = [None, None];
    for _ in 0..ROUNDS {
        for (server, best) in servers.iter().zip(&mut best) {
            let measured = measure(server.address, args.services, args.concurrent, Duration::from_secs(args.seconds))?;
            if best.as_ref().is_none_or(|best| measured.per_second > best.per_second) {
                *best = Some(measured);
            }
        }
    }
    say!("{:<10} {:>12} {:>10} {:>10}", "", "answers/s", "p50", "p99");
    for (server, best) in servers.iter().zip(best.into_iter().flatten()) {
        say!("{:<10} {:>12.0} {:>7} µs {:>7} µs", server.name, best.per_second, best.p50_micros, best.p99_micros);
    }
    drop(servers);
    std::fs::remove_dir_all(&dir)?;
    Ok(())
}

//! Compares the gateway's proxy with nginx and Traefik: the same routes, backend, certificate and client, in alternating rounds.
//! Each writes its access log, and tells the backend the client's address.

mod load;
mod proxies;

use std::{net::SocketAddr, path::PathBuf};

use anyhow::{Result, ensure};
use clap::Args;
use trireme_output::{remark, say};

use self::{
    load::{Measured, measure},
    proxies::Setup,
};
use crate::{measured_cluster::binary, memory::peak_resident_kib};

/// The best round counts, as other programs only make a proxy slower.
const ROUNDS: usize = 3;

#[derive(Debug, Args)]
pub struct GatewayArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The path of Traefik's binary [default: do not measure Traefik].
    #[arg(long, value_name = "FILE")]
    traefik: Option<PathBuf>,
    /// The numbers of routes to measure with. Each route has its own host name, and requests go to them round robin.
    #[arg(long, value_name = "COUNT", value_delimiter = ',', default_value = "1,5000")]
    routes: Vec<u32>,
    /// How long each round takes.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    #[arg(long, value_name = "COUNT", default_value_t = 64)]
    connections: u32,
    /// The first port that the servers use.
    #[arg(long, value_name = "PORT", default_value_t = 21580)]
    port_base: u16,
}

pub fn run(args: &GatewayArgs) -> Result<()> {
    ensure!(!args.routes.contains(&0) && args.connections > 0, "without routes and connections there is nothing to measure");
    if cfg!(debug_assertions) && args.binary.is_none() {
        remark!("This build is hardly optimised, but the others are: run `make bench-gateway`.");
    }
    let dir = std::env::temp_dir().join(format!("trireme-bench-gateway-{}", std::process::id()));
    let measured = compare(args, &Setup::new(&dir, args.port_base)?);
    std::fs::remove_dir_all(&dir)?;
    measured
}

fn compare(args: &GatewayArgs, setup: &Setup) -> Result<()> {
    let _backend = setup.backend()?;
    say!("{:>6} {:<4} {:<8} {:>11} {:>9} {:>9} {:>8}", "routes", "TLS", "", "requests/s", "of nginx", "p99, ms", "MiB");
    for routes in args.routes.iter().copied() {
        let mut proxies = vec![setup.nginx(routes)?, setup.trireme(&binary(args.binary.as_ref())?, routes)?];
        proxies.extend(args.traefik.as_deref().map(|program| setup.traefik(program, routes)).transpose()?);
        for scheme in ["http", "https"] {
            let mut best = vec![Measured::default(); proxies.len()];
            for _ in 0..ROUNDS {
                for (proxy, best) in proxies.iter().zip(&mut best) {
                    let address: SocketAddr = if scheme == "http" { proxy.plain } else { proxy.secure };
                    let measured =
                        measure(&setup.dir, &format!("{scheme}://{address}/"), routes, args.connections, args.seconds)?;
                    if measured.per_second > best.per_second {
                        *best = measured;
                    }
                }
            }
            for (proxy, Measured { per_second, p99_micros }) in proxies.iter().zip(&best) {
                let has_tls = if scheme == "http" { "no" } else { "yes" };
                let ratio = per_second / best[0].per_second;
                let mebibytes = peak_resident_kib(proxy.pid())? / 1024;
                say!(
                    "{routes:>6} {has_tls:<4} {:<8} {per_second:>11.0} {ratio:>9.2} {:>9.1} {mebibytes:>8}",
                    proxy.name,
                    p99_micros / 1000.0
                );
            }
        }
    }
    Ok(())
}

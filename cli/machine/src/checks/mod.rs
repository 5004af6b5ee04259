//! What `trireme doctor` checks. `init` and `join` run the same checks before they change anything.

mod disk;
mod finding;
mod kernel;
mod network;
mod pods;

use std::{net::SocketAddr, path::Path, sync::Arc};

use trireme_admin::{
    installed::{self, PKI},
    split_brain,
};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{Certificate, KeyDir},
    tls,
};

pub use self::{
    finding::{Finding, Level},
    network::{clock_offset, ports},
    pods::network as pod_network,
};
use crate::{
    description::{Description, Role},
    known_masters::NodeMasters,
    readiness,
    services::{Service, has_systemd},
    settings::{self, Chosen},
};

/// Of a machine that is in no cluster yet, and will have these settings.
pub async fn of_new(role: Role, settings: &Chosen) -> Vec<Finding> {
    let mut findings = of_any(role, settings).await;
    findings.push(network::ports(role));
    findings.push(Finding::unknown(
        "network",
        "this machine is in no cluster; `trireme join` tests the connections in both directions",
    ));
    findings
}

pub async fn of_installed(description: &Description) -> Vec<Finding> {
    let machine = &description.machine;
    let settings = Chosen::of_this_machine().unwrap_or_default();
    let mut findings = of_any(machine.role, &settings).await;
    findings.push(network::own_address(machine, &settings).await);
    for service in machine.role.services() {
        findings.push(match readiness::check_running(*service).await {
            Ok(()) => Finding::fine(service.name(), "runs"),
            Err(error) => Finding::failure(service.name(), error.to_string()),
        });
    }
    findings.push(certificates());
    let masters: Vec<SocketAddr> = if machine.role.is_voter() {
        installed::masters().unwrap_or_default().iter().map(installed::Master::api).collect()
    } else {
        let known = NodeMasters::new(&settings::list(&settings.node, "masters"), &Service::Node.data_dir());
        known.last_serving().iter().filter_map(|master| master.parse().ok()).collect()
    };
    let of_master = async {
        if machine.role.has_master() { vec![one_cluster(&masters).await, network::machines().await] } else { Vec::new() }
    };
    let of_node = async {
        if machine.role.has_node() { vec![pods::network(machine).await, pods::api_service(&settings).await] } else { Vec::new() }
    };
    let others = masters.iter().filter(|master| master.ip() != machine.address);
    let of_others = futures::future::join_all(others.map(|master| network::master(*master, description)));
    let (of_master, of_others, of_node) = tokio::join!(of_master, of_others, of_node);
    [findings, of_master, of_others, of_node].concat()
}

pub async fn of_any(role: Role, settings: &Chosen) -> Vec<Finding> {
    let mut findings = Vec::new();
    if role.has_node() {
        let disabled = settings::list(&settings.node, "disable");
        findings.extend([kernel::version(), kernel::cgroups(), kernel::overlay().await, network::nftables(&disabled).await]);
    }
    findings.extend([network::firewall(role).await, kernel::clock().await]);
    findings.extend(disk::space(role.services().iter().map(|service| settings.data_dir(*service))));
    if role.is_voter() {
        findings.push(disk::sync_time(&settings.data_dir(Service::Master)).await);
    }
    findings.push(if has_systemd() {
        Finding::fine("systemd", "runs")
    } else {
        Finding::warning(
            "systemd",
            "does not run, so nothing restarts Trireme after a crash or a reboot; run this command again then",
        )
    });
    findings
}

async fn one_cluster(masters: &[SocketAddr]) -> Finding {
    const CHECK: &str = "cluster";
    let checking = async { split_brain::check(masters, &Arc::new(tls::client(&installed::admin_paths()?)?)).await };
    match checking.await {
        Ok(()) => Finding::fine(CHECK, "the masters that respond have one history, and at most one leader"),
        Err(error) => Finding::failure(CHECK, format!("{error:#}")),
    }
}

fn certificates() -> Finding {
    const CHECK: &str = "certificates";
    let files = KeyDir::new(Path::new(PKI));
    let now = SystemClock.now();
    let read = |name: &String| Certificate::parse(&files.read(name)?.certificate);
    let all = files.names().and_then(|names| names.iter().map(read).collect::<anyhow::Result<Vec<_>>>());
    match all.map(|all| all.into_iter().min_by_key(|certificate| certificate.not_after)) {
        Err(error) => Finding::failure(CHECK, format!("{error:#}")),
        Ok(None) => Finding::failure(CHECK, format!("{PKI} has no certificates; run `trireme init` or `trireme join` again")),
        Ok(Some(first)) if first.left_seconds(now) <= 0 => Finding::failure(
            CHECK,
            format!("a certificate expired at {}; `trireme logs` says why it is not renewed", first.not_after),
        ),
        Ok(Some(first)) => Finding::fine(CHECK, format!("the first one expires at {}", first.not_after)),
    }
}

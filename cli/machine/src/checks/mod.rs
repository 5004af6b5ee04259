//! What `trireme doctor` checks. `init` and `join` run the same checks before they change anything.

mod disk;
mod finding;
mod kernel;
mod network;

use std::{net::SocketAddr, path::Path, sync::Arc};

use trireme_admin::{
    installed::{self, PKI},
    split_brain,
};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{Certificate, KeyFolder},
    tls,
};

pub use self::{
    finding::{Finding, Level},
    network::clock_offset,
};
use crate::{
    description::{Description, Role},
    readiness,
    services::{Service, has_systemd},
    settings,
};

/// Of a machine that is in no cluster yet. `disabled` are the parts that its node will not run.
pub async fn of_new(role: Role, disabled: &[String]) -> Vec<Finding> {
    let mut findings = of_any(role, disabled).await;
    findings.push(network::ports(role));
    findings
}

pub async fn of_installed(description: &Description) -> Vec<Finding> {
    let machine = &description.machine;
    let disabled = settings::read(Service::Node).map(|settings| settings::list(&settings, "disable")).unwrap_or_default();
    let mut findings = of_any(machine.role, &disabled).await;
    for service in machine.role.services() {
        findings.push(match readiness::check_running(*service).await {
            Ok(()) => Finding::fine(service.name(), "runs"),
            Err(error) => Finding::failure(service.name(), error.to_string()),
        });
    }
    findings.push(certificates());
    let masters: Vec<SocketAddr> = if machine.role.has_master() {
        installed::masters().unwrap_or_default().iter().map(installed::Master::api).collect()
    } else {
        readiness::masters_of_node().unwrap_or_default().iter().filter_map(|master| master.parse().ok()).collect()
    };
    if machine.role.has_master() {
        findings.push(one_cluster(&masters).await);
    }
    let others = masters.into_iter().filter(|master| master.ip() != machine.address);
    findings.extend(futures::future::join_all(others.map(|master| network::master(master, machine.role))).await);
    findings
}

async fn of_any(role: Role, disabled: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if role.has_node() {
        findings.extend([kernel::version(), kernel::cgroups(), kernel::overlay().await, network::nftables(disabled).await]);
    }
    findings.extend([network::firewall(role).await, kernel::clock().await, disk::space()]);
    if role.has_master() {
        findings.push(disk::sync_time().await);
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
    let files = KeyFolder::new(Path::new(PKI));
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

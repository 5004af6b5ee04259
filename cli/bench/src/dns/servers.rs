//! The measured servers, each a process with the same names and addresses.

use std::{
    fmt::Write,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result};
use trireme_output::remark;

/// Dropping it kills the process.
pub struct Server {
    pub name: &'static str,
    pub address: SocketAddr,
    process: Child,
}

/// The name of a Service.
pub fn service_name(number: u32) -> String {
    format!("service-{number}.default.svc.cluster.local")
}

fn cluster_ip(number: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 96, 1, 0)) + number)
}

impl Server {
    pub fn trireme(dir: &Path, port: u16, services: u32) -> Result<Server> {
        let services: serde_json::Map<String, serde_json::Value> = (0..services)
            .map(|number| {
                let target = serde_json::json!({ "target": { "addresses": [cluster_ip(number)] }, "ports": ["http/tcp/80"] });
                (format!("service-{number}.default"), target)
            })
            .collect();
        let names = serde_json::json!({ "format": 1, "namespaces": ["default"], "services": services, "slices": {} });
        let file = dir.join("names.json");
        std::fs::write(&file, serde_json::to_vec(&names)?)?;
        let mut command = Command::new(std::env::current_exe()?);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        command.args(["bench", "serve-names"]).arg(&file).arg(address.to_string());
        Server::start("trireme", address, &mut command)
    }

    pub fn dnsmasq(dir: &Path, port: u16, services: u32) -> Result<Server> {
        let mut hosts = String::new();
        for number in 0..services {
            writeln!(hosts, "{} {}", cluster_ip(number), service_name(number))?;
        }
        let file = dir.join("hosts");
        std::fs::write(&file, hosts)?;
        let mut command = Command::new("dnsmasq");
        command.args(["--keep-in-foreground", "--conf-file=/dev/null", "--user=root", "--pid-file="]);
        command.args(["--no-resolv", "--no-hosts", "--bind-interfaces", "--listen-address=127.0.0.1", "--local-ttl=30"]);
        command.arg(format!("--port={port}")).arg(format!("--addn-hosts={}", file.display()));
        Server::start("dnsmasq", SocketAddr::from((Ipv4Addr::LOCALHOST, port)), &mut command)
            .context("is the package dnsmasq-base installed?")
    }

    fn start(name: &'static str, address: SocketAddr, command: &mut Command) -> Result<Server> {
        let process = command.stdin(Stdio::null()).spawn().with_context(|| format!("cannot start {name}"))?;
        Ok(Server { name, address, process })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let ended = self.process.kill().and_then(|()| self.process.wait());
        if let Err(error) = ended {
            remark!("failed to stop {}: {error}", self.name);
        }
    }
}

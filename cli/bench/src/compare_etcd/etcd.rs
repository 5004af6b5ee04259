//! Three members of etcd.

use std::{
    fs::{self, File},
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result};
use trireme_localcluster::harness::{TestCa, output};
use trireme_output::remark;
use trireme_transport::certificates::TlsPaths;

use super::health::wait_until_healthy;

/// So large that no run fills it.
const QUOTA_BYTES: u64 = 8 << 30;

struct Member {
    name: String,
    client_url: String,
    peer_url: String,
    /// The directory with its certificates.
    pki: PathBuf,
}

/// The running members. Dropping it kills them.
pub struct Etcd {
    dir: PathBuf,
    /// The directory of the CA.
    pki: PathBuf,
    version: String,
    members: Vec<Member>,
    running: Vec<Child>,
}

impl Etcd {
    /// Starts three members with certificates from `ca`, and waits until they serve.
    pub fn start(ca: &TestCa, dir: PathBuf, port_base: u16) -> Result<Self> {
        fs::create_dir_all(&dir)?;
        let version = output(Command::new("etcd").arg("--version"))?;
        let version = version.lines().next().and_then(|line| line.split_whitespace().last()).context("etcd prints no version")?;
        let members = (0..3).map(|number| {
            let name = format!("etcd-{number}");
            Ok(Member {
                client_url: format!("https://127.0.0.1:{}", port_base + 2 * number),
                peer_url: format!("https://127.0.0.1:{}", port_base + 2 * number + 1),
                pki: ca.issue_master(&name, "etcd", IpAddr::V4(Ipv4Addr::LOCALHOST))?,
                name,
            })
        });
        let members = members.collect::<Result<Vec<_>>>()?;
        let pki = ca.dir().to_owned();
        let mut etcd = Self { dir, pki, version: format!("etcd-{version}"), members, running: Vec::new() };
        etcd.restart()?;
        Ok(etcd)
    }

    /// Starts all members with the data that they have, and waits until all serve.
    pub fn restart(&mut self) -> Result<()> {
        let initial: Vec<String> = self.members.iter().map(|member| format!("{}={}", member.name, member.peer_url)).collect();
        for member in &self.members {
            let api = TlsPaths::in_dir(&member.pki, "api");
            let peer = TlsPaths::in_dir(&member.pki, "peer");
            let mut command = Command::new("etcd");
            command.args(["--name", &member.name, "--initial-cluster", &initial.join(","), "--log-level", "error"]);
            command.args(["--listen-client-urls", &member.client_url, "--advertise-client-urls", &member.client_url]);
            command.args(["--listen-peer-urls", &member.peer_url, "--initial-advertise-peer-urls", &member.peer_url]);
            command.args(["--client-cert-auth", "--peer-client-cert-auth"]);
            command.arg("--quota-backend-bytes").arg(QUOTA_BYTES.to_string());
            command.arg("--data-dir").arg(self.dir.join(&member.name));
            command
                .arg("--trusted-ca-file")
                .arg(&api.ca)
                .arg("--cert-file")
                .arg(&api.certificate)
                .arg("--key-file")
                .arg(&api.key);
            command.arg("--peer-trusted-ca-file").arg(&peer.ca);
            command.arg("--peer-cert-file").arg(&peer.certificate).arg("--peer-key-file").arg(&peer.key);
            let log = File::create(self.dir.join(format!("{}.log", member.name)))?;
            let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
            self.running.push(child.context("cannot start etcd; is etcd-server installed?")?);
        }
        wait_until_healthy(&self.urls(), &self.pki)
    }

    /// Kills every member at once.
    pub fn kill(&mut self) -> Result<()> {
        for child in &mut self.running {
            child.kill()?;
        }
        for mut child in self.running.drain(..) {
            child.wait()?;
        }
        Ok(())
    }

    pub fn urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client_url.clone()).collect()
    }

    /// `etcd-` and the version.
    pub fn version(&self) -> &str {
        &self.version
    }

    pub fn pids(&self) -> Vec<i64> {
        self.running.iter().map(|child| i64::from(child.id())).collect()
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            remark!("failed to kill the members of etcd: {error:#}");
        }
    }
}

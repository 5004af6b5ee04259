//! The processes of a run: a master and a fleet of hollow nodes in each zone.

use std::{
    cell::RefCell,
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use kube::Client;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use trireme_controlloop::client;
use trireme_localcluster::{
    harness::{MasterStatus, output},
    launch::own_path,
    layout::last_line,
};
use trireme_output::remark;
use trireme_placement::zones::ProbeReport;
use trireme_transport::{certificates::admin_paths, tls};

use super::args::ScaleArgs;
use crate::measured_cluster::MeasuredCluster;

/// The directory for the cluster.
///
/// # Errors
/// When it has anything in it.
pub fn unused_dir(args: &ScaleArgs) -> Result<PathBuf> {
    let temporary = std::env::temp_dir().join(format!("trireme-scale-{}", std::process::id()));
    let dir = std::path::absolute(args.cluster_dir.as_ref().unwrap_or(&temporary))?;
    let is_unused = !dir.exists() || dir.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    ensure!(is_unused, "{} is not an empty directory, and the benchmark would delete it; specify a new one", dir.display());
    Ok(dir)
}

/// Dropping it ends the processes and deletes the cluster's directory.
pub struct Testbed {
    pub zones: Vec<String>,
    /// The API address of each zone's master.
    addresses: Vec<String>,
    /// As of the last change of a master.
    masters: RefCell<Vec<MasterStatus>>,
    fleets: RefCell<Vec<Child>>,
    pub cluster: MeasuredCluster,
}

impl Testbed {
    /// Starts the masters. `variables` are settings that they inherit from `trireme up`.
    pub fn start(args: &ScaleArgs, dir: PathBuf, variables: &[(&str, &str)]) -> Result<Self> {
        let zones = args.zone_names();
        let names = zones.join(",");
        let port = args.port_base;
        let grace = args.node_grace_seconds;
        let flags = format!("--masters={} --zones={names} --port-base={port} --node-grace-seconds={grace}", args.zones);
        let flags: Vec<&str> = flags.split(' ').chain(["--nodes=0", "--runtime=hollow", "--netns=none"]).collect();
        let cluster = MeasuredCluster::start_with_variables(own_path()?, dir, &flags, variables)?;
        let masters = cluster.wait_until_healthy()?;
        let addresses = masters.iter().map(|master| master.api.to_string()).collect();
        Ok(Self { zones, addresses, masters: masters.into(), fleets: RefCell::default(), cluster })
    }

    pub fn start_fleets(&self, args: &ScaleArgs) -> Result<()> {
        let layout = self.cluster.local.layout();
        let mut first = 0;
        for (number, zone) in (0..).zip(&self.zones) {
            let nodes = args.nodes_in_zone(number);
            let mut command = Command::new(self.cluster.local.binary());
            command.args(["bench", "fleet", "--zone", zone, "--authority-dir"]).arg(layout.pki());
            command.arg(format!("--masters={}", self.masters_from(number as usize).join(",")));
            command.args([format!("--first={first}"), format!("--nodes={nodes}")]);
            command.arg(format!("--heartbeat-seconds={}", args.node_grace_seconds / 4));
            command.args(args.node_events.then_some("--events"));
            let log = File::create(self.fleet_log(zone))?;
            self.fleets.borrow_mut().push(command.stdin(Stdio::piped()).stderr(log).spawn().context("cannot start a fleet")?);
            first += nodes;
        }
        Ok(())
    }

    fn fleet_log(&self, zone: &str) -> PathBuf {
        self.cluster.local.layout().root().join(format!("fleet-{zone}.log"))
    }

    /// Keeps the logs after a failure. `report` is the path of the report without its extension.
    pub fn save_logs_beside(&self, report: &Path) {
        let dir = format!("{}-logs", report.display());
        match self.save_logs(Path::new(&dir)) {
            Ok(()) => remark!("The logs of the cluster are in {dir}."),
            Err(error) => remark!("failed to copy the logs of the cluster to {dir}: {error:#}"),
        }
    }

    /// Copies the log of each master and fleet into a directory.
    fn save_logs(&self, dir: &Path) -> Result<()> {
        let layout = self.cluster.local.layout();
        let masters = layout.process_names().into_iter().map(|name| (layout.process_log(&name), name));
        let fleets = self.zones.iter().map(|zone| (self.fleet_log(zone), format!("nodes-of-{zone}")));
        std::fs::create_dir_all(dir)?;
        for (log, name) in masters.chain(fleets).filter(|(log, _)| log.exists()) {
            std::fs::copy(log, dir.join(format!("{name}.log")))?;
        }
        Ok(())
    }

    fn masters_from(&self, zone: usize) -> Vec<String> {
        let mut addresses = self.addresses.clone();
        addresses.rotate_left(zone);
        addresses
    }

    /// An administrator's client that prefers the master of a zone.
    pub fn client(&self, zone: usize) -> Result<Client> {
        self.connect(self.masters_from(zone))
    }

    /// For each master, an administrator's client that never goes to another one.
    pub fn direct_clients(&self) -> Result<Vec<Client>> {
        self.addresses.iter().map(|address| self.connect(vec![address.clone()])).collect()
    }

    fn connect(&self, masters: Vec<String>) -> Result<Client> {
        client::connect(masters, tls::client(&admin_paths(&self.cluster.local.layout().pki()))?)
    }

    /// The name and the process id of each master, in the order of [`Testbed::direct_clients`].
    pub fn master_processes(&self) -> Vec<(String, Option<i32>)> {
        self.masters.borrow().iter().map(|master| (master.process.name.clone(), master.process.pid)).collect()
    }

    /// The name and the id of each process that runs, including this one.
    pub fn processes(&self) -> Vec<(String, Pid)> {
        let masters = self.masters.borrow();
        let fleets = self.fleets.borrow();
        let masters = masters.iter().filter_map(|it| Some((it.process.name.clone(), Pid::from_raw(it.process.pid?))));
        let fleets = self.zones.iter().zip(&*fleets).map(|(zone, fleet)| (format!("nodes of {zone}"), pid(fleet)));
        masters.chain(fleets).chain([("benchmark".to_owned(), Pid::this())]).collect()
    }

    /// # Errors
    /// When a fleet has ended.
    pub fn check_fleets(&self) -> Result<()> {
        for (zone, fleet) in self.zones.iter().zip(&mut *self.fleets.borrow_mut()) {
            ensure!(fleet.try_wait()?.is_none(), "the nodes of {zone} have ended: {}", last_line(&self.fleet_log(zone)));
        }
        Ok(())
    }

    /// The name of the master that leads.
    pub async fn leader(&self) -> Result<String> {
        self.refresh().await?;
        let masters = self.masters.borrow();
        Ok(masters.iter().find(|master| master.is_leader()).context("there is no leader")?.process.name.clone())
    }

    /// Runs `trireme kill` or `trireme start` for a master or a zone.
    pub async fn control(&self, action: &str, name: &str) -> Result<()> {
        let mut command = self.cluster.local.command(&[action, name]);
        trireme_system::spawn_blocking(move || output(&mut command)).await??;
        self.refresh().await
    }

    async fn refresh(&self) -> Result<()> {
        let local = self.cluster.local.clone();
        self.masters.replace(trireme_system::spawn_blocking(move || local.masters()).await??);
        Ok(())
    }

    /// Makes every node in the zones from `first_zone` on write the report.
    pub fn let_fleets_report(&self, first_zone: usize, report: &ProbeReport) -> Result<()> {
        for fleet in self.fleets.borrow_mut().iter_mut().skip(first_zone) {
            writeln!(fleet.stdin.as_mut().context("a fleet has no input")?, "{}", serde_json::to_string(report)?)?;
        }
        Ok(())
    }

    pub fn signal_fleet(&self, zone: usize, signal: Signal) -> Result<()> {
        Ok(kill(pid(self.fleets.borrow().get(zone).context("the zone has no nodes")?), signal)?)
    }
}

fn pid(child: &Child) -> Pid {
    Pid::from_raw(child.id().cast_signed())
}

impl Drop for Testbed {
    fn drop(&mut self) {
        for fleet in self.fleets.get_mut() {
            // Both fail only if it has ended already.
            let _ = fleet.kill().and_then(|()| fleet.wait());
        }
    }
}

//! Faults of the network between some machines of a local cluster and all others, this machine included. They are rules on the
//! bridge, so nothing changes inside a machine. They end with the supervisor.

use std::{collections::BTreeMap, fmt::Write, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio_util::task::AbortOnDropHandle;
use trireme_transport::delay_line;
use tun_rs::{DeviceBuilder, Layer};

use crate::{
    control::{Action, Cut, Direction},
    ip::ip,
    namespaces, network,
    nft::{delete_table, nft},
    process::ProcessState,
    processes::Processes,
    spec::ClusterSpec,
};

/// A bridge takes the lowest hardware address of its ports, and must keep the one that it has.
const HIGHEST_MAC: [u8; 6] = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff];

struct ActiveCut {
    cut: Cut,
    /// The processes that have a network of their own, and their ports on the bridge.
    ports: BTreeMap<String, String>,
    /// Masters without a network of their own. To all others, a paused master looks the same as one that is cut off.
    paused: Vec<String>,
    delayed: Option<Delayed>,
}

struct Delayed {
    device: String,
    /// The hardware addresses of the machines, which reach each other without the delay.
    own_macs: Vec<String>,
    _line: AbortOnDropHandle<std::io::Result<()>>,
}

#[derive(Default)]
pub struct Cuts {
    /// By the name of the zone or the machine.
    active: BTreeMap<String, ActiveCut>,
}

impl Cuts {
    /// The fault of a process's network.
    pub fn affecting(&self, process: &str) -> Option<Cut> {
        let has = |active: &&ActiveCut| active.ports.contains_key(process) || active.paused.iter().any(|name| name == process);
        self.active.values().find(has).map(|active| active.cut)
    }

    pub async fn cut(&mut self, spec: &ClusterSpec, processes: &Processes, name: &str, cut: Cut) -> Result<()> {
        let names = spec.processes_named(name)?;
        if let Some(process) = names.iter().find(|process| self.affecting(process).is_some()) {
            bail!("the network of {process} has a fault already; heal it first");
        }
        let port = |process: &String| Some((process.clone(), network::port_of(spec, process)?));
        let ports: BTreeMap<String, String> = names.iter().filter_map(port).collect();
        let remedy = "create the cluster as root, with `--netns masters`";
        ensure!(!ports.is_empty(), "{name} has no network of its own; {remedy}");
        let delayed = match cut {
            Cut::Slow { millis } => Some(delay(spec, &ports, Duration::from_millis(millis)).await?),
            Cut::Lossy { .. } => None,
        };
        let mut paused = Vec::new();
        if cut == Cut::WHOLE {
            let without_network = processes.list(names.into_iter().filter(|name| !ports.contains_key(name))).await;
            paused.extend(without_network.into_iter().filter(|it| it.state == ProcessState::Running).map(|it| it.name));
        }
        self.active.insert(name.to_owned(), ActiveCut { cut, ports, paused: paused.clone(), delayed });
        if let Err(error) = self.apply(spec).await {
            self.active.remove(name);
            return Err(error);
        }
        for master in paused {
            processes.act(spec, &master, Action::Pause).await?;
        }
        Ok(())
    }

    /// Ends one fault, or all. Returns the processes that had one.
    pub async fn heal(&mut self, spec: &ClusterSpec, processes: &Processes, name: Option<&str>) -> Result<Vec<String>> {
        if let Some(name) = name.filter(|name| !self.active.contains_key(*name)) {
            let cut: Vec<&str> = self.active.keys().map(String::as_str).collect();
            bail!(
                "{name} has not been cut; these have been cut: {}",
                if cut.is_empty() { "nothing".to_owned() } else { cut.join(", ") }
            );
        }
        let healed = match name {
            Some(name) => self.active.remove_entry(name).into_iter().collect(),
            None => std::mem::take(&mut self.active),
        };
        self.apply(spec).await?;
        let mut names = Vec::new();
        for (_, ActiveCut { ports, paused, .. }) in healed {
            for master in processes.list(paused.into_iter()).await {
                if master.state == ProcessState::Paused {
                    processes.act(spec, &master.name, Action::Resume).await?;
                }
                names.push(master.name);
            }
            names.extend(ports.into_keys());
        }
        Ok(names)
    }

    async fn apply(&self, spec: &ClusterSpec) -> Result<()> {
        let table = spec.bridge_name();
        let mut script = String::new();
        for family in ["bridge", "netdev"] {
            // Writing to a String cannot fail.
            let _ = writeln!(script, "add table {family} {table}\ndelete table {family} {table}\nadd table {family} {table}");
        }
        for hook in ["input", "forward", "output"] {
            let _ = writeln!(script, "add chain bridge {table} {hook} {{ type filter hook {hook} priority 0; }}");
        }
        for active in self.active.values() {
            script.push_str(&active.rules(&table));
        }
        nft(&script).await
    }
}

impl ActiveCut {
    fn rules(&self, table: &str) -> String {
        let mut script = String::new();
        if let Cut::Lossy { percent, only } = self.cut {
            let inside = self.ports.values().map(|port| format!("\"{port}\"")).collect::<Vec<_>>().join(", ");
            let verdict = if percent < 100 { format!("numgen random mod 100 < {percent} drop") } else { "drop".to_owned() };
            let ways = [
                (Direction::Out, "input", format!("iifname {{ {inside} }}")),
                (Direction::Out, "forward", format!("iifname {{ {inside} }} oifname != {{ {inside} }}")),
                (Direction::In, "forward", format!("oifname {{ {inside} }} iifname != {{ {inside} }}")),
                (Direction::In, "output", format!("oifname {{ {inside} }}")),
            ];
            for (_, chain, packets) in ways.iter().filter(|(way, ..)| only.is_none_or(|only| only == *way)) {
                let _ = writeln!(script, "add rule bridge {table} {chain} {packets} {verdict}");
            }
        }
        if let Some(Delayed { device, own_macs, .. }) = &self.delayed {
            let own = own_macs.join(", ");
            for port in self.ports.values() {
                let hook = format!("type filter hook ingress device \"{port}\" priority 0;");
                let _ = writeln!(script, "add chain netdev {table} {port} {{ {hook} }}");
                let _ = writeln!(
                    script,
                    "add rule netdev {table} {port} ether type != arp ether daddr != {{ {own} }} fwd to \"{device}\""
                );
            }
        }
        script
    }
}

/// Starts a port of the bridge that returns each frame after `time`.
async fn delay(spec: &ClusterSpec, ports: &BTreeMap<String, String>, time: Duration) -> Result<Delayed> {
    let mut own_macs = Vec::new();
    for process in ports.keys() {
        let link = ip(&["-json", "-n", &namespaces::name(spec, process), "link", "show", "eth0"]).await?;
        let link: Value = serde_json::from_str(&link)?;
        own_macs.push(link[0]["address"].as_str().with_context(|| format!("{process} has no hardware address"))?.to_owned());
    }
    let device = format!("s{}", &ports.values().next().context("there is no machine to delay")?[1..]);
    let builder = DeviceBuilder::new().name(&device).layer(Layer::L2).mac_addr(HIGHEST_MAC);
    let tap = builder.build_async().context("cannot create a TAP device")?;
    ip(&["link", "set", &device, "master", &spec.bridge_name(), "up"]).await?;
    // Otherwise the bridge would send frames there itself, and get them back.
    let passive = ["learning", "off", "flood", "off", "mcast_flood", "off", "bcast_flood", "off"];
    ip(&[&["link", "set", &device, "type", "bridge_slave"][..], &passive].concat()).await?;
    let line = tokio::spawn(async move { delay_line::run(&tap, time).await });
    Ok(Delayed { device, own_macs, _line: AbortOnDropHandle::new(line) })
}

/// Removes the rules of any supervisor of this cluster.
pub async fn remove_rules(spec: &ClusterSpec) {
    for family in ["bridge", "netdev"] {
        delete_table(family, &spec.bridge_name()).await;
    }
}

//! The settings that `init` and `join` write for a machine's master and node.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use trireme_admin::{
    installed::{API_PORT, ETCD_PORT, Master, PEER_PORT, PKI},
    settings_file::{self, Settings, flag_value},
};
use trireme_transport::certificates::write_private;

use crate::{
    description::{Machine, Role},
    services::Service,
};

/// Where the masters of a new cluster save snapshots.
pub const SNAPSHOT_FOLDER: &str = "/var/lib/trireme-snapshots";

/// What `init` and `join` decide for each machine. Other commands rely on these values.
const PER_MACHINE: [&str; 18] = [
    "address",
    "advertise-api",
    "authority-dir",
    "cluster-id",
    "config",
    "data-dir",
    "initial-members",
    "listen-api",
    "listen-client",
    "listen-peer",
    "log-file",
    "managed",
    "masters",
    "member-id",
    "name",
    "pki-dir",
    "port",
    "zone",
];
/// The settings of nodes that only work if all have the same.
const SHARED_BY_NODES: [&str; 2] = ["disable", "encrypt-pods"];

/// The names of all settings, from the definition of the command line.
pub struct SettingNames {
    pub master: Vec<String>,
    pub node: Vec<String>,
}

/// Settings of both services.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Chosen {
    pub master: Settings,
    pub node: Settings,
}

impl Chosen {
    /// Gives each `NAME=VALUE` of `--set` to the services that have such a setting.
    pub fn parse(assignments: &[String], names: &SettingNames, role: Role) -> Result<Self> {
        let mut chosen = Self::default();
        for assignment in assignments {
            let (name, text) = assignment.split_once('=').with_context(|| format!("--set {assignment}: expected NAME=VALUE"))?;
            ensure!(!PER_MACHINE.contains(&name), "--set {name}: this command chooses that setting itself");
            let value = text.parse().map_or_else(|_| json!(text), Value::Bool);
            let is_of_master = role.has_master() && names.master.iter().any(|known| known == name);
            let is_of_node = role.has_node() && names.node.iter().any(|known| known == name);
            ensure!(
                is_of_master || is_of_node,
                "--set {name}: {} has no such setting; see `trireme master --help` and `trireme node --help`",
                role.in_words()
            );
            chosen.master.extend(is_of_master.then(|| (name.to_owned(), value.clone())));
            chosen.node.extend(is_of_node.then(|| (name.to_owned(), value)));
        }
        Ok(chosen)
    }

    /// What this master passes on to machines that join.
    pub fn of_cluster() -> Result<Self> {
        let mut master = read(Service::Master)?;
        let mut node = master.clone();
        if Service::Node.has_settings() {
            node.extend(read(Service::Node)?);
        }
        master.retain(|name, _| !PER_MACHINE.contains(&name.as_str()));
        node.retain(|name, _| SHARED_BY_NODES.contains(&name.as_str()));
        Ok(Self { master, node })
    }

    /// These settings, and those of `defaults` that they lack.
    pub fn or(&self, mut defaults: Self) -> Self {
        defaults.master.extend(self.master.clone());
        defaults.node.extend(self.node.clone());
        defaults
    }

    pub fn shared_address(&self) -> Option<IpAddr> {
        text(&self.master, "shared-address")?.parse().ok()
    }
}

/// Which group a master belongs to.
pub struct Group<'a> {
    pub cluster_id: &'a str,
    /// With the master itself.
    pub members: &'a [Master],
    /// `None` for the master that forms the group.
    pub member_id: Option<String>,
}

pub fn write_master(machine: &Machine, group: Group<'_>, mut settings: Settings) -> Result<()> {
    let members: Vec<String> = group.members.iter().map(|master| master.member().to_string()).collect();
    settings.extend(own_settings(Service::Master, machine));
    settings.insert("authority-dir".to_owned(), json!(PKI));
    settings.insert("cluster-id".to_owned(), json!(group.cluster_id));
    settings.insert("initial-members".to_owned(), json!(members));
    settings.insert("advertise-api".to_owned(), json!(SocketAddr::new(machine.address, API_PORT)));
    settings.remove("member-id");
    settings.extend(group.member_id.map(|id| ("member-id".to_owned(), json!(id))));
    if machine.address.is_ipv6() {
        for (name, port) in [("listen-api", API_PORT), ("listen-client", ETCD_PORT), ("listen-peer", PEER_PORT)] {
            settings.insert(name.to_owned(), json!(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port)));
        }
    }
    write(Service::Master, &settings)
}

/// `masters` are in the order in which the node tries them.
pub fn write_node(machine: &Machine, masters: &[SocketAddr], mut settings: Settings) -> Result<()> {
    settings.extend(own_settings(Service::Node, machine));
    settings.insert("address".to_owned(), json!(machine.address));
    settings.insert("masters".to_owned(), json!(masters));
    write(Service::Node, &settings)
}

fn own_settings(service: Service, machine: &Machine) -> [(String, Value); 5] {
    let settings = [
        ("name", json!(machine.name)),
        ("zone", json!(machine.zone)),
        ("data-dir", json!(service.data_dir())),
        ("pki-dir", json!(PKI)),
        ("managed", json!(true)),
    ];
    settings.map(|(name, value)| (name.to_owned(), value))
}

fn write(service: Service, settings: &Settings) -> Result<()> {
    write_private(Path::new(&service.settings_file()), trireme_text::yaml::to_string(settings)?.as_bytes())
}

pub fn read(service: Service) -> Result<Settings> {
    settings_file::read(Path::new(&service.settings_file()))
}

/// The value as on the command line.
pub fn text(settings: &Settings, name: &str) -> Option<String> {
    settings.get(name).and_then(flag_value)
}

/// The items of a list.
pub fn list(settings: &Settings, name: &str) -> Vec<String> {
    let text = text(settings, name).unwrap_or_default();
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

pub fn own_cluster_id() -> Result<String> {
    text(&read(Service::Master)?, "cluster-id").with_context(|| format!("{} has no cluster-id", Service::Master.settings_file()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(assignment: &str, role: Role) -> Result<Value> {
        let names = |names: &str| names.split(' ').map(str::to_owned).collect();
        let names = SettingNames { master: names("pod-cidr disable name"), node: names("disable encrypt-pods labels name") };
        Ok(json!(Chosen::parse(&[assignment.to_owned()], &names, role)?))
    }

    #[test]
    fn a_setting_goes_to_each_service_that_has_it() {
        let both = json!({ "master": { "disable": "dns" }, "node": { "disable": "dns" } });
        assert_eq!(parse("disable=dns", Role::Both).unwrap(), both);
        assert_eq!(parse("encrypt-pods=true", Role::Both).unwrap(), json!({ "master": {}, "node": { "encrypt-pods": true } }));
        assert_eq!(parse("labels=gpu=01", Role::Node).unwrap()["node"]["labels"], "gpu=01");
    }

    #[test]
    fn a_setting_that_would_have_no_effect_is_refused() {
        for (assignment, role, expected) in [
            ("pod-cidr=10.0.0.0/16", Role::Node, "a node has no such setting"),
            ("pods=3", Role::Both, "no such setting"),
            ("name=m1", Role::Both, "chooses that setting itself"),
            ("disable", Role::Both, "expected NAME=VALUE"),
        ] {
            assert!(parse(assignment, role).unwrap_err().to_string().contains(expected), "{assignment}");
        }
    }
}

//! The settings files of a machine's master and node, and the changes that commands make in them.

use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use trireme_admin::{
    installed::{API_PORT, ETCD_PORT, Master, PEER_PORT, PKI},
    settings_file::{self, Settings, flag_value},
};
use trireme_output::remark;
use trireme_transport::certificates::write_private;

use crate::{
    description::{Machine, Role},
    services::Service,
};

/// Where the masters of a new cluster save snapshots.
pub const SNAPSHOT_DIR: &str = "/var/lib/trireme-snapshots";
/// On masters: the settings that were given to all nodes. Nodes that join get them too.
pub const NODE_DEFAULTS: &str = "/etc/trireme/node-defaults.yaml";

/// What `init` and `join` decide for each machine, with the flag that changes it. Other commands rely on these values.
const PER_MACHINE: [(&str, Option<&str>); 19] = [
    ("address", Some("--address")),
    ("advertise-api", Some("--address")),
    ("authority-dir", None),
    ("cluster-id", None),
    ("config", None),
    ("data-dir", Some("--master-data-dir or --node-data-dir")),
    ("initial-members", None),
    ("listen-api", None),
    ("listen-client", None),
    ("listen-peer", None),
    ("log-file", None),
    ("managed", None),
    ("masters", None),
    ("member-id", None),
    ("name", None),
    ("pki-dir", None),
    ("port", None),
    ("tie-breaker", Some("--role")),
    ("zone", Some("--zone")),
];
/// The settings that a node takes from the master through which it joins, or from that master's node.
const SHARED_BY_NODES: [&str; 4] = ["cluster-domain", "disable", "encrypt-pods", "nat-traversal"];
/// With another value on one master, the cluster would behave differently whenever that master leads.
const SAME_EVERYWHERE: [&str; 9] = [
    "cluster-domain",
    "event-ttl",
    "feature-gates",
    "load-balancer-pool",
    "pod-cidr",
    "runtime-config",
    "service-cidr",
    "service-node-port-range",
    "shared-address",
];
/// The settings of a master that have an effect on a tie-breaker, besides those that identify it.
pub const TIE_BREAKER_SETTINGS: [&str; 6] =
    ["history-seconds", "log-format", "log-level", "store-size-limit", "tracing-endpoint", "tracing-ratio"];

/// The names of all settings, from the definition of the command line.
pub struct SettingNames {
    pub master: Vec<String>,
    pub node: Vec<String>,
    /// The settings of either whose value is a list with commas.
    pub lists: Vec<String>,
}

/// Settings of both services. In a change, a null value removes the setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Chosen {
    pub master: Settings,
    pub node: Settings,
}

impl Chosen {
    /// Gives each `NAME=VALUE` of `--set` to the services that have such a setting. A list that is given twice gets both values.
    pub fn parse(assignments: &[String], names: &SettingNames, role: Role) -> Result<Self> {
        let mut chosen = Self::default();
        for assignment in assignments {
            let (name, text) = assignment.split_once('=').with_context(|| format!("--set {assignment}: expected NAME=VALUE"))?;
            let mut text = text.to_owned();
            match chosen.text(name) {
                Some(earlier) if names.lists.iter().any(|list| list == name) => text = format!("{earlier},{text}"),
                Some(earlier) if earlier != text => remark!("trireme: {name} is set more than once; only the last value counts"),
                _ => {}
            }
            let value = text.parse().map_or_else(|_| json!(text), Value::Bool);
            chosen.insert(name, value, names, role).with_context(|| format!("--set {name}"))?;
        }
        Ok(chosen)
    }

    /// Adds the removal of a setting.
    pub fn unset(&mut self, name: &str, names: &SettingNames, role: Role) -> Result<()> {
        ensure!(self.text(name).is_none(), "{name} is both set and unset; give only one of the two");
        self.insert(name, Value::Null, names, role).with_context(|| format!("--unset {name}"))
    }

    fn insert(&mut self, name: &str, value: Value, names: &SettingNames, role: Role) -> Result<()> {
        match PER_MACHINE.iter().find(|(known, _)| *known == name) {
            Some((_, Some(flag))) => bail!("use {flag} instead"),
            Some((_, None)) => bail!("trireme chooses that setting itself"),
            None => {}
        }
        let is_known = |known: &[String]| known.iter().any(|known| known == name);
        let is_of_master = is_known(&names.master) && applies_to_master(name, role);
        let is_of_node = is_known(&names.node) && role.has_node();
        ensure!(
            is_of_master || is_of_node,
            "{} has no such setting; see `trireme master --help` and `trireme node --help`",
            role.in_words()
        );
        if is_of_master {
            self.master.insert(name.to_owned(), value.clone());
        }
        if is_of_node {
            self.node.insert(name.to_owned(), value);
        }
        Ok(())
    }

    /// The settings in this machine's files.
    pub fn of_this_machine() -> Result<Self> {
        Ok(Self { master: read_if_present(Service::Master)?, node: read_if_present(Service::Node)? })
    }

    /// What this master passes on to machines that join.
    pub fn of_cluster() -> Result<Self> {
        let own = Self::of_this_machine()?;
        let mut node = own.master.clone();
        node.extend(own.node);
        node.retain(|name, _| SHARED_BY_NODES.contains(&name.as_str()));
        node.extend(node_defaults()?);
        let mut master = own.master;
        master.retain(|name, _| PER_MACHINE.iter().all(|(known, _)| known != name));
        Ok(Self { master, node })
    }

    /// These settings, with the missing ones taken from `defaults`.
    pub fn or(&self, mut defaults: Self) -> Self {
        defaults.master.extend(self.master.clone());
        defaults.node.extend(self.node.clone());
        defaults
    }

    /// Removes the settings that a machine with this role does not have.
    pub fn for_role(mut self, role: Role) -> Self {
        self.master.retain(|name, _| applies_to_master(name, role));
        self.node.retain(|_, _| role.has_node());
        self
    }

    pub fn of_service(&self, service: Service) -> &Settings {
        match service {
            Service::Master => &self.master,
            Service::Node => &self.node,
        }
    }

    pub fn of_service_mut(&mut self, service: Service) -> &mut Settings {
        match service {
            Service::Master => &mut self.master,
            Service::Node => &mut self.node,
        }
    }

    pub fn data_dir(&self, service: Service) -> PathBuf {
        text(self.of_service(service), "data-dir").map_or_else(|| service.default_data_dir(), PathBuf::from)
    }

    pub fn has(&self, name: &str) -> bool {
        self.master.contains_key(name) || self.node.contains_key(name)
    }

    /// The value as on the command line. The master's comes first.
    pub fn text(&self, name: &str) -> Option<String> {
        text(&self.master, name).or_else(|| text(&self.node, name))
    }

    pub fn is_on(&self, switch: &str) -> bool {
        self.text(switch).as_deref() == Some("true")
    }

    pub fn shared_address(&self) -> Option<IpAddr> {
        self.text("shared-address")?.parse().ok()
    }

    pub fn second_address(&self) -> Option<IpAddr> {
        self.text("second-address")?.parse().ok()
    }

    /// The first setting that must be the same on all machines, and that these settings would change in `current`.
    pub fn first_cluster_wide_change(&self, current: &Self) -> Option<&'static str> {
        SAME_EVERYWHERE.into_iter().find(|name| self.has(name) && self.text(name) != current.text(name))
    }
}

fn applies_to_master(name: &str, role: Role) -> bool {
    role.has_master() || (role == Role::TieBreaker && (name == "data-dir" || TIE_BREAKER_SETTINGS.contains(&name)))
}

/// Sets the values of `changes`, and removes the settings whose value is null there.
pub fn apply(settings: &mut Settings, changes: &Settings) {
    settings.extend(changes.clone());
    settings.retain(|name, _| changes.get(name) != Some(&Value::Null));
}

/// Which group a master belongs to.
pub struct Group<'a> {
    pub cluster_id: &'a str,
    /// With the master itself.
    pub members: &'a [Master],
    /// `None` for the master that forms the group.
    pub member_id: Option<String>,
}

pub fn write_master(machine: &Machine, group: Group<'_>, settings: Settings) -> Result<()> {
    write(Service::Master, &complete_for_master(machine, group, settings))
}

/// Adds the settings that follow from the machine and its group.
pub fn complete_for_master(machine: &Machine, group: Group<'_>, mut settings: Settings) -> Settings {
    let members: Vec<String> = group.members.iter().map(|master| master.member().to_string()).collect();
    describe_machine(Service::Master, machine, &mut settings);
    if machine.role == Role::TieBreaker {
        settings.insert("tie-breaker".to_owned(), json!(true));
    } else {
        settings.insert("authority-dir".to_owned(), json!(PKI));
    }
    settings.insert("cluster-id".to_owned(), json!(group.cluster_id));
    settings.insert("initial-members".to_owned(), json!(members));
    settings.remove("member-id");
    settings.extend(group.member_id.map(|id| ("member-id".to_owned(), json!(id))));
    if machine.address.is_ipv6() {
        for (name, port) in [("listen-api", API_PORT), ("listen-client", ETCD_PORT), ("listen-peer", PEER_PORT)] {
            if machine.role.ports().contains(&port) {
                settings.insert(name.to_owned(), json!(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port)));
            }
        }
    }
    settings
}

/// `masters` are in the order in which the node tries them.
pub fn write_node(machine: &Machine, masters: &[SocketAddr], mut settings: Settings) -> Result<()> {
    describe_machine(Service::Node, machine, &mut settings);
    settings.insert("masters".to_owned(), json!(masters));
    write(Service::Node, &settings)
}

/// Sets what follows from the machine's name, zone and address.
pub fn describe_machine(service: Service, machine: &Machine, settings: &mut Settings) {
    let address = match service {
        Service::Master => ("advertise-api", json!(SocketAddr::new(machine.address, API_PORT))),
        Service::Node => ("address", json!(machine.address)),
    };
    let own = [
        ("name", json!(machine.name)),
        ("zone", json!(machine.zone)),
        ("pki-dir", json!(PKI)),
        ("managed", json!(true)),
        address,
    ];
    for (name, value) in own {
        // A value that reads the same stays as it was typed.
        if text(settings, name) != flag_value(&value) {
            settings.insert(name.to_owned(), value);
        }
    }
    settings.entry("data-dir").or_insert(json!(service.default_data_dir()));
}

pub fn write(service: Service, settings: &Settings) -> Result<()> {
    write_file(&service.settings_file(), settings)
}

/// Writes nothing if the file has these settings, so that it keeps its comments.
pub fn write_file(path: &str, settings: &Settings) -> Result<()> {
    let path = Path::new(path);
    if settings_file::read(path).is_ok_and(|present| present == *settings) {
        return Ok(());
    }
    write_private(path, trireme_text::yaml::to_string(settings)?.as_bytes())
}

pub fn node_defaults() -> Result<Settings> {
    let path = Path::new(NODE_DEFAULTS);
    if path.exists() { settings_file::read(path) } else { Ok(Settings::new()) }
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

fn read_if_present(service: Service) -> Result<Settings> {
    if service.has_settings() { read(service) } else { Ok(Settings::new()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> SettingNames {
        let words = |names: &str| names.split(' ').map(str::to_owned).collect();
        SettingNames {
            master: words("pod-cidr disable name log-level"),
            node: words("disable encrypt-pods labels max-pods name"),
            lists: words("disable labels"),
        }
    }

    fn parse(assignments: &str, role: Role) -> Result<Value> {
        Ok(json!(Chosen::parse(&assignments.split(' ').map(str::to_owned).collect::<Vec<_>>(), &names(), role)?))
    }

    #[test]
    fn a_setting_goes_to_each_service_that_has_it() {
        let both = json!({ "master": { "disable": "dns" }, "node": { "disable": "dns" } });
        assert_eq!(parse("disable=dns", Role::Both).unwrap(), both);
        assert_eq!(parse("encrypt-pods=true", Role::Both).unwrap(), json!({ "master": {}, "node": { "encrypt-pods": true } }));
        assert_eq!(parse("labels=gpu=01", Role::Node).unwrap()["node"]["labels"], "gpu=01");
        assert_eq!(parse("log-level=debug", Role::TieBreaker).unwrap()["master"]["log-level"], "debug");
    }

    #[test]
    fn a_list_that_is_set_twice_has_both_values() {
        let node = &parse("labels=a=1 max-pods=5 labels=b=2 max-pods=6", Role::Node).unwrap()["node"];
        assert_eq!(*node, json!({ "labels": "a=1,b=2", "max-pods": "6" }));
    }

    #[test]
    fn a_setting_that_would_have_no_effect_is_refused() {
        for (assignment, role, expected) in [
            ("pod-cidr=10.0.0.0/16", Role::Node, "a node has no such setting"),
            ("disable=dns", Role::TieBreaker, "a tie-breaker has no such setting"),
            ("pods=3", Role::Both, "no such setting"),
            ("name=m1", Role::Both, "chooses that setting itself"),
            ("data-dir=/srv", Role::Both, "use --master-data-dir"),
            ("disable", Role::Both, "expected NAME=VALUE"),
        ] {
            assert!(format!("{:#}", parse(assignment, role).unwrap_err()).contains(expected), "{assignment}");
        }
    }

    #[test]
    fn a_change_sets_and_removes_settings() {
        let mut change = Chosen::parse(&["max-pods=5".to_owned()], &names(), Role::Node).unwrap();
        change.unset("labels", &names(), Role::Node).unwrap();
        assert!(change.unset("max-pods", &names(), Role::Node).unwrap_err().to_string().contains("both set and unset"));
        let mut settings = json!({ "labels": "a=1", "name": "n1" }).as_object().unwrap().clone();
        apply(&mut settings, &change.node);
        assert_eq!(json!(settings), json!({ "max-pods": "5", "name": "n1" }));
    }
}

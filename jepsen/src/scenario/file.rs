//! The file of a scenario.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use trireme::parts::Part;
use trireme_nodeagent::config::ResourceAmounts;
use trireme_placement::nodes::is_extended;
use trireme_text::yaml;

use crate::simulated::MAX_NODES;

const MAX_MASTERS: usize = 9;
const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Scenario {
    /// From the moment at which the workloads are ready.
    #[serde(deserialize_with = "duration")]
    pub duration: Duration,
    pub zones: Vec<Zone>,
    /// Files and directories, relative to the scenario.
    #[serde(default)]
    pub manifests: Vec<PathBuf>,
    #[serde(default, deserialize_with = "duration")]
    pub container_start_time: Duration,
    /// As the setting `disable` of masters and nodes.
    #[serde(default)]
    pub disable: Vec<String>,
    /// As the setting `self-fencing: without-watchdog` of all nodes.
    #[serde(default)]
    pub self_fencing: bool,
    #[serde(default)]
    pub faults: Vec<PlannedFault>,
    #[serde(default)]
    pub changes: Vec<PlannedChange>,
}

/// Manifests that are applied while the scenario runs.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlannedChange {
    #[serde(deserialize_with = "duration")]
    pub at: Duration,
    pub manifests: Vec<PathBuf>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Zone {
    pub name: String,
    #[serde(default)]
    pub masters: u8,
    #[serde(default)]
    pub tie_breaker: bool,
    #[serde(default)]
    pub nodes: u8,
    /// Of each node, as in `{cpu: 4, memory: 16Gi, nvidia.com/gpu: 1}`.
    #[serde(default)]
    pub capacity: BTreeMap<String, String>,
    /// Of each node.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Of each node.
    #[serde(default)]
    pub taints: Vec<ZoneTaint>,
}

/// Kubernetes' own type would ignore a misspelled field.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ZoneTaint {
    key: String,
    value: Option<String>,
    effect: TaintEffect,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
enum TaintEffect {
    NoSchedule,
    PreferNoSchedule,
    NoExecute,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct PlannedFault {
    pub fault: FaultKind,
    #[serde(deserialize_with = "duration")]
    pub at: Duration,
    /// `None`: until the end.
    #[serde(default, rename = "for", deserialize_with = "some_duration")]
    pub lasts: Option<Duration>,
    pub zone: Option<String>,
    #[serde(default)]
    pub machines: Vec<String>,
    /// For faults of the network. `None` is both directions.
    pub one_way: Option<OneWay>,
    /// For `packet-loss`.
    pub percent: Option<u32>,
    /// For `delay` and `slow-disk`.
    #[serde(default, deserialize_with = "some_duration")]
    pub delay: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    PowerOff,
    Kill,
    Pause,
    Partition,
    PacketLoss,
    Delay,
    SlowDisk,
    HungDisk,
}

/// As `trireme cut --one-way`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OneWay {
    In,
    Out,
}

/// One master, tie-breaker or node.
#[derive(Clone, Debug)]
pub struct PlannedMachine<'a> {
    pub name: String,
    /// Among the members of the Raft group, or among the nodes. The first one has 1.
    pub number: u8,
    pub zone: &'a Zone,
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let text = String::deserialize(deserializer)?;
    let parsed = trireme_primitives::duration::parse(&text).and_then(|duration| Duration::try_from(duration).ok());
    parsed
        .filter(|duration| *duration <= MAX_DURATION)
        .ok_or_else(|| D::Error::custom("expected a duration up to 24h, such as 90s or 5m"))
}

fn some_duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    duration(deserializer).map(Some)
}

impl Scenario {
    /// # Errors
    /// With the file and the line of the mistake.
    pub fn read(path: &Path) -> Result<Self> {
        let text = trireme_text::read_file(path).with_context(|| format!("cannot read {}", path.display()))?;
        Self::parse(&text).with_context(|| path.display().to_string())
    }

    fn parse(text: &str) -> Result<Self> {
        let scenario: Self = yaml::from_str(text)?;
        scenario.check().map_err(|mistake| anyhow!(yaml::with_line(text, mistake.to_string())))?;
        Ok(scenario)
    }

    pub fn masters(&self) -> Vec<PlannedMachine<'_>> {
        self.machines("master", |zone| zone.masters)
    }

    pub fn tie_breaker(&self) -> Option<PlannedMachine<'_>> {
        let zone = self.zones.iter().find(|zone| zone.tie_breaker)?;
        Some(PlannedMachine { name: "tie-breaker".to_owned(), number: self.masters().last()?.number + 1, zone })
    }

    /// The members of the Raft group.
    pub fn members(&self) -> Vec<PlannedMachine<'_>> {
        self.masters().into_iter().chain(self.tie_breaker()).collect()
    }

    pub fn nodes(&self) -> Vec<PlannedMachine<'_>> {
        self.machines("node", |zone| zone.nodes)
    }

    /// Numbered zone by zone.
    fn machines(&self, role: &str, count: impl Fn(&Zone) -> u8) -> Vec<PlannedMachine<'_>> {
        let zones = self.zones.iter().flat_map(|zone| std::iter::repeat_n(zone, count(zone).into()));
        (1..=u8::MAX).zip(zones).map(|(number, zone)| PlannedMachine { name: format!("{role}-{number}"), number, zone }).collect()
    }

    /// The error starts with the path of the wrong field.
    fn check(&self) -> Result<()> {
        ensure!(self.duration >= Duration::from_secs(1), "duration: must be at least 1s");
        let masters = self.masters().len();
        ensure!((1..=MAX_MASTERS).contains(&masters), "zones: must have 1 to {MAX_MASTERS} masters in all");
        ensure!(self.zones.iter().filter(|zone| zone.tie_breaker).count() <= 1, "zones: only one may have a tie-breaker");
        let nodes = self.nodes().len();
        ensure!((1..=MAX_NODES.into()).contains(&nodes), "zones: must have 1 to {MAX_NODES} nodes in all");
        for (position, zone) in self.zones.iter().enumerate() {
            zone.check().map_err(|mistake| anyhow!("zones[{position}].{mistake}"))?;
        }
        for (position, part) in self.disable.iter().enumerate() {
            part.parse::<Part>().map_err(|mistake| anyhow!("disable[{position}]: {mistake}"))?;
        }
        for (position, fault) in self.faults.iter().enumerate() {
            self.check_fault(fault).map_err(|mistake| anyhow!("faults[{position}].{mistake}"))?;
        }
        for (position, change) in self.changes.iter().enumerate() {
            ensure!(change.at < self.duration, "changes[{position}].at: must be before the end of the scenario's duration");
        }
        Ok(())
    }

    fn check_fault(&self, fault: &PlannedFault) -> Result<()> {
        ensure!(fault.at < self.duration, "at: must be before the end of the scenario's duration");
        ensure!(fault.zone.is_some() == fault.machines.is_empty(), "zone: name either a zone or a list of machines");
        let zones: BTreeSet<&str> = self.zones.iter().map(|zone| zone.name.as_str()).collect();
        if let Some(zone) = &fault.zone
            && !zones.contains(zone.as_str())
        {
            bail!("zone: there is no zone `{zone}`; the zones are {}", Vec::from_iter(zones).join(", "));
        }
        let masters = self.masters();
        let nodes = self.nodes();
        for (position, name) in fault.machines.iter().enumerate() {
            ensure!(
                self.members().iter().chain(&nodes).any(|machine| machine.name == *name),
                "machines[{position}]: there is no machine `{name}`; they are master-1 to master-{} and node-1 to node-{}",
                masters.len(),
                nodes.len()
            );
        }
        fault.check_parameters()
    }
}

impl Zone {
    /// The part of the capacity that an agent reports, as the flag `--capacity` takes it.
    pub fn capacity_flag(&self) -> String {
        let built_in = self.capacity.iter().filter(|(resource, _)| !is_extended(resource));
        built_in.map(|(resource, amount)| format!("{resource}={amount}")).collect::<Vec<_>>().join(",")
    }

    /// The part of the capacity that device plugins would report.
    pub fn extended_resources(&self) -> BTreeMap<&String, &String> {
        self.capacity.iter().filter(|(resource, _)| is_extended(resource)).collect()
    }

    fn check(&self) -> Result<()> {
        let is_valid = !self.name.is_empty() && trireme_primitives::names::is_label_value(&self.name).is_empty();
        ensure!(is_valid, "name: must be a valid value of a label, such as zone-a");
        self.capacity_flag().parse::<ResourceAmounts>().map_err(|mistake| anyhow!("capacity: {mistake}"))?;
        for (resource, amount) in self.extended_resources() {
            ensure!(amount.parse::<u32>().is_ok(), "capacity: {resource} needs a whole number");
        }
        Ok(())
    }
}

impl PlannedFault {
    /// `None` if it lasts until the end of the scenario.
    pub fn end(&self) -> Option<Duration> {
        self.lasts.map(|lasts| self.at + lasts)
    }

    pub fn is_active(&self, now: Duration) -> bool {
        self.at <= now && self.end().is_none_or(|end| now < end)
    }

    fn check_parameters(&self) -> Result<()> {
        let is_of_network = matches!(self.fault, FaultKind::Partition | FaultKind::PacketLoss | FaultKind::Delay);
        ensure!(is_of_network || self.one_way.is_none(), "oneWay: is only for partition, packet-loss and delay");
        if self.fault == FaultKind::PacketLoss {
            ensure!(matches!(self.percent, Some(1..=100)), "percent: packet-loss needs a number from 1 to 100");
        } else {
            ensure!(self.percent.is_none(), "percent: is only for packet-loss");
        }
        if matches!(self.fault, FaultKind::Delay | FaultKind::SlowDisk) {
            ensure!(self.delay.is_some(), "delay: this fault needs a duration, such as 200ms");
        } else {
            ensure!(self.delay.is_none(), "delay: is only for delay and slow-disk");
        }
        Ok(())
    }
}

impl fmt::Display for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.fault {
            FaultKind::PowerOff => "power-off",
            FaultKind::Kill => "kill",
            FaultKind::Pause => "pause",
            FaultKind::Partition => "partition",
            FaultKind::PacketLoss => "packet-loss",
            FaultKind::Delay => "delay",
            FaultKind::SlowDisk => "slow-disk",
            FaultKind::HungDisk => "hung-disk",
        };
        write!(f, "{kind} of {}", self.zone.clone().unwrap_or_else(|| self.machines.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &str = "duration: 1m\nzones:\n  - {name: a, masters: 1, nodes: 2}\n  - {name: b, nodes: 1}\n";

    #[test]
    fn machines_are_numbered_zone_by_zone() {
        let scenario = Scenario::parse(START).unwrap();
        let nodes: Vec<String> = scenario.nodes().iter().map(|node| format!("{} {}", node.name, node.zone.name)).collect();
        assert_eq!(nodes, ["node-1 a", "node-2 a", "node-3 b"]);
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (rest, expected) in [
            ("fault: []", "line 5: unknown field `fault`"),
            ("faults:\n  - {at: 1s, fault: meteor, zone: a}", "line 6: faults[0].fault: unknown variant `meteor`"),
            (
                "faults:\n  - at: 1s\n    fault: kill\n    zone: c",
                "line 8: faults[0].zone: there is no zone `c`; the zones are a, b",
            ),
            (
                "faults:\n  - {at: 1s, fault: kill, machines: [node-4]}",
                "line 6: faults[0].machines[0]: there is no machine `node-4`",
            ),
            ("faults:\n  - {at: 1s, fault: kill}", "line 6: faults[0].zone: name either"),
            ("faults:\n  - {at: 10, fault: kill, zone: a}", "line 6: faults[0].at: expected a duration"),
            ("faults:\n  - {at: 1m, fault: kill, zone: a}", "line 6: faults[0].at: must be before the end"),
            ("faults:\n  - {at: 1s, fault: kill, zone: a, percent: 5}", "line 6: faults[0].percent: is only for"),
            ("faults:\n  - {at: 1s, fault: delay, zone: a}", "line 6: faults[0].delay: this fault needs"),
            ("  - {name: c, nodes: 1, capacity: {cpu: lots}}", "line 5: zones[2].capacity: "),
            ("  - {name: c, nodes: 1, capacity: {example.com/gpu: 0.5}}", "line 5: zones[2].capacity: example.com/gpu needs"),
            ("  - {name: c, taints: [{key: a, effect: Never}]}", "line 5: zones[2].taints[0].effect: unknown variant"),
            ("  - {name: c d, nodes: 1}", "line 5: zones[2].name: must be"),
            ("  - {name: c, nodes: 255}", "line 2: zones: must have 1 to 250 nodes"),
            ("disable: [schedular]", "line 5: disable[0]: there is no component `schedular`"),
        ] {
            let error = Scenario::parse(&format!("{START}{rest}")).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{rest}: {error}");
        }
    }
}

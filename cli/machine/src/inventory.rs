//! The machines of a cluster with their versions, for `trireme status`.

use std::{net::IpAddr, path::Path};

use anyhow::Result;
use serde::Serialize;

use crate::{
    binary,
    cluster::Cluster,
    control::{client::MachineClient, messages::Status},
    description::{Description, Machine, Role},
};

#[derive(Serialize)]
pub struct MachineStatus {
    pub name: String,
    pub zone: String,
    pub role: Role,
    pub address: IpAddr,
    /// Absent if the machine does not respond.
    pub version: Option<String>,
    /// The SHA-256 of its binary, which tells builds of one version apart.
    pub digest: Option<String>,
    /// What the user should know, such as a change that the machine has missed.
    pub notes: Vec<String>,
}

impl MachineStatus {
    fn new(Machine { name, zone, address, role }: Machine) -> Self {
        Self { name, zone, role, address, version: None, digest: None, notes: Vec::new() }
    }

    fn of(client: MachineClient, statuses: &[Status]) -> Self {
        let mut notes = Vec::new();
        if statuses.is_empty() {
            notes.push("does not respond".to_owned());
        }
        if statuses.iter().any(|status| status.digest != statuses[0].digest) {
            notes.push("its services run different binaries".to_owned());
        }
        if client.via.is_some() {
            notes.push("reached through its tunnel".to_owned());
        }
        match &client.pending {
            Some(pending) if pending.failure.is_some() => {
                notes.extend(pending.failure.iter().map(|why| format!("failed to catch up: {why}")))
            }
            Some(pending) if pending.binary => notes.push("waits for the masters' binary".to_owned()),
            Some(_) => notes.push("waits for a change of its settings".to_owned()),
            None => {}
        }
        let version = statuses.first().map(|status| status.version.clone());
        Self { version, digest: statuses.first().map(|status| status.digest.clone()), notes, ..Self::new(client.machine) }
    }
}

/// All machines that have joined, sorted by name. Only for a master, and only with a quorum.
pub async fn of_cluster() -> Result<Vec<MachineStatus>> {
    let survey = Cluster::connect()?.survey().await?;
    let mut machines: Vec<MachineStatus> = survey.silent.into_iter().map(|(client, _)| MachineStatus::of(client, &[])).collect();
    machines.extend(survey.responding.into_iter().map(|(client, statuses)| MachineStatus::of(client, &statuses)));
    machines.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(machines)
}

/// With the version of the binary that its services start.
pub async fn of_this_machine() -> Result<MachineStatus> {
    let version = binary::version_of(Path::new(binary::INSTALLED)).await.ok();
    let digest = binary::digest(binary::INSTALLED).await.ok();
    Ok(MachineStatus { version, digest, ..MachineStatus::new(Description::load_existing()?.machine) })
}

//! Reports the machines that a group has created and no longer knows, as after a restore from an older snapshot. They cost money,
//! but are never removed automatically: the restored cluster does not know what is on their disks either.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;
use trireme_controlloop::conditions::Finding;

use super::group::{Group, NAME_HASH_BYTES};

/// A cloud may list a machine for some minutes after its removal.
const REPORT_AFTER: Duration = Duration::from_secs(600);

#[derive(Default)]
pub struct Strays {
    first_seen: HashMap<String, Instant>,
}

impl Strays {
    pub fn report(&mut self, groups: &mut [Group]) {
        let before = std::mem::take(&mut self.first_seen);
        for group in groups {
            let Some(provider) = group.provider.clone() else { continue };
            for machine in provider.machines.keys() {
                if !is_named_after(group.name(), machine) || group.status.machines.iter().any(|known| known.name == *machine) {
                    continue;
                }
                let first_seen = before.get(machine).copied().unwrap_or_else(Instant::now);
                self.first_seen.insert(machine.clone(), first_seen);
                if first_seen.elapsed() >= REPORT_AFTER {
                    let message =
                        format!("the group no longer knows its machine {machine}; drain it, and remove it at the provider");
                    group.problem.get_or_insert(Finding::fails("UnknownMachine", message));
                }
            }
        }
    }
}

fn is_named_after(group: &str, machine: &str) -> bool {
    let Some((prefix, hash)) = machine.rsplit_once('-') else { return false };
    prefix == group && hash.len() == 2 * NAME_HASH_BYTES && hash.bytes().all(|digit| digit.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use std::{path::Path, sync::Arc};

    use serde_json::{from_value, json};

    use super::*;
    use crate::{
        objects::{ProviderSpec, Settings},
        plugin::{Plugin, messages::Operation},
        registry::Connected,
    };

    /// The group knows the machine `web-0000000000`.
    fn group(listed: &[&str]) -> Group {
        let spec = ProviderSpec { executable: Some("plugin".to_owned()), ..ProviderSpec::default() };
        let provider = Connected {
            plugin: Arc::new(Plugin::new(&spec, Settings::new(), Path::new("")).unwrap()),
            spec,
            operations: [Operation::AddMachine, Operation::RemoveMachine].into(),
            machines: Arc::new(listed.iter().map(|name| ((*name).to_owned(), Default::default())).collect()),
            missing: Default::default(),
            is_healthy: true,
            is_list_trusted: true,
        };
        let known = json!({ "name": "web-0000000000", "zone": "a", "phase": "Running", "since": "2026-01-01T00:00:00Z" });
        Group::new(
            from_value(json!({ "metadata": { "name": "web" }, "status": { "machines": [known] } })).unwrap(),
            Some(Arc::new(provider)),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_machine_that_its_group_does_not_know_is_reported_after_a_while() {
        let mut strays = Strays::default();
        let mut problem = |listed: &[&str]| {
            let mut groups = [group(listed)];
            strays.report(&mut groups);
            groups[0].problem.take().map(|problem| problem.message)
        };
        let listed = ["master-1", "web-0000000000", "web-1", "web-big-0123456789", "web-abcdef0123"];
        assert_eq!(problem(&listed), None);
        tokio::time::advance(REPORT_AFTER).await;
        assert!(problem(&listed).is_some_and(|message| message.contains("web-abcdef0123")));
        assert_eq!(problem(&listed[..4]), None);
    }
}

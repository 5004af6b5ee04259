//! The nftables table in the kernel. Changes are written as they come. At the start, and when something went wrong, the whole
//! table is replaced in one transaction, but the recent clients of endpoints stay.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::Value as Json;
use tokio::time::Instant;
use trireme_containers::network::NetworkError;

use super::{
    headless,
    items::{Name, TableItem, version_keyword},
    ruleset::{ItemChange, Ruleset},
    script::{self, Choices, Existing, Script, TABLE},
    this_node::ThisNode,
};
use crate::nft;

/// How long the kernel may still count a chain as used after the last reference to it was deleted.
const CHAIN_RELEASE_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Kernel {
    choices: Choices,
    unused_chains: BTreeMap<Name, Instant>,
    has_ipv6: bool,
    /// The table is as [`Ruleset`] was at the last change.
    is_complete: bool,
}

impl Kernel {
    /// Makes the next change replace the whole table.
    pub fn distrust(&mut self) {
        self.is_complete = false;
    }

    /// Brings the table from the state before `changes` to the state that `ruleset` describes.
    pub async fn apply(&mut self, node: &ThisNode, ruleset: &Ruleset, changes: &[ItemChange]) -> Result<(), NetworkError> {
        let needs_ipv6 = changes.iter().any(|change| !is_ipv4(&change.item));
        if !self.is_complete || (needs_ipv6 && !self.has_ipv6) {
            return self.replace(node, ruleset).await;
        }
        if changes.is_empty() {
            return Ok(());
        }
        self.is_complete = false;
        let script = script::change(changes, &mut self.choices);
        run(&script.text).await?;
        self.is_complete = true;
        self.note_used(changes);
        self.note_unused(script);
        Ok(())
    }

    /// A chain that waits for its deletion can come back into use.
    fn note_used(&mut self, changes: &[ItemChange]) {
        for change in changes {
            if let (TableItem::Chain(name), Some(_)) = (&change.item, &change.after) {
                self.unused_chains.remove(name);
            }
        }
        for name in self.choices.chains() {
            self.unused_chains.remove(&name);
        }
    }

    async fn replace(&mut self, node: &ThisNode, ruleset: &Ruleset) -> Result<(), NetworkError> {
        self.is_complete = false;
        self.has_ipv6 |= ruleset.all().any(|(item, _)| !is_ipv4(item));
        let mut existing = Existing::default();
        read_names(true, &mut existing).await?;
        read_names(false, &mut existing).await?;
        self.has_ipv6 |= existing.chains.iter().any(|chain| !chain.is_ipv4);
        let versions: &[bool] = if self.has_ipv6 { &[true, false] } else { &[true] };
        let script = script::replace_all(node, versions, &existing, ruleset.all(), &mut self.choices);
        let replaced = nft::run(&script.text).await;
        if matches!(replaced, Ok(nft::Status::NotInstalled)) {
            return Err(not_installed());
        }
        if let Err(error) = replaced {
            // Another version of this program may have written the table.
            tracing::warn!(%error, "failed to preserve session affinity; replacing the whole table");
            let deletion: String = versions.iter().map(|is_ipv4| delete_table(*is_ipv4)).collect();
            let script = script::replace_all(node, versions, &Existing::default(), ruleset.all(), &mut self.choices);
            run(&(deletion + &script.text)).await?;
            self.unused_chains.clear();
        } else {
            self.unused_chains.clear();
            self.note_unused(script);
        }
        self.is_complete = true;
        Ok(())
    }

    fn note_unused(&mut self, script: Script) {
        let now = Instant::now();
        self.unused_chains.extend(script.unused_chains.into_iter().map(|chain| (chain, now)));
    }

    /// When there are chains to delete.
    pub fn next_deletion(&self) -> Option<Instant> {
        self.unused_chains.values().min().map(|since| *since + CHAIN_RELEASE_TIME)
    }

    /// Deletes the chains that have been unused long enough.
    pub async fn delete_unused_chains(&mut self) -> Result<(), NetworkError> {
        let now = Instant::now();
        let is_due = |since: &Instant| now.duration_since(*since) >= CHAIN_RELEASE_TIME;
        let due: BTreeSet<Name> =
            self.unused_chains.iter().filter(|(_, since)| is_due(since)).map(|(name, _)| name.clone()).collect();
        if due.is_empty() {
            return Ok(());
        }
        let deleted = run(&script::delete_chains(due.iter())).await;
        for name in due {
            match deleted {
                Ok(()) => drop(self.unused_chains.remove(&name)),
                Err(_) => drop(self.unused_chains.insert(name, now)),
            }
        }
        deleted
    }

    /// Checks that nobody has deleted the table.
    pub async fn check(&mut self) {
        // Adding a chain that exists changes nothing. Without its table, it fails.
        let probe = |is_ipv4| format!("add chain {} {TABLE} services\n", version_keyword(is_ipv4));
        let probes = if self.has_ipv6 { probe(true) + &probe(false) } else { probe(true) };
        if self.is_complete && run(&probes).await.is_err() {
            tracing::warn!("the nftables table {TABLE} is gone; writing it again");
            self.distrust();
        }
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }
}

/// Removes all rules for Services from this node, for another program that forwards their traffic.
///
/// # Errors
/// When the kernel refuses it.
pub async fn remove_rules() -> Result<(), NetworkError> {
    nft::run(&(delete_table(true) + &delete_table(false) + &headless::rules(&BTreeSet::new()))).await.map(drop)
}

/// The script succeeds even if there is no such table.
fn delete_table(is_ipv4: bool) -> String {
    let version = version_keyword(is_ipv4);
    format!("add table {version} {TABLE}\ndelete table {version} {TABLE}\n")
}

fn is_ipv4(item: &TableItem) -> bool {
    match item {
        TableItem::Clients(name) | TableItem::Chain(name) => name.is_ipv4,
        TableItem::ClusterIp(address) | TableItem::LocalPod(address) => address.is_ipv4(),
        TableItem::Frontend(_, address) => address.is_ipv4(),
    }
}

async fn run(script: &str) -> Result<(), NetworkError> {
    match nft::run(script).await? {
        nft::Status::Applied => Ok(()),
        nft::Status::NotInstalled => Err(not_installed()),
    }
}

fn not_installed() -> NetworkError {
    NetworkError::Invalid("nft is not installed, so no Service works on this node; install the package nftables".to_owned())
}

/// Reads the names of the chains and of the sets of clients.
async fn read_names(is_ipv4: bool, existing: &mut Existing) -> Result<(), NetworkError> {
    let Some(table) = nft::list(&["table", version_keyword(is_ipv4), TABLE]).await? else { return Ok(()) };
    for object in table["nftables"].as_array().into_iter().flatten() {
        let name = |object: &Json| object["name"].as_str().map(|name| Name { is_ipv4, name: name.into() });
        existing.chains.extend(name(&object["chain"]));
        existing.clients.extend(name(&object["set"]).filter(|set| set.name.starts_with("clients-")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        protocol::Protocol,
        services::items::{DnatTarget, FrontendRules, Value},
    };

    #[test]
    fn a_chain_of_an_earlier_process_is_not_deleted_once_a_service_needs_it() {
        let mut kernel = Kernel::default();
        let left_behind = Name { is_ipv4: true, name: "one-of-1-tcp-endpoints".into() };
        kernel.note_unused(Script { unused_chains: [left_behind].into(), ..Script::default() });

        let target = DnatTarget::OneOf(["10.0.0.2:80".parse().unwrap()].into());
        let rules = FrontendRules { target, target_from_outside: None, hides_client: false, allowed_clients: Vec::new() };
        let item = TableItem::Frontend(Protocol::Tcp, "10.96.0.1:80".parse().unwrap());
        let changes = [ItemChange { item, before: None, after: Some(Value::Frontend(rules)) }];
        script::change(&changes, &mut kernel.choices);
        kernel.note_used(&changes);
        assert_eq!(kernel.next_deletion(), None);
    }
}

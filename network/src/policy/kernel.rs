//! The table in the kernel. It stays when this process ends.

use trireme_containers::network::NetworkError;

use super::{
    ruleset::Ruleset,
    script::{self, TABLE},
};
use crate::nft;

#[derive(Debug, Default)]
pub enum Kernel {
    /// At the start, and after a failure.
    #[default]
    Unknown,
    NoTable,
    Table {
        /// With what is unused.
        installed: Ruleset,
        unused: Ruleset,
    },
}

impl Kernel {
    /// `None` removes the table.
    pub async fn apply(&mut self, wanted: Option<Ruleset>) -> Result<(), NetworkError> {
        *self = match (std::mem::take(self), wanted) {
            (Kernel::NoTable, None) => Kernel::NoTable,
            (_, None) => remove_rules().await.map(|()| Kernel::NoTable)?,
            (Kernel::Table { mut installed, .. }, Some(wanted)) => {
                run(&script::change(&installed, &wanted)).await?;
                let mut unused = Ruleset::default();
                for (name, set) in installed.sets.iter().filter(|(name, _)| !wanted.sets.contains_key(*name)) {
                    unused.sets.insert(name.clone(), set.clone());
                }
                for name in installed.chains.keys().filter(|name| !wanted.chains.contains_key(*name)) {
                    unused.chains.insert(name.clone(), Vec::new());
                }
                installed.sets.extend(wanted.sets);
                installed.chains.extend(wanted.chains);
                Kernel::Table { installed, unused }
            }
            (_, Some(wanted)) => {
                run(&script::replacement(&wanted)).await?;
                Kernel::Table { installed: wanted, unused: Ruleset::default() }
            }
        };
        Ok(())
    }

    /// Deletes what is unused. That is a transaction of its own: before Linux 6.2, a chain still counts as used for a moment after its
    /// last use was deleted. Returns whether the table must be written again, because another program has deleted it.
    pub async fn maintain(&mut self) -> bool {
        let Kernel::Table { installed, unused } = self else { return false };
        let Ok(listing) = nft::list(&["chain", "inet", TABLE, "forwarded"]).await else { return false };
        let mut objects = listing.iter().flat_map(|listing| listing["nftables"].as_array()).flatten();
        if !objects.any(|object| object.get("rule").is_some()) {
            tracing::warn!("the rules of the nftables table {TABLE} are gone; writing them again");
            *self = Kernel::Unknown;
            return true;
        }
        match run(&script::removal(unused)).await {
            Ok(()) => {
                installed.sets.retain(|name, _| !unused.sets.contains_key(name));
                installed.chains.retain(|name, _| !unused.chains.contains_key(name));
                *unused = Ruleset::default();
            }
            Err(error) => tracing::debug!(%error, "failed to delete unused rules of policies; retrying"),
        }
        false
    }
}

async fn run(script: &str) -> Result<(), NetworkError> {
    if script.is_empty() || nft::run(script).await? == nft::Status::Applied {
        return Ok(());
    }
    Err(NetworkError::Invalid("nft is not installed; install the package nftables".to_owned()))
}

/// # Errors
/// When the kernel refuses it.
pub async fn remove_rules() -> Result<(), NetworkError> {
    nft::run(&script::deletion()).await.map(drop)
}

/// The name, the description and the value of each metric. Empty while the cluster has no policy.
pub async fn drop_counters() -> Vec<(&'static str, &'static str, u64)> {
    let metrics = [
        (
            "trireme_policy_dropped_ingress_packets",
            "Packets to pods that network policies have dropped",
            "ingress-dropped",
            "packets",
        ),
        (
            "trireme_policy_dropped_egress_packets",
            "Packets from pods that network policies have dropped",
            "egress-dropped",
            "packets",
        ),
    ];
    nft::metrics(TABLE, &metrics).await
}

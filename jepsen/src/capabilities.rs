//! Which faults are possible with this machine and store.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::ValueEnum;

use crate::fault::{Fault, Requirement};

/// The store to test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Store {
    /// Three masters and nodes with simulated pods.
    Trireme,
    /// Three members of etcd, for comparison.
    Etcd,
}

/// What is possible with this machine and store.
#[derive(Clone, Copy, Debug)]
pub struct Capabilities {
    pub is_root: bool,
    /// Whether libfaketime is installed, so that members can have their own clocks.
    pub has_clocks: bool,
    pub has_strace: bool,
    pub store: Store,
    /// Whether this program starts the members.
    pub is_ours: bool,
}

impl Capabilities {
    /// The reason why a fault is impossible; `None` if it is possible.
    fn why_impossible(self, fault: Fault) -> Option<&'static str> {
        let requirement = fault.requirement();
        match requirement {
            Requirement::Api => None,
            Requirement::Simulator => Some("it needs `trireme-jepsen simulate`"),
            _ if !self.is_ours => Some("the members were not started by this program"),
            Requirement::Processes => None,
            Requirement::DataDirs | Requirement::Tracing if self.store == Store::Etcd => Some("it is made for Trireme's files"),
            Requirement::DataDirs => None,
            Requirement::Tracing if self.is_root && self.has_strace => None,
            Requirement::Tracing => Some("it needs root and the package strace"),
            Requirement::Disks if self.store == Store::Etcd => Some("members of etcd exit when their disk is full"),
            Requirement::Machines | Requirement::Disks if self.is_root => None,
            Requirement::Machines | Requirement::Disks | Requirement::Nodes if !self.is_root => Some("it needs root"),
            Requirement::Nodes if self.store == Store::Trireme => None,
            Requirement::Clocks if self.store == Store::Trireme && self.has_clocks => None,
            Requirement::Clocks if !self.has_clocks => Some("it needs the package libfaketime"),
            _ => Some("etcd does not support it"),
        }
    }

    /// The faults that were asked for, or all that are possible.
    pub fn choose_faults(self, wanted: &[Fault]) -> Result<Vec<Fault>> {
        for fault in wanted {
            if let Some(reason) = self.why_impossible(*fault) {
                bail!("the fault `{}` is impossible here: {reason}", fault);
            }
        }
        if !wanted.is_empty() {
            return Ok(wanted.to_vec());
        }
        let real = Fault::value_variants().iter().copied().filter(|fault| fault.requirement() != Requirement::Simulator);
        let (possible, others): (Vec<Fault>, Vec<Fault>) = real.partition(|fault| self.why_impossible(*fault).is_none());
        let mut left_out: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for fault in others {
            left_out.entry(self.why_impossible(fault).unwrap_or_default()).or_default().push(fault.to_string());
        }
        for (reason, faults) in left_out {
            eprintln!("Skipped ({reason}): {}.", faults.join(", "));
        }
        Ok(possible)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impossible_fault_is_refused_with_a_reason() {
        let capabilities =
            Capabilities { has_strace: true, is_root: false, has_clocks: false, store: Store::Trireme, is_ours: true };
        let possible = capabilities.choose_faults(&[]).unwrap();
        assert!(possible.contains(&Fault::Kill) && !possible.contains(&Fault::Partition));
        let refusal = |capabilities: Capabilities, fault| capabilities.choose_faults(&[fault]).unwrap_err().to_string();
        assert!(refusal(capabilities, Fault::Partition).ends_with("`partition` is impossible here: it needs root"));
        assert!(refusal(capabilities, Fault::ClockJump).contains("libfaketime"));
        let elsewhere = Capabilities { is_ours: false, ..capabilities };
        assert_eq!(elsewhere.choose_faults(&[]).unwrap(), [Fault::MoveLeader, Fault::Compact]);
        let etcd = Capabilities { has_strace: true, is_root: true, has_clocks: true, store: Store::Etcd, is_ours: true };
        assert!(refusal(etcd, Fault::CutOffNodes).contains("etcd does not support it"));
        assert_eq!(
            Capabilities { store: Store::Trireme, ..etcd }.choose_faults(&[]).unwrap().len(),
            Fault::value_variants().iter().filter(|fault| fault.requirement() != Requirement::Simulator).count()
        );
        assert!(refusal(etcd, Fault::HungDisk).contains("simulate"));
    }
}

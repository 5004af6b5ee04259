//! Which commands may enter the log of this member.

use std::sync::Arc;

use bytes::Bytes;
use trireme_storage::{
    codec,
    command::Command,
    model::{Operation, Transaction},
    store::StoreError,
};

use crate::{
    config::{Commands, Limits},
    context::MemberContext,
    group_rules::group_command_version,
    health::disk_space::DiskSpace,
    proposal::ProposalOutcome,
    requests::command_budget::CommandBudget,
};

/// Checks commands before they are proposed.
pub struct CommandAdmission {
    context: MemberContext,
    commands: Commands,
    disks: Arc<DiskSpace>,
    max_command_bytes: usize,
    /// For the commands that wait on this member.
    budget: CommandBudget,
}

impl CommandAdmission {
    pub fn new(context: MemberContext, commands: Commands, disks: Arc<DiskSpace>, limits: &Limits) -> Self {
        let budget = CommandBudget::new(limits.waiting_bytes);
        Self { context, commands, disks, max_command_bytes: limits.command_bytes, budget }
    }

    /// Encodes a command, unless it is too large or too many others wait.
    pub fn encode(&self, command: &Command) -> Result<Bytes, StoreError> {
        let encoded = codec::encode(command).map_err(|error| StoreError::InvalidTransaction(error.to_string()))?;
        if encoded.len() > self.max_command_bytes {
            let size = encoded.len();
            let limit = self.max_command_bytes;
            return Err(StoreError::InvalidTransaction(format!("the request is too large: {size} bytes, the limit is {limit}")));
        }
        self.budget.admit(encoded).ok_or(StoreError::Busy)
    }

    fn is_known_to_all(&self, command: &Command) -> bool {
        let needed = (self.commands.since)(command);
        needed == 0 || needed <= group_command_version(&self.context.stored_membership())
    }

    /// The command for a transaction. During an upgrade from a version without [`Operation::NextRevision`], it has one revision.
    pub fn command_for(&self, transaction: Transaction) -> Command {
        let mut command = Command::Transact(transaction);
        if !self.is_known_to_all(&command)
            && let Command::Transact(transaction) = &mut command
        {
            transaction.success.retain(|operation| *operation != Operation::NextRevision);
        }
        command
    }

    /// Why this member, which leads, does not propose a command now.
    pub fn refuse_as_leader(&self, command: &Command) -> Option<ProposalOutcome> {
        if !self.is_known_to_all(command) {
            return Some(ProposalOutcome::Refused("not every master supports this command yet; upgrade all of them".to_owned()));
        }
        self.disks.refuse(command)
    }

    /// Why this member, which follows, does not forward a command now: it takes no entries, so it could not tell the result.
    pub fn refuse_as_follower(&self) -> Option<ProposalOutcome> {
        self.disks.rejects_entries().then_some(ProposalOutcome::NoSpace)
    }
}

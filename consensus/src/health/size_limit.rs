//! The size limit of the store. Every master keeps all objects in memory, so a store that outgrows the smallest master would stop them
//! all, and nobody could delete anything afterwards.
//!
//! The member that receives a write checks it before it proposes it. So the log has nothing new, and members without a limit can be
//! in the same group. Writes that are already on their way can take the store slightly over the limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use trireme_primitives::member::MemberId;
use trireme_storage::{
    data_size::counted_bytes,
    model::{KeyRange, Operation, PutValue, RangeRequest, Transaction},
    state_machine::StateMachine,
    store::StoreError,
};

/// A full store still lets existing values grow by this much, so that statuses are written and a runaway workload can be scaled down.
const SMALL_GROWTH_BYTES: u64 = 4096;
/// Such small changes may take the store over its limit by this share of the limit.
const SMALL_GROWTH_MARGIN_PERCENT: u64 = 10;
/// A full store still grants leases until it has this many, because each master needs one after its start.
const LEASES_OF_FULL_STORE_LIMIT: usize = 100;

/// What a transaction can do to the size of the store, at worst. Its deletes do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Growth {
    adds_keys: bool,
    bytes: u64,
}

impl Growth {
    fn is_allowed(self, size_bytes: u64, limit_bytes: u64) -> bool {
        let is_small = !self.adds_keys && self.bytes <= SMALL_GROWTH_BYTES;
        let is_within_margin = size_bytes.saturating_sub(limit_bytes) < limit_bytes / 100 * SMALL_GROWTH_MARGIN_PERCENT;
        size_bytes < limit_bytes || self.bytes == 0 || is_small && is_within_margin
    }
}

pub struct SizeLimit {
    state_machine: StateMachine,
    own_limit_bytes: Option<u64>,
    /// What each other member has last reported. A member that is down still counts, because it must load the store when it returns.
    others: Mutex<BTreeMap<MemberId, Option<u64>>>,
}

impl SizeLimit {
    pub fn new(state_machine: StateMachine, own_limit_bytes: Option<u64>) -> Self {
        Self { state_machine, own_limit_bytes, others: Mutex::default() }
    }

    /// The limit that this member is configured with.
    pub fn own_limit_bytes(&self) -> Option<u64> {
        self.own_limit_bytes
    }

    /// The limit in force: the lowest of all members.
    pub fn limit_bytes(&self) -> Option<u64> {
        self.others.lock().values().flatten().copied().chain(self.own_limit_bytes).min()
    }

    pub(crate) fn set_limit_of(&self, member: MemberId, limit_bytes: Option<u64>) {
        self.others.lock().insert(member, limit_bytes);
    }

    pub(crate) fn retain_members(&self, is_member: impl Fn(&MemberId) -> bool) {
        self.others.lock().retain(|id, _| is_member(id));
    }

    /// The size and the limit, if the store has reached the limit.
    fn exceeded(&self) -> Option<(u64, u64)> {
        let size_bytes = self.state_machine.data_bytes()?;
        let limit_bytes = self.limit_bytes()?;
        (size_bytes >= limit_bytes).then_some((size_bytes, limit_bytes))
    }

    /// The error for writes that grow the store; `None` below the limit.
    pub fn refusal(&self) -> Option<StoreError> {
        self.exceeded().map(|(size_bytes, limit_bytes)| StoreError::SizeLimit { size_bytes, limit_bytes })
    }

    /// Refuses a transaction that would grow a full store. Only in that case does it read the keys of the transaction.
    pub fn check(&self, transaction: &Transaction) -> Result<(), StoreError> {
        let Some((size_bytes, limit_bytes)) = self.exceeded() else { return Ok(()) };
        if self.growth(transaction)?.is_allowed(size_bytes, limit_bytes) {
            Ok(())
        } else {
            Err(StoreError::SizeLimit { size_bytes, limit_bytes })
        }
    }

    /// Refuses a new lease if the store is full and has many leases.
    pub fn check_new_lease(&self) -> Result<(), StoreError> {
        match self.refusal() {
            Some(error) if self.state_machine.lease_count() >= LEASES_OF_FULL_STORE_LIMIT => Err(error),
            _ => Ok(()),
        }
    }

    fn growth(&self, transaction: &Transaction) -> Result<Growth, StoreError> {
        let mut total = Growth::default();
        for operation in transaction.success.iter().chain(&transaction.failure) {
            let growth = match operation {
                Operation::Put { key, value: PutValue::Set(value), .. } => self.growth_of_put(key, value)?,
                Operation::Transaction(nested) => self.growth(nested)?,
                Operation::Put { value: PutValue::Keep, .. }
                | Operation::Delete { .. }
                | Operation::Range(_)
                | Operation::NextRevision => continue,
            };
            total.adds_keys |= growth.adds_keys;
            total.bytes += growth.bytes;
        }
        Ok(total)
    }

    fn growth_of_put(&self, key: &Bytes, value: &[u8]) -> Result<Growth, StoreError> {
        let found = self.state_machine.range(&RangeRequest::new(KeyRange::One(key.clone())))?;
        let before = found.key_values.first().map(|current| counted_bytes(key, &current.value));
        Ok(Growth { adds_keys: before.is_none(), bytes: counted_bytes(key, value).saturating_sub(before.unwrap_or(0)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_store_allows_small_changes_within_a_margin_and_those_that_do_not_grow_it_always() {
        let growths =
            [(true, 300), (false, 5000), (false, 100), (false, 0)].map(|(adds_keys, bytes)| Growth { adds_keys, bytes });
        for (size_bytes, expected) in [
            (999_999, [true, true, true, true]),
            (1_000_000, [false, false, true, true]),
            (1_100_000, [false, false, false, true]),
        ] {
            assert_eq!(growths.map(|growth| growth.is_allowed(size_bytes, 1_000_000)), expected, "{size_bytes}");
        }
    }
}

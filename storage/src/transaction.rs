//! Executes commands and transactions. Deterministic: no clock, no random numbers, and no I/O except reads of the view.

use bytes::Bytes;

use crate::{
    command::{Command, CommandReply, CommandResult},
    engine::{EngineError, View},
    fail_point,
    layout::Head,
    lease::Leases,
    model::{
        Compare, CompareOrder, CompareTarget, KeyRange, KeyValue, LeaseId, Operation, OperationResult, PutLease, PutValue,
        RangeContent, RangeRequest, RangeResult, Term, Transaction, TransactionResult,
    },
    overlay::{Draft, Overlay},
    recent_values::RecentValues,
    store::StoreError,
    validate,
};

/// A transaction reads no further range once its earlier ranges have returned this much.
const RANGES_LIMIT_BYTES: usize = 64 << 20;

/// Limits the memory for the response to one transaction, which may ask for the whole store many times.
///
/// The limit never changes what a transaction writes or whether it is refused, because masters of all releases must apply the log
/// alike. It only replaces the response with an error.
#[derive(Default)]
struct RangeBudget {
    used_bytes: usize,
    is_exceeded: bool,
}

impl RangeBudget {
    fn read(&mut self, draft: &Draft<'_, '_>, request: &RangeRequest) -> Result<RangeResult, StoreError> {
        if self.used_bytes > RANGES_LIMIT_BYTES && request.content != RangeContent::CountOnly {
            self.is_exceeded = true;
            return draft.range(&RangeRequest { content: RangeContent::CountOnly, ..request.clone() });
        }
        let result = draft.range(request)?;
        for key_value in &result.key_values {
            self.used_bytes += size_of::<KeyValue>() + key_value.key.len() + key_value.value.len();
        }
        Ok(result)
    }

    fn excess() -> String {
        format!("its ranges return more than {} MiB; read them one by one", RANGES_LIMIT_BYTES >> 20)
    }
}

/// Executes a command. An outer error means that the engine failed, and the result of the command is unknown.
pub(crate) fn execute(overlay: &mut Overlay<'_>, term: Term, command: &Command) -> Result<CommandResult, StoreError> {
    if let Command::Compact(revision) = command {
        fail_point!("compaction/evaluate/before");
        return Ok(overlay.compact(*revision).map(|()| CommandReply::Compacted));
    }
    let mut draft = Draft::new(overlay);
    let mut budget = RangeBudget::default();
    let result = match command {
        Command::Transact(transaction) => transact(&mut draft, &mut budget, term, transaction).map(CommandReply::Transaction),
        Command::Compact(_) => unreachable!("handled above"),
        Command::LeaseGrant { id, ttl_seconds, now_ms } => {
            let (leases, rows) = draft.leases_mut();
            leases.grant(*id, *ttl_seconds, *now_ms, rows).map(CommandReply::LeaseGranted)
        }
        Command::LeaseKeepAlive { id, now_ms } => {
            let (leases, rows) = draft.leases_mut();
            leases.keep_alive(*id, *now_ms, rows).map(CommandReply::LeaseKeptAlive)
        }
        Command::LeaseRevoke { id } => {
            end_lease(&mut draft, *id).map(|()| CommandReply::LeaseRevoked { revision: draft.revision() })
        }
        Command::LeaseExpire { ids, deadline_ms } => expire_leases(&mut draft, ids, *deadline_ms),
    };
    match result {
        Ok(mut reply) => {
            let changes = draft.into_changes();
            overlay.accept(changes);
            if let (Command::Transact(transaction), CommandReply::Transaction(result)) = (command, &mut reply) {
                result.responses.extend(run_later_revisions(overlay, &mut budget, branch(transaction, result.succeeded))?);
            }
            if budget.is_exceeded {
                return Ok(Err(StoreError::Unknown(format!("the transaction was applied, but {}", RangeBudget::excess()))));
            }
            Ok(Ok(reply))
        }
        Err(error @ (StoreError::Failed(_) | StoreError::NoSpace)) => Err(error),
        Err(refusal) => Ok(Err(refusal)),
    }
}

/// Runs a read-only transaction on a view with this head.
pub(crate) fn read(view: &dyn View, head: Head, transaction: &Transaction) -> Result<TransactionResult, StoreError> {
    // The recent values may be newer than the view, and only writes use leases.
    let recent = RecentValues::default();
    let overlay = Overlay::new(view, &recent, head, Leases::default());
    let mut draft = Draft::new(&overlay);
    let mut budget = RangeBudget::default();
    let result = transact(&mut draft, &mut budget, Term::default(), transaction)?;
    assert!(draft.into_changes().is_empty(), "a read-only transaction changes nothing");
    if budget.is_exceeded {
        return Err(StoreError::InvalidTransaction(RangeBudget::excess()));
    }
    Ok(result)
}

fn end_lease(draft: &mut Draft<'_, '_>, id: LeaseId) -> Result<(), StoreError> {
    for key in draft.leases().keys(id)? {
        let key_value = draft
            .get(&key)?
            .ok_or_else(|| StoreError::from(EngineError::Corruption("a lease contains a key that does not exist".into())))?;
        draft.delete(key_value)?;
    }
    let (leases, rows) = draft.leases_mut();
    leases.remove(id, rows)
}

fn expire_leases(draft: &mut Draft<'_, '_>, ids: &[LeaseId], deadline_ms: u64) -> Result<CommandReply, StoreError> {
    let mut expired = Vec::new();
    for id in ids {
        if draft.leases().get(*id).is_some_and(|lease| lease.deadline_ms == deadline_ms) {
            end_lease(draft, *id)?;
            expired.push(*id);
        }
    }
    Ok(CommandReply::LeasesExpired { ids: expired, revision: draft.revision() })
}

fn transact(
    draft: &mut Draft<'_, '_>,
    budget: &mut RangeBudget,
    term: Term,
    transaction: &Transaction,
) -> Result<TransactionResult, StoreError> {
    validate::check_fence(transaction, term)?;
    validate::validate(transaction)?;
    let mut branches = Vec::new();
    choose_branches(draft, transaction, &mut branches)?;
    run(draft, budget, transaction, &mut branches.into_iter())
}

/// Evaluates the compares of a transaction and of all nested ones before anything is changed, as etcd does. Appends the results
/// in the order in which [`run`] needs them.
fn choose_branches(draft: &Draft<'_, '_>, transaction: &Transaction, branches: &mut Vec<bool>) -> Result<(), StoreError> {
    let mut succeeded = true;
    for compare in &transaction.compares {
        if !holds(draft, compare)? {
            succeeded = false;
            break;
        }
    }
    branches.push(succeeded);
    for operation in branch(transaction, succeeded) {
        if let Operation::Transaction(nested) = operation {
            choose_branches(draft, nested, branches)?;
        }
    }
    Ok(())
}

fn branch(transaction: &Transaction, succeeded: bool) -> &[Operation] {
    if succeeded { &transaction.success } else { &transaction.failure }
}

fn run(
    draft: &mut Draft<'_, '_>,
    budget: &mut RangeBudget,
    transaction: &Transaction,
    branches: &mut impl Iterator<Item = bool>,
) -> Result<TransactionResult, StoreError> {
    let succeeded = branches.next().unwrap_or_else(|| unreachable!("every transaction that runs has a chosen branch"));
    let responses = run_operations(draft, budget, branch(transaction, succeeded), branches)?;
    Ok(TransactionResult { succeeded, revision: draft.revision(), responses })
}

/// Runs the operations after each [`Operation::NextRevision`]. Validation allows only those that cannot be refused, so an error
/// means that the engine failed.
fn run_later_revisions(
    overlay: &mut Overlay<'_>,
    budget: &mut RangeBudget,
    operations: &[Operation],
) -> Result<Vec<OperationResult>, StoreError> {
    let mut responses = Vec::new();
    for operations in operations.split(|operation| *operation == Operation::NextRevision).skip(1) {
        let mut draft = Draft::new(overlay);
        responses.extend(run_operations(&mut draft, budget, operations, &mut std::iter::empty())?);
        let changes = draft.into_changes();
        overlay.accept(changes);
    }
    Ok(responses)
}

/// Runs the operations of one revision.
fn run_operations(
    draft: &mut Draft<'_, '_>,
    budget: &mut RangeBudget,
    operations: &[Operation],
    branches: &mut impl Iterator<Item = bool>,
) -> Result<Vec<OperationResult>, StoreError> {
    let mut responses = Vec::with_capacity(operations.len());
    for operation in operations {
        responses.push(match operation {
            Operation::Put { key, value, lease, return_previous } => {
                let previous = put(draft, key, value, *lease)?;
                OperationResult::Put { previous: if *return_previous { previous } else { None } }
            }
            Operation::Delete { range, return_previous } => {
                let key_values = draft.all(range)?;
                for key_value in &key_values {
                    draft.delete(key_value.clone())?;
                }
                let deleted = key_values.len() as u64;
                OperationResult::Delete { deleted, previous: if *return_previous { key_values } else { Vec::new() } }
            }
            Operation::Range(request) => OperationResult::Range(budget.read(draft, request)?),
            Operation::Transaction(nested) => OperationResult::Transaction(run(draft, budget, nested, branches)?),
            Operation::NextRevision => break,
        });
    }
    Ok(responses)
}

fn put(draft: &mut Draft<'_, '_>, key: &Bytes, value: &PutValue, lease: PutLease) -> Result<Option<KeyValue>, StoreError> {
    let held = if *value == PutValue::Keep || lease == PutLease::Keep {
        let held = draft.get(key)?;
        Some(held.ok_or(StoreError::KeyNotFound)?)
    } else {
        None
    };
    let value = match (value, &held) {
        (PutValue::Set(value), _) => value.clone(),
        (PutValue::Keep, held) => held.as_ref().map(|held| held.value.clone()).unwrap_or_default(),
    };
    let lease = match (lease, &held) {
        (PutLease::Set(lease), _) => lease,
        (PutLease::Keep, held) => held.as_ref().map(|held| held.lease).unwrap_or_default(),
    };
    draft.put(key, value, lease)
}

/// Whether a compare holds for every key of its range. A range without keys counts as one absent key.
fn holds(draft: &Draft<'_, '_>, compare: &Compare) -> Result<bool, StoreError> {
    let found = match &compare.range {
        KeyRange::One(key) => draft.get(key)?.into_iter().collect(),
        span @ KeyRange::Span { .. } => draft.all(span)?,
    };
    if found.is_empty() {
        return Ok(holds_for(compare, None));
    }
    Ok(found.iter().all(|key_value| holds_for(compare, Some(key_value))))
}

fn holds_for(compare: &Compare, key_value: Option<&KeyValue>) -> bool {
    let number = |number: fn(&KeyValue) -> u64| key_value.map_or(0, number);
    let ordering = match &compare.target {
        CompareTarget::Version(version) => number(|found| found.version).cmp(version),
        CompareTarget::CreateRevision(revision) => number(|found| found.create_revision.0).cmp(&revision.0),
        CompareTarget::ModRevision(revision) => number(|found| found.mod_revision.0).cmp(&revision.0),
        CompareTarget::Lease(lease) => key_value.map_or(LeaseId(0), |found| found.lease).cmp(lease),
        CompareTarget::Value(value) => match key_value {
            // As in etcd, no comparison with the value of an absent key holds, not even "not equal".
            None => return false,
            Some(found) => found.value.cmp(value),
        },
    };
    match compare.order {
        CompareOrder::Equal => ordering.is_eq(),
        CompareOrder::NotEqual => ordering.is_ne(),
        CompareOrder::Greater => ordering.is_gt(),
        CompareOrder::Less => ordering.is_lt(),
    }
}

//! Writes and transactions: etcd's requests as operations of the store, and the store's results as etcd's responses.

use bytes::Bytes;
use trireme_storage::model::{
    Compare, CompareOrder, CompareTarget, KeyRange, KeyValue, LeaseId, Operation, OperationResult, PutLease, PutValue, Revision,
    Transaction, TransactionResult,
};

use crate::{
    convert::{key_range, key_value, signed},
    error::EtcdError,
    proto::etcdserverpb::{
        self as pb, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RequestOp, ResponseHeader, ResponseOp,
        TxnRequest, TxnResponse, compare, request_op::Request, response_op::Response,
    },
    range::RangeOptions,
};

pub fn put(request: &PutRequest) -> Operation {
    Operation::Put {
        key: request.key.clone(),
        value: if request.ignore_value { PutValue::Keep } else { PutValue::Set(request.value.clone()) },
        lease: if request.ignore_lease { PutLease::Keep } else { PutLease::Set(LeaseId(request.lease)) },
        return_previous: request.prev_kv,
    }
}

pub fn delete(request: &DeleteRangeRequest) -> Operation {
    Operation::Delete { range: key_range(&request.key, &request.range_end), return_previous: request.prev_kv }
}

/// The request must have passed [`crate::check::transaction`].
pub fn transaction(request: &TxnRequest) -> Result<Transaction, EtcdError> {
    Ok(Transaction {
        compares: request.compare.iter().map(comparison).collect::<Result<_, _>>()?,
        success: operations(&request.success)?,
        failure: operations(&request.failure)?,
        fence: None,
    })
}

fn operations(requests: &[RequestOp]) -> Result<Vec<Operation>, EtcdError> {
    requests.iter().filter_map(|operation| operation.request.as_ref()).map(operation).collect()
}

fn operation(request: &Request) -> Result<Operation, EtcdError> {
    Ok(match request {
        Request::RequestRange(range) => {
            let keys = key_range(&range.key, &range.range_end);
            Operation::Range(RangeOptions::new(range).store_request(keys, range.revision))
        }
        Request::RequestPut(request) => put(request),
        Request::RequestDeleteRange(request) => delete(request),
        Request::RequestTxn(request) => Operation::Transaction(Box::new(transaction(request)?)),
    })
}

/// What a key is compared with.
enum Operand {
    /// A version or revision. The request's number may be negative, the store's never is.
    Number(fn(u64) -> CompareTarget, i64),
    Other(CompareTarget),
}

/// If the request has no value for its target, or only a value for another target, the comparison is with zero or the empty
/// value, as in etcd.
fn comparison(request: &pb::Compare) -> Result<Compare, EtcdError> {
    use compare::{CompareResult, CompareTarget as Target, TargetUnion};
    let target = Target::try_from(request.target).map_err(|_| unknown_comparison())?;
    let operand = match (target, &request.target_union) {
        (Target::Version, Some(TargetUnion::Version(version))) => Operand::Number(CompareTarget::Version, *version),
        (Target::Version, _) => Operand::Number(CompareTarget::Version, 0),
        (Target::Create, Some(TargetUnion::CreateRevision(revision))) => Operand::Number(created, *revision),
        (Target::Create, _) => Operand::Number(created, 0),
        (Target::Mod, Some(TargetUnion::ModRevision(revision))) => Operand::Number(modified, *revision),
        (Target::Mod, _) => Operand::Number(modified, 0),
        (Target::Value, Some(TargetUnion::Value(value))) => Operand::Other(CompareTarget::Value(value.clone())),
        (Target::Value, _) => Operand::Other(CompareTarget::Value(Bytes::new())),
        (Target::Lease, Some(TargetUnion::Lease(lease))) => Operand::Other(CompareTarget::Lease(LeaseId(*lease))),
        (Target::Lease, _) => Operand::Other(CompareTarget::Lease(LeaseId(0))),
    };
    let order = match CompareResult::try_from(request.result).map_err(|_| unknown_comparison())? {
        CompareResult::Equal => CompareOrder::Equal,
        CompareResult::Greater => CompareOrder::Greater,
        CompareResult::Less => CompareOrder::Less,
        CompareResult::NotEqual => CompareOrder::NotEqual,
    };
    let (target, order) = match operand {
        Operand::Other(target) => (target, order),
        Operand::Number(target, number) => match (u64::try_from(number), order) {
            (Ok(number), order) => (target(number), order),
            // Every version and revision is greater than a negative number.
            (Err(_), CompareOrder::Greater | CompareOrder::NotEqual) => (target(u64::MAX), CompareOrder::NotEqual),
            (Err(_), CompareOrder::Equal | CompareOrder::Less) => (target(0), CompareOrder::Less),
        },
    };
    Ok(Compare { range: key_range(&request.key, &request.range_end), target, order })
}

fn created(revision: u64) -> CompareTarget {
    CompareTarget::CreateRevision(Revision(revision))
}

fn modified(revision: u64) -> CompareTarget {
    CompareTarget::ModRevision(Revision(revision))
}

pub fn put_response(previous: Option<KeyValue>) -> PutResponse {
    PutResponse { header: None, prev_kv: previous.map(key_value) }
}

pub fn delete_response(deleted: u64, previous: Vec<KeyValue>) -> DeleteRangeResponse {
    DeleteRangeResponse { header: None, deleted: signed(deleted), prev_kvs: previous.into_iter().map(key_value).collect() }
}

/// The response to a transaction, without its header. The headers of the inner responses contain only the revision, as in etcd.
pub fn transaction_response(request: &TxnRequest, result: TransactionResult) -> TxnResponse {
    let branch = if result.succeeded { &request.success } else { &request.failure };
    let header = Some(ResponseHeader { revision: signed(result.revision.0), ..ResponseHeader::default() });
    let operations = branch.iter().filter_map(|operation| operation.request.as_ref());
    let responses = operations.zip(result.responses).map(|(request, result)| {
        let response = match (request, result) {
            (Request::RequestRange(request), OperationResult::Range(found)) => {
                let mut response = RangeOptions::new(request).response(found);
                response.header = header;
                Response::ResponseRange(response)
            }
            (_, OperationResult::Put { previous }) => Response::ResponsePut(PutResponse { header, ..put_response(previous) }),
            (_, OperationResult::Delete { deleted, previous }) => {
                Response::ResponseDeleteRange(DeleteRangeResponse { header, ..delete_response(deleted, previous) })
            }
            (Request::RequestTxn(request), OperationResult::Transaction(result)) => {
                Response::ResponseTxn(TxnResponse { header, ..transaction_response(request, result) })
            }
            (request, result) => unreachable!("the store returned {result:?} for {request:?}"),
        };
        ResponseOp { response: Some(response) }
    });
    TxnResponse { header: None, succeeded: result.succeeded, responses: responses.collect() }
}

/// Every range that a transaction may read or change. Comparisons count as reads, because their results reveal something about
/// the keys.
pub fn accessed_ranges(transaction: &Transaction) -> Vec<KeyRange> {
    let compared = transaction.compares.iter().map(|compare| compare.range.clone());
    let operations = transaction.success.iter().chain(&transaction.failure);
    let ranges = operations.flat_map(|operation| match operation {
        Operation::Put { key, .. } => vec![KeyRange::One(key.clone())],
        Operation::Delete { range, .. } => vec![range.clone()],
        Operation::Transaction(nested) => accessed_ranges(nested),
        Operation::Range(request) => vec![request.range.clone()],
        Operation::NextRevision => Vec::new(),
    });
    compared.chain(ranges).collect()
}

/// The leases to which a transaction may attach keys.
pub fn attached_leases(transaction: &Transaction) -> Vec<LeaseId> {
    let operations = transaction.success.iter().chain(&transaction.failure);
    let leases = operations.flat_map(|operation| match operation {
        Operation::Put { lease: PutLease::Set(lease), .. } => vec![*lease],
        Operation::Transaction(nested) => attached_leases(nested),
        Operation::Put { .. } | Operation::Delete { .. } | Operation::Range(_) | Operation::NextRevision => Vec::new(),
    });
    leases.collect()
}

fn unknown_comparison() -> EtcdError {
    EtcdError::Invalid("unknown comparison in txn request".to_owned())
}

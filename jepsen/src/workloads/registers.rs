//! Registers: keys that clients read, write, and change with compare-and-set through every member.
//!
//! No value is written twice. The number of operations on each register is limited, because the time to check a register grows
//! with it.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use anyhow::Result;
use rand::RngExt;
use tonic::Status;
use trireme_etcd::proto::{
    etcdserverpb::{
        Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, compare, request_op::Request, response_op::Response,
    },
    mvccpb::KeyValue,
};

use super::{Round, Worker, run_all};
use crate::{
    client::{self, Client},
    history::{
        Record,
        registers::{Action, Call, RegisterResponse},
    },
};

/// After this many operations the next register is used.
const OPERATIONS_PER_REGISTER: u64 = 60;

/// Uses registers until the round stops.
///
/// # Errors
/// When an endpoint is invalid.
pub async fn run(round: Round) -> Result<()> {
    let count = Arc::new(AtomicU64::new(0));
    let values = Arc::new(AtomicU64::new(1));
    let clients = round.workers("registers")?.into_iter().map(|mut worker| {
        let prefix = round.prefix.clone();
        let count = count.clone();
        let values = values.clone();
        async move {
            let mut seen = None;
            while !worker.is_over() {
                let number = count.fetch_add(1, Ordering::Relaxed) / OPERATIONS_PER_REGISTER;
                let key = format!("{prefix}registers/{number}");
                let new = values.fetch_add(1, Ordering::Relaxed);
                let action = match (worker.random.random_range(0..10), seen) {
                    (0..4, _) => Action::Read,
                    (4..7, Some(expected)) => Action::CompareAndSet { expected, new },
                    _ => Action::Write(new),
                };
                seen = use_register(&mut worker, key, action).await;
            }
        }
    });
    run_all(clients).await
}

/// Runs one operation and returns the value of the register after it, as far as the client knows.
async fn use_register(worker: &mut Worker, key: String, action: Action) -> Option<u64> {
    let client = worker.client.clone();
    let call = Call { key: key.clone(), action };
    let response = worker.perform(Record::Register, call, execute(&client, &key, action)).await?;
    match (response, action) {
        (RegisterResponse::Holds(value), _) => value,
        (RegisterResponse::Written, Action::Write(new) | Action::CompareAndSet { new, .. }) => Some(new),
        (RegisterResponse::Written, Action::Read) => None,
    }
}

async fn execute(client: &Client, key: &str, action: Action) -> client::Response<RegisterResponse> {
    match action {
        Action::Read => client.get(key).await.and_then(|found| held(found.as_ref())),
        Action::Write(value) => client.put(put(key, value)).await.map(|_| RegisterResponse::Written),
        Action::CompareAndSet { expected, new } => {
            let holds = Compare {
                key: key.to_owned().into(),
                target: compare::CompareTarget::Value.into(),
                target_union: Some(compare::TargetUnion::Value(expected.to_string().into())),
                ..Compare::default()
            };
            let get = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
            let request = TxnRequest {
                compare: vec![holds],
                success: vec![RequestOp { request: Some(Request::RequestPut(put(key, new))) }],
                failure: vec![RequestOp { request: Some(Request::RequestRange(get)) }],
            };
            let reply = client.transact(request).await?;
            if reply.succeeded {
                return Ok(RegisterResponse::Written);
            }
            match reply.responses.into_iter().next().and_then(|response| response.response) {
                Some(Response::ResponseRange(found)) => held(found.kvs.first()),
                other => Err(Status::internal(format!("a read returned {other:?}"))),
            }
        }
    }
}

fn put(key: &str, value: u64) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_string().into(), ..PutRequest::default() }
}

fn held(found: Option<&KeyValue>) -> client::Response<RegisterResponse> {
    match found {
        None => Ok(RegisterResponse::Holds(None)),
        Some(found) => match parse_number(found) {
            Some(value) => Ok(RegisterResponse::Holds(Some(value))),
            None => Err(Status::internal(format!("a register holds {:?}", found.value))),
        },
    }
}

fn parse_number(stored: &KeyValue) -> Option<u64> {
    std::str::from_utf8(&stored.value).ok()?.parse().ok()
}

//! Writers over the etcd API that record their transactions, for the checkers of [`super`].

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, transport::Channel};
use trireme_etcd::proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, TxnRequest, TxnResponse, compare, kv_client::KvClient,
    lease_client::LeaseClient, request_op::Request, response_op::Response,
};

use super::history::{Change, Keys, Transaction, TransactionOutcome, shortened};
use crate::access::Access;

/// The timeout of a request. After it, the result is unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two transactions, so that the watchers get enough CPU time on a small machine.
const PAUSE: Duration = Duration::from_millis(15);
/// The pause after a failure, before the next member is tried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The duration of the writers' leases. Nobody keeps them alive.
const LEASE_SECONDS: i64 = 1;

/// A client that sends one transaction after another. It stays with a member until a request fails.
pub struct Writer {
    name: String,
    access: Access,
    /// The prefix of its keys.
    prefix: String,
    member: usize,
    channel: Option<Channel>,
    random: StdRng,
    /// Time zero for all writers.
    origin: Instant,
    written: u64,
    operations: Vec<Transaction>,
}

/// A transaction as a request, and as it is recorded.
struct PlannedTransaction {
    request: TxnRequest,
    changes: Vec<Change>,
}

impl Writer {
    pub fn new(access: &Access, prefix: &str, number: usize, origin: Instant) -> Self {
        Self {
            name: format!("writer-{number}"),
            access: access.clone(),
            prefix: prefix.to_owned(),
            member: number,
            channel: None,
            random: StdRng::seed_from_u64(number as u64),
            origin,
            written: 0,
            operations: Vec::new(),
        }
    }

    /// Writes until `stop` is cancelled, and returns its transactions.
    pub async fn run(mut self, stop: CancellationToken) -> Vec<Transaction> {
        while !stop.is_cancelled() {
            let plan = self.next_transaction().await;
            self.execute(plan).await;
            sleep(PAUSE).await;
        }
        self.operations
    }

    /// Puts values of this size to several keys in one transaction.
    pub async fn put_large(&mut self, names: &[&str], bytes: usize) {
        let puts = names.iter().map(|name| {
            let value = self.value();
            Change::Put { key: format!("{}{name}", self.prefix), value: value + &".".repeat(bytes), lease: 0 }
        });
        let changes: Vec<Change> = puts.collect();
        self.execute(transaction(Vec::new(), changes)).await;
    }

    /// The recorded transactions.
    pub fn operations(self) -> Vec<Transaction> {
        self.operations
    }

    async fn channel(&mut self) -> Channel {
        loop {
            if let Some(channel) = &self.channel {
                return channel.clone();
            }
            match self.access.connect(self.member).await {
                Ok(channel) => self.channel = Some(channel),
                Err(_) => self.switch_member().await,
            }
        }
    }

    /// Switches to the next member.
    async fn switch_member(&mut self) {
        self.channel = None;
        self.member += 1;
        sleep(RETRY_DELAY).await;
    }

    /// A value that is never used again.
    fn value(&mut self) -> String {
        self.written += 1;
        format!("{} {}", self.name, self.written)
    }

    fn key(&mut self) -> String {
        let number = self.random.random_range(0..9);
        self.numbered(number)
    }

    fn numbered(&self, number: u64) -> String {
        format!("{}k{number}", self.prefix)
    }

    /// A range of keys with the prefix.
    fn between(&self, first: &str, end: &str) -> Keys {
        Keys::between(format!("{}{first}", self.prefix), format!("{}{end}", self.prefix))
    }

    fn put(&mut self, key: String, lease: i64) -> Change {
        Change::Put { key, value: self.value(), lease }
    }

    async fn next_transaction(&mut self) -> PlannedTransaction {
        let key = self.key();
        match self.random.random_range(0..12) {
            0..=3 => {
                let put = self.put(key, 0);
                transaction(Vec::new(), vec![put])
            }
            4 | 5 => {
                let lease = self.grant().await;
                let put = self.put(key, lease);
                transaction(Vec::new(), vec![put])
            }
            6 | 7 => {
                let first = self.random.random_range(0..6);
                let mut changes: Vec<Change> = (first..first + 3).map(|number| self.put(self.numbered(number), 0)).collect();
                changes.push(Change::Delete(self.between("k8", "kz")));
                transaction(Vec::new(), changes)
            }
            8 => {
                let put = self.put(key.clone(), 0);
                let absent = Compare {
                    key: key.into(),
                    target: compare::CompareTarget::Version.into(),
                    target_union: Some(compare::TargetUnion::Version(0)),
                    ..Compare::default()
                };
                transaction(vec![absent], vec![put])
            }
            9 | 10 => transaction(Vec::new(), vec![Change::Delete(Keys::one(key))]),
            _ => transaction(Vec::new(), vec![Change::Delete(self.between("k3", "k7"))]),
        }
    }

    /// Grants a lease; returns 0 (no lease) if that fails.
    async fn grant(&mut self) -> i64 {
        let mut client = LeaseClient::new(self.channel().await);
        let request = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
        match timeout(RESPONSE_TIMEOUT, client.lease_grant(request)).await {
            Ok(Ok(granted)) => granted.into_inner().id,
            _ => {
                self.switch_member().await;
                0
            }
        }
    }

    async fn execute(&mut self, plan: PlannedTransaction) {
        let mut client = KvClient::new(self.channel().await);
        let began = self.now();
        let response = timeout(RESPONSE_TIMEOUT, client.txn(plan.request)).await;
        let outcome = match response {
            Ok(Ok(response)) => acknowledged(&response.into_inner()),
            Ok(Err(status)) => refused(&status),
            Err(_) => TransactionOutcome::Unknown,
        };
        let client = self.name.clone();
        let ended = self.now();
        let changes = plan.changes.into_iter().map(|change| match change {
            Change::Put { key, value, lease } => Change::Put { key, value: shortened(value), lease },
            delete @ Change::Delete(_) => delete,
        });
        self.operations.push(Transaction { client, began, ended, changes: changes.collect(), outcome });
        if outcome == TransactionOutcome::Unknown {
            self.switch_member().await;
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

fn transaction(compare: Vec<Compare>, changes: Vec<Change>) -> PlannedTransaction {
    let request = |change: &Change| match change {
        Change::Put { key, value, lease } => Request::RequestPut(PutRequest {
            key: key.clone().into(),
            value: value.clone().into(),
            lease: *lease,
            ..PutRequest::default()
        }),
        Change::Delete(keys) => Request::RequestDeleteRange(DeleteRangeRequest {
            key: keys.key.clone().into(),
            range_end: keys.range_end.clone().into(),
            ..DeleteRangeRequest::default()
        }),
    };
    let success = changes.iter().map(|change| RequestOp { request: Some(request(change)) }).collect();
    PlannedTransaction { request: TxnRequest { compare, success, failure: Vec::new() }, changes }
}

fn acknowledged(reply: &TxnResponse) -> TransactionOutcome {
    let changed = reply.responses.iter().any(|response| match &response.response {
        Some(Response::ResponsePut(_)) => true,
        Some(Response::ResponseDeleteRange(deleted)) => deleted.deleted > 0,
        _ => false,
    });
    let revision = reply.header.as_ref().map_or(0, |header| header.revision);
    if changed { TransactionOutcome::Done(u64::try_from(revision).unwrap_or(0)) } else { TransactionOutcome::Unchanged }
}

fn refused(status: &Status) -> TransactionOutcome {
    match status.code() {
        // The lease has ended.
        Code::NotFound | Code::InvalidArgument => TransactionOutcome::Refused,
        _ => TransactionOutcome::Unknown,
    }
}

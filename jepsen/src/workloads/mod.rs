//! Workloads: what clients do while faults are injected. They record all operations.

pub mod leases;
pub mod locks;
pub mod object_watches;
pub mod objects;
pub mod pairs;
pub mod pods;
pub mod registers;
pub mod sets;
pub mod volumes;
pub mod watches;
pub mod zones;

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use clap::ValueEnum;
use k8s_openapi::NamespaceResourceScope;
use kube::{Api, Resource, api::PostParams};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use crate::{
    access::Access,
    client::Client,
    history::{HistoryWriter, Operation, OperationOutcome, Record},
    wait::within,
};

/// The timeout of a request. After it, the result is unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const CREATE_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Read, write and compare-and-set keys through every member.
    Registers,
    /// Add elements to sets, once each, and read whole sets.
    Sets,
    /// Use etcd's Lock service, with a lease for each holder.
    Locks,
    /// Keep the leases of keys alive, or let them expire.
    Leases,
    /// Watch keys over the etcd API, and resume at other members.
    Watches,
    /// Change ConfigMaps: counters with resourceVersions, contested names, and finalizers.
    Objects,
    /// Watch ConfigMaps over the Kubernetes API, and resume at other masters.
    ObjectWatches,
    /// Scale and roll out a Deployment on nodes that are nearly full.
    Pods,
    /// Drain nodes in two zones at once, under a Deployment with a disruption budget and a StatefulSet.
    Zones,
    /// Freeze the nodes of a StatefulSet, and power them off through a provider that is slow or fails.
    Volumes,
}

impl Workload {
    /// Whether it uses the Kubernetes API, which etcd does not have.
    pub fn needs_kubernetes(self) -> bool {
        matches!(self, Self::Objects | Self::ObjectWatches | Self::Pods | Self::Zones | Self::Volumes)
    }
}

/// What the workloads of one round share.
#[derive(Clone)]
pub struct Round {
    pub access: Access,
    /// The names of the members, in the order of the endpoints of `access`.
    pub members: Arc<[String]>,
    /// A client of each master's Kubernetes API; empty for etcd.
    pub kubernetes: Arc<[kube::Client]>,
    pub history: HistoryWriter,
    pub seed: u64,
    /// The prefix of this round's keys.
    pub prefix: String,
    /// The namespace of this round's objects.
    pub namespace: String,
    /// The number of clients of a workload at each member.
    pub clients_each: usize,
    /// The pause between two requests of a client.
    pub pause: Duration,
    /// No request starts after this is cancelled.
    pub stop: CancellationToken,
}

/// One client of a workload, at one member.
pub struct Worker {
    pub name: String,
    /// The position of its member.
    pub position: usize,
    pub member: String,
    pub client: Client,
    pub random: StdRng,
    history: HistoryWriter,
    pause: Duration,
    pub stop: CancellationToken,
}

impl Round {
    /// Creates the clients of a workload, distributed over the members.
    ///
    /// # Errors
    /// When an endpoint is invalid.
    pub fn workers(&self, workload: &str) -> Result<Vec<Worker>> {
        let count = self.members.len() * self.clients_each;
        let worker = |number: usize| {
            let position = number % self.members.len();
            let name = format!("{workload}-{number}");
            Ok(Worker {
                position,
                member: self.members[position].clone(),
                client: Client::new(&self.access, position)?.with_timeout(RESPONSE_TIMEOUT),
                random: self.random(&name),
                history: self.history.clone(),
                pause: self.pause,
                stop: self.stop.clone(),
                name,
            })
        };
        (0..count).map(worker).collect()
    }

    /// The objects of one kind in this round's namespace.
    pub fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(&self, master: &kube::Client) -> Api<K> {
        Api::namespaced(master.clone(), &self.namespace)
    }

    /// Creates an object in this round's namespace.
    ///
    /// # Errors
    /// When that does not succeed within a minute.
    pub async fn create<K>(&self, object: &Value) -> Result<()>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Serialize + DeserializeOwned + std::fmt::Debug,
    {
        let object: &K = &serde_json::from_value(object.clone())?;
        within(CREATE_TIMEOUT, "an object is created", || async move {
            match self.api::<K>(&self.kubernetes[0]).create(&PostParams::default(), object).await {
                // An earlier attempt created it, but the response was lost.
                Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
                created => created.map(drop),
            }
        })
        .await
    }

    /// Random numbers that are the same in every run with this seed.
    pub fn random(&self, user: &str) -> StdRng {
        StdRng::seed_from_u64(user.bytes().fold(self.seed, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)))
    }
}

impl Worker {
    /// Sends a request, records it, and then pauses. Returns the response, if there was one.
    pub async fn perform<C, A, E: Into<RequestFailure>>(
        &mut self,
        record: fn(Operation<C, A>) -> Record,
        call: C,
        request: impl Future<Output = Result<A, E>>,
    ) -> Option<A>
    where
        A: Clone,
    {
        let began_us = self.history.now_us();
        let answered = request.await;
        let ended_us = self.history.now_us();
        let (outcome, response) = match answered {
            Ok(response) => (OperationOutcome::Done(response.clone()), Some(response)),
            Err(failure) => (failure.into().outcome(), None),
        };
        let client = self.name.clone();
        let member = self.member.clone();
        self.history.write(record(Operation { client, member, began_us, ended_us, call, outcome }));
        let pause = if response.is_some() { self.pause } else { PAUSE_AFTER_FAILURE };
        sleep(pause.mul_f64(self.random.random_range(0.5..1.5))).await;
        response
    }

    pub fn is_over(&self) -> bool {
        self.stop.is_cancelled()
    }
}

/// Why a request has no response.
#[derive(Clone, Debug)]
pub struct RequestFailure {
    /// Whether the request was certainly not applied, and never will be.
    pub is_refusal: bool,
    pub reason: String,
}

impl RequestFailure {
    fn outcome<A>(self) -> OperationOutcome<A> {
        if self.is_refusal { OperationOutcome::Refused(self.reason) } else { OperationOutcome::Unknown(self.reason) }
    }
}

impl From<Status> for RequestFailure {
    fn from(status: Status) -> Self {
        let is_refusal = match status.code() {
            Code::InvalidArgument
            | Code::NotFound
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::ResourceExhausted
            | Code::PermissionDenied
            | Code::Unauthenticated => true,
            // The server returns this before it proposes anything.
            _ => status.message() == "etcdserver: no leader",
        };
        Self { is_refusal, reason: format!("{:?}: {}", status.code(), status.message()) }
    }
}

impl From<kube::Error> for RequestFailure {
    fn from(error: kube::Error) -> Self {
        // A server error does not prove that the request was not applied.
        let is_refusal = matches!(&error, kube::Error::Api(status) if (400..500).contains(&status.code) && status.code != 408);
        Self { is_refusal, reason: error.to_string() }
    }
}

/// Runs clients concurrently until all have ended.
///
/// # Errors
/// When one of them panics.
pub async fn run_all(clients: impl IntoIterator<Item = impl Future<Output = ()> + Send + 'static>) -> Result<()> {
    let tasks: Vec<_> = clients.into_iter().map(tokio::spawn).collect();
    for task in tasks {
        task.await?;
    }
    Ok(())
}

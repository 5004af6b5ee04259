//! The whole cluster, as commands on a master see it.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use http::Request;
use jiff::SignedDuration;
use k8s_openapi::{
    api::{coordination::v1::Lease, core::v1::Node},
    apimachinery::pkg::apis::meta::v1::MicroTime,
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, PostParams},
};
use rustls::ClientConfig;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_admin::{
    etcd_client::EtcdClient,
    installed::{self, Master},
    members::MemberList,
};
use trireme_controlloop::{client, error::message};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::tls::{LiveCertificate, reload_changed};

use crate::{
    control::{
        client::{CHANGE_TIMEOUT, MachineClient},
        messages::{Change, Status},
    },
    description::{Description, Machine},
    joining::{
        messages::{MACHINES, TOKENS},
        token_records::TokenRecord,
    },
};

/// How many machines without a master are asked or changed at a time.
pub const CONCURRENT_MACHINES: usize = 8;
/// The Lease in `kube-system` that keeps commands on two machines from restarting two masters at once.
const LOCK: &str = "trireme-maintenance";
/// A master that is further behind might not count for the quorum soon.
const MAX_ENTRIES_BEHIND: u64 = 1000;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_POLL: Duration = Duration::from_millis(500);

pub struct Cluster {
    pub own: Machine,
    pub api: Client,
    pub etcd: EtcdClient,
    pub tls: Arc<ClientConfig>,
    _reloading_certificate: DropGuard,
}

impl Cluster {
    /// Sends no request. The clients use the administrator's newest certificate, because a command can outlast the first one.
    pub fn connect() -> Result<Self> {
        let own = Description::load_existing()?.machine;
        let paths = installed::admin_paths()?;
        let certificate = LiveCertificate::load(&paths)?;
        let tls = certificate.client()?;
        let masters = installed::masters()?;
        let api = client::connect(masters.iter().map(|master| master.api().to_string()).collect(), tls.clone())?;
        let etcd = EtcdClient::with_tls(masters.iter().map(Master::endpoint).collect(), tls.clone());
        let stop_reloading = CancellationToken::new();
        tokio::spawn(reload_changed(vec![certificate.watched(&paths)], stop_reloading.clone()));
        Ok(Self { own, api, etcd, tls: Arc::new(tls), _reloading_certificate: stop_reloading.drop_guard() })
    }

    /// Those that have joined.
    pub async fn machines(&self) -> Result<Vec<MachineClient>> {
        let listed: Vec<Machine> = self.call(Request::get(MACHINES).body(Vec::new())?, "list the machines").await?;
        Ok(listed.into_iter().map(|machine| MachineClient { machine, tls: self.tls.clone() }).collect())
    }

    /// Deletes the Node and the record of a machine, and revokes the certificates of its node.
    pub async fn forget(&self, name: &str) -> Result<()> {
        self.call(Request::delete(format!("{MACHINES}/{name}")).body(Vec::new())?, "remove the machine").await
    }

    /// The join tokens that are valid.
    pub async fn tokens(&self) -> Result<Vec<TokenRecord>> {
        self.call(Request::get(TOKENS).body(Vec::new())?, "list the tokens").await
    }

    pub async fn add_token(&self, record: &TokenRecord) -> Result<()> {
        self.call(Request::post(TOKENS).body(serde_json::to_vec(record)?)?, "record a new token").await
    }

    pub async fn revoke_token(&self, digest: &str) -> Result<()> {
        self.call(Request::delete(format!("{TOKENS}/{digest}")).body(Vec::new())?, "revoke the token").await
    }

    async fn call<T: DeserializeOwned>(&self, request: Request<Vec<u8>>, purpose: &str) -> Result<T> {
        self.api.request(request).await.map_err(|error| anyhow!("cannot {purpose}: {}; see `trireme status`", message(&error)))
    }

    /// The names of the masters and nodes that were set up by hand.
    pub async fn unmanaged(&self, machines: &[MachineClient]) -> Result<Vec<String>> {
        let nodes = Api::<Node>::all(self.api.clone()).list_metadata(&ListParams::default()).await?;
        let members = MemberList::fetch(&self.etcd).await?.members.into_iter().map(|member| member.name);
        let names: BTreeSet<String> = nodes.iter().map(ResourceExt::name_any).chain(members).collect();
        Ok(names.into_iter().filter(|name| machines.iter().all(|client| client.machine.name != *name)).collect())
    }

    /// Every machine with the status of each of its services. Fails unless all of them answer.
    pub async fn survey(&self) -> Result<Vec<(MachineClient, Vec<Status>)>> {
        let ask = async |client: MachineClient| {
            let name = &client.machine.name;
            let remedy = || format!("{name} must run; repair it, or remove it with `trireme node remove {name}`");
            let statuses = client.statuses().await.with_context(remedy)?;
            anyhow::Ok((client, statuses))
        };
        stream::iter(self.machines().await?).map(ask).buffered(CONCURRENT_MACHINES).try_collect().await
    }

    /// Makes a change on the machines, one zone after the other and one master at a time. Stops at the first fault. Prints `done`
    /// after the name of each machine.
    pub async fn roll(&self, mut machines: Vec<MachineClient>, change: &Change, done: &str) -> Result<()> {
        // This machine comes last, so that its administrator keeps a working binary for longest.
        machines.sort_by_key(|MachineClient { machine, .. }| {
            (machine.zone == self.own.zone, machine.zone.clone(), machine.name == self.own.name, machine.role.has_master())
        });
        let go_together = |one: &MachineClient, next: &MachineClient| {
            one.machine.zone == next.machine.zone && !one.machine.role.has_master() && !next.machine.role.has_master()
        };
        for group in machines.chunk_by(go_together) {
            // The first node of a zone goes alone, so that a fault of all of them stops one.
            let (first, others) = group.split_at(1);
            for batch in std::iter::once(first).chain(others.chunks(CONCURRENT_MACHINES)) {
                self.wait_for_all_masters().await?;
                self.lock().await?;
                let outcomes = futures::future::join_all(batch.iter().map(|client| client.change(change))).await;
                for (MachineClient { machine, .. }, outcome) in batch.iter().zip(outcomes) {
                    outcome.with_context(|| format!("stopped at {}", machine.name))?;
                    say!("{} in {} {done}.", machine.name, machine.zone);
                }
            }
        }
        Ok(())
    }

    async fn wait_for_all_masters(&self) -> Result<()> {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        loop {
            let list = MemberList::fetch(&self.etcd).await?;
            let late = list.members.iter().find(|member| member.behind.is_none_or(|behind| behind > MAX_ENTRIES_BEHIND));
            let Some(late) = late else { return Ok(()) };
            ensure!(Instant::now() < deadline, "the master {} does not keep up; see `trireme status`", late.name);
            sleep(HEALTH_POLL).await;
        }
    }

    fn leases(&self) -> Api<Lease> {
        Api::namespaced(self.api.clone(), "kube-system")
    }

    /// Takes the lock for as long as one change can take. A command on the same machine can take it over.
    pub async fn lock(&self) -> Result<()> {
        let now = SystemClock.now();
        let found = self.leases().get_opt(LOCK).await?;
        let mut lease = found.clone().unwrap_or_default();
        let spec = lease.spec.get_or_insert_default();
        let is_valid =
            |renewed: &MicroTime| now.duration_since(renewed.0) < SignedDuration::from_secs(CHANGE_TIMEOUT.as_secs() as i64);
        if let Some(holder) = spec.holder_identity.as_ref().filter(|holder| **holder != self.own.name)
            && spec.renew_time.as_ref().is_some_and(is_valid)
        {
            bail!("a command on {holder} is changing the machines; wait for it, or run this one there if it was interrupted");
        }
        spec.holder_identity = Some(self.own.name.clone());
        spec.renew_time = Some(MicroTime(now));
        lease.metadata.name = Some(LOCK.to_owned());
        let written = match found {
            Some(_) => self.leases().replace(LOCK, &PostParams::default(), &lease).await,
            None => self.leases().create(&PostParams::default(), &lease).await,
        };
        written.map(drop).context("cannot take the lock for changes of machines")
    }

    /// Runs `work` as the only command that changes machines.
    pub async fn exclusively(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let file = std::fs::File::open(installed::DESCRIPTION)?;
        ensure!(file.try_lock().is_ok(), "another command on this machine is changing the machines; wait for it");
        self.lock().await?;
        let result = work.await;
        // With new certificates, `work` may have locked this client out.
        let _expires_anyway = Self::connect()?.leases().delete(LOCK, &DeleteParams::default()).await;
        result
    }
}

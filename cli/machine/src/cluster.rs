//! The whole cluster, as commands on a master see it.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use futures::{StreamExt, stream};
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
    installed::{self, API_PORT, Master},
    members::MemberList,
};
use trireme_controlloop::{client, error::message};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::tls::{LiveCertificate, reload_changed};

use crate::{
    control::messages::Pending,
    control::{
        client::{CHANGE_TIMEOUT, MachineClient},
        lock,
        messages::{Change, Status},
    },
    description::{Description, Machine},
    joining::{
        messages::{ListedMachine, MACHINES, TOKENS},
        token_records::TokenRecord,
    },
};

/// How many machines without a master are changed at a time.
pub const CONCURRENT_MACHINES: usize = 8;
const CONCURRENT_STATUS_REQUESTS: usize = 64;
/// The Lease in `kube-system` that keeps commands on two machines from restarting two masters at once.
const LOCK: &str = "trireme-maintenance";
/// A master that is further behind might not count for the quorum soon.
const MAX_ENTRIES_BEHIND: u64 = 1000;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
const HEALTH_POLL: Duration = Duration::from_millis(500);

/// The machines of a cluster, by whether all their services respond.
#[derive(Default)]
pub struct Survey {
    pub responding: Vec<(MachineClient, Vec<Status>)>,
    pub silent: Vec<(MachineClient, anyhow::Error)>,
}

impl Survey {
    pub fn machines(&self) -> impl Iterator<Item = &MachineClient> {
        self.responding.iter().map(|(client, _)| client).chain(self.silent.iter().map(|(client, _)| client))
    }

    /// Fails unless every machine responds.
    pub fn complete(mut self) -> Result<Vec<(MachineClient, Vec<Status>)>> {
        let Some((MachineClient { machine: Machine { name, .. }, .. }, error)) = self.silent.pop() else {
            return Ok(self.responding);
        };
        Err(error.context(format!("{name} must run; repair it, or remove it with `trireme node remove {name}`")))
    }

    /// Names the machines that a change will skip, and says whether the API pauses. Fails if the machine `own` would be skipped.
    pub fn announce_skipped(&self, own: &str) -> Result<Vec<String>> {
        let mut skipped = Vec::new();
        for (MachineClient { machine, .. }, error) in &self.silent {
            ensure!(machine.name != own, "a service of this machine does not respond: {error:#}; see `trireme doctor`");
            say!("Skipping {}, which does not respond: {error:#}.", machine.name);
            skipped.push(machine.name.clone());
        }
        let responding = self.responding.iter().filter(|(client, _)| client.machine.role.is_voter()).count();
        let voters = responding + self.silent.iter().filter(|(client, _)| client.machine.role.is_voter()).count();
        if responding <= voters / 2 + 1 {
            say!("The quorum needs every master that runs, so the API pauses while one restarts. Pods keep running.");
        }
        Ok(skipped)
    }
}

async fn ask_for_statuses(client: MachineClient) -> (MachineClient, Result<Vec<Status>>) {
    let statuses = client.statuses().await;
    (client, statuses)
}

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
        let listed: Vec<ListedMachine> = self.call(Request::get(MACHINES).body(Vec::new())?, "list the machines").await?;
        let client = |ListedMachine { machine, tunnel_at, pending }| MachineClient {
            machine,
            tls: self.tls.clone(),
            via: tunnel_at.map(|master| SocketAddr::new(master, API_PORT)),
            pending,
        };
        Ok(listed.into_iter().map(client).collect())
    }

    /// Leaves a change to the masters, which make it when the machine responds.
    pub async fn defer(&self, name: &str, missed: &Pending) -> Result<()> {
        let request = Request::post(format!("{MACHINES}/{name}/pending")).body(serde_json::to_vec(missed)?)?;
        self.call(request, &format!("record what {name} has missed")).await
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

    /// Tells the user which machines a command could not reach for that reason. `verb` is what the user must do to them.
    pub async fn name_unmanaged(&self, verb: &str) -> Result<()> {
        let unmanaged = self.unmanaged(&self.machines().await?).await?;
        if !unmanaged.is_empty() {
            say!("You must {verb} the machines that were set up manually: {}.", unmanaged.join(", "));
        }
        Ok(())
    }

    /// Asks every machine for the status of each of its services.
    pub async fn survey(&self) -> Result<Survey> {
        let requests: Vec<_> = self.machines().await?.into_iter().map(ask_for_statuses).collect();
        let mut responses = stream::iter(requests).buffered(CONCURRENT_STATUS_REQUESTS);
        let mut survey = Survey::default();
        while let Some((client, statuses)) = responses.next().await {
            match statuses {
                Ok(statuses) => survey.responding.push((client, statuses)),
                Err(error) => survey.silent.push((client, error)),
            }
        }
        Ok(survey)
    }

    /// Makes a change on the machines, one zone after the other and one member of the Raft group at a time. Stops at the first
    /// fault. Does not wait for the members in `skipped`. Prints `done` after the name of each machine.
    pub async fn roll(&self, mut machines: Vec<MachineClient>, skipped: &[String], change: &Change, done: &str) -> Result<()> {
        // This machine comes last, so that its administrator keeps a working binary for longest.
        machines.sort_by_key(|MachineClient { machine, .. }| {
            (machine.zone == self.own.zone, machine.zone.clone(), machine.name == self.own.name, machine.role.is_voter())
        });
        let mut finished = 0;
        for group in machines.chunk_by(are_nodes_of_one_zone) {
            // The first node of a zone goes alone, so that a fault of all of them stops one.
            let (first, others) = group.split_at(1);
            for batch in std::iter::once(first).chain(others.chunks(CONCURRENT_MACHINES)) {
                self.wait_for_masters(skipped).await?;
                self.lock().await?;
                let outcomes = futures::future::join_all(batch.iter().map(|client| client.change(change))).await;
                for (MachineClient { machine, .. }, outcome) in batch.iter().zip(outcomes) {
                    outcome.with_context(|| format!("stopped at {}", machine.name))?;
                    finished += 1;
                    say!("[{finished}/{}] {} in {} {done}.", machines.len(), machine.name, machine.zone);
                }
            }
        }
        Ok(())
    }

    async fn wait_for_masters(&self, skipped: &[String]) -> Result<()> {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        loop {
            let mut members = MemberList::fetch(&self.etcd).await?.members;
            members.retain(|member| !skipped.contains(&member.name));
            let late = members.iter().find(|member| member.behind.is_none_or(|behind| behind > MAX_ENTRIES_BEHIND));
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
        let file = lock::open(LOCK)?;
        ensure!(file.try_lock().is_ok(), "another command on this machine is changing the machines; wait for it");
        self.lock().await?;
        let result = work.await;
        // With new certificates, `work` may have locked this client out.
        let _expires_anyway = Self::connect()?.leases().delete(LOCK, &DeleteParams::default()).await;
        result
    }

    /// Like [`Self::exclusively`], and ends with a message when the user presses Ctrl-C.
    pub async fn until_interrupted(&self, interrupt: &CancellationToken, work: impl Future<Output = Result<()>>) -> Result<()> {
        const INTERRUPTED: &str =
            "interrupted; a machine that is restarting finishes that by itself. Run this command again to continue";
        // The lock stays, because the change of a machine may still be in progress.
        interrupt.run_until_cancelled(self.exclusively(work)).await.context(INTERRUPTED)?
    }
}

fn are_nodes_of_one_zone(one: &MachineClient, next: &MachineClient) -> bool {
    one.machine.zone == next.machine.zone && !one.machine.role.is_voter() && !next.machine.role.is_voter()
}

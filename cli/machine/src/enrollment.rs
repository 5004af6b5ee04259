//! Makes this machine's certificates, settings and services match its role. `join`, a change of the role, and the return to a
//! recovered cluster all end here.
//!
//! Each step compares what the machine has with what its role needs, so an enrollment that was interrupted continues when it is
//! run again. The caller holds [`crate::control::lock::acquire`].

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::Node;
use kube::{
    Api,
    api::{DeleteParams, Patch, PatchParams},
};
use serde_json::json;
use tokio::time::timeout;
use trireme_admin::{
    installed::{self, API_PORT, KUBECONFIG, MASTERS, Master, PKI},
    members::promote_when_caught_up,
};
use trireme_controlloop::error::is_not_found;
use trireme_network::load_balancer::SharedAddress;
use trireme_output::say;
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::{Credentials, write_private};

use crate::{
    binary,
    certificates::own_ca_bundle,
    certificates::{self, CommonNames, files},
    cluster::Cluster,
    control::messages::RoleChange,
    description::{Description, Machine, Role},
    drain::drain,
    imported,
    joining::{
        client::{self, MastersClient},
        messages::{Admission, Application, ENTER, MEMBERSHIP, MembershipChange, Registration},
        succession,
    },
    master_data, node_data,
    readiness::{self, READY_TIMEOUT},
    services::{self, Service, remove},
    settings::{self, Chosen, Group},
    snapshots,
};

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(300);
/// kubeadm and k3s give this label to the Nodes of their control planes.
const CONTROL_PLANE_LABEL: &str = "node-role.kubernetes.io/control-plane";

pub struct Enrollment<'a> {
    pub description: &'a Description,
    pub masters: MastersClient,
    pub admission: Admission,
    /// The user's settings, for the services that have none yet.
    pub chosen: Chosen,
}

/// What to send with a token.
pub async fn application(description: &Description, token: &str, chosen: &Chosen) -> Result<Application> {
    Ok(Application {
        token: token.to_owned(),
        machine: description.machine.clone(),
        secret: description.secret.clone(),
        second_address: chosen.or(Chosen::of_this_machine()?).second_address(),
        binary: Some(binary::own_digest().await?.clone()),
    })
}

impl<'a> Enrollment<'a> {
    pub async fn with_token(description: &'a Description, masters: MastersClient, token: &str, chosen: Chosen) -> Result<Self> {
        let admission = masters.post_as_this_machine(ENTER, &application(description, token, &chosen).await?).await?;
        Ok(Self::new(description, masters, admission, chosen))
    }

    /// For a machine that has joined before.
    pub async fn with_secret(description: &'a Description, masters: MastersClient, chosen: Chosen) -> Result<Self> {
        let registration = description.registration(chosen.or(Chosen::of_this_machine()?).second_address());
        let admission = masters.register(&Registration { needs_certificate: true, ..registration }).await?;
        Ok(Self::new(description, masters, admission, chosen))
    }

    fn new(description: &'a Description, masters: MastersClient, admission: Admission, chosen: Chosen) -> Self {
        let masters = masters.with(admission.masters.iter().map(Master::api)).without(description.machine.address);
        Self { description, masters, admission, chosen }
    }

    fn machine(&self) -> &Machine {
        &self.description.machine
    }

    /// Returns when every service of the machine's role is ready, and it has no others.
    pub async fn run(&self) -> Result<()> {
        let machine = self.machine();
        if own_ca_bundle().is_err() {
            write_private(&files().certificate("ca"), self.admission.ca_bundle.as_bytes())?;
        }
        // Only a master can drain and delete a Node. So the node goes before a master is removed, or after one is added.
        if installed::admin_paths().is_ok() {
            remove_unwanted_node(machine).await?;
        }
        let was_master = files().key("ca").exists();
        if Service::Master.has_settings() && (!machine.role.is_voter() || is_tie_breaker()? != (machine.role == Role::TieBreaker))
        {
            self.remove_member().await?;
        }
        let is_new_member = machine.role.is_voter() && self.needs_new_member()?;
        if is_new_member {
            self.add_member().await?;
        }
        if machine.role.is_voter() {
            start_member(machine).await?;
        }
        if !machine.role.has_node() {
            return remove_unwanted_node(machine).await;
        }
        let is_new_node = !Service::Node.has_settings();
        self.start_node().await?;
        if machine.role.has_master() && (is_new_node || !was_master) {
            set_control_plane_label(machine, Some("")).await?;
        }
        Ok(())
    }

    pub async fn start_node(&self) -> Result<()> {
        if self.write_node()? {
            Service::Node.stop().await?;
        }
        say!("Starting the node.");
        readiness::start(Service::Node, self.machine()).await
    }

    /// Writes the node's certificate, and its settings unless it has some. Returns whether a node that runs must restart.
    fn write_node(&self) -> Result<bool> {
        let machine = self.machine();
        {
            let _lock = files().lock()?;
            files().write("node", self.admission.node.as_ref().context("the master has sent no certificate")?)?;
        }
        // The node prefers the master on its own machine.
        let own = machine.role.has_master().then_some(machine.address);
        let others = self.admission.masters.iter().filter(|master| master.name != machine.name).map(|master| master.address);
        let masters = own.into_iter().chain(others).chain(self.admission.shared_address);
        let masters: Vec<SocketAddr> = masters.map(|address| SocketAddr::new(address, API_PORT)).collect();
        if !Service::Node.has_settings() {
            settings::write_node(machine, &masters, self.chosen.or(self.admission.settings.clone()).node)?;
            return Ok(true);
        }
        let present = settings::read(Service::Node)?;
        let configured: BTreeSet<String> = settings::list(&present, "masters").into_iter().collect();
        let has_own_master = configured.contains(&SocketAddr::new(machine.address, API_PORT).to_string());
        let known = readiness::masters_of_node()?;
        if has_own_master == machine.role.has_master() && masters.iter().any(|master| known.contains(&master.to_string())) {
            return Ok(false);
        }
        settings::write_node(machine, &masters, present)?;
        Ok(true)
    }

    /// Whether this machine has no member yet, has lost its data, was removed, or belongs to a cluster that was replaced.
    fn needs_new_member(&self) -> Result<bool> {
        if !Service::Master.has_settings() {
            return Ok(true);
        }
        let data = Service::Master.data_dir();
        master_data::check_no_recovery_is_pending(&data)?;
        let own_cluster = settings::own_cluster_id()?;
        ensure!(
            !succession::replaces(&own_cluster, &self.admission.cluster_id),
            "that master is from before the recovery of this cluster; name a master of the recovered cluster"
        );
        Ok(!master_data::exists(&data) || !self.admission.is_member || own_cluster != self.admission.cluster_id)
    }

    async fn change_membership(&self, wants_new_member: bool) -> Result<Option<MemberId>> {
        self.masters.post(MEMBERSHIP, &MembershipChange { proof: self.description.proof(), wants_new_member }).await
    }

    /// Replaces the machine's member of the Raft group, if it has one, by a new one without data.
    async fn add_member(&self) -> Result<()> {
        let machine = self.machine();
        let Admission { cluster_id, masters, .. } = &self.admission;
        let mut settings = self.chosen.or(self.admission.settings.clone());
        if Service::Master.has_settings() {
            settings.master = settings::read(Service::Master)?;
            Service::Master.stop().await?;
            master_data::put_aside(&Service::Master.data_dir())?;
        }
        if machine.role == Role::TieBreaker {
            files().write("peer", self.admission.peer.as_ref().context("the master has sent no certificate")?)?;
        } else {
            self.write_files_of_master(&settings).await?;
        }
        let mut members: Vec<Master> = masters.iter().filter(|master| master.name != machine.name).cloned().collect();
        installed::save_masters(&members)?;
        let member_id = self.change_membership(true).await.context("failed to add this machine to the Raft group")?;
        let member_id = Some(member_id.context("no member was added")?.to_string());
        members.push(machine.as_master());
        settings::write_master(machine, Group { cluster_id, members: &members, member_id }, settings.master)
    }

    async fn write_files_of_master(&self, settings: &Chosen) -> Result<()> {
        let machine = self.machine();
        if let Some(address) = settings.shared_address() {
            SharedAddress::open(machine.address, address).await.context("this machine cannot be a master")?;
        }
        let names = match &self.admission.master {
            Some(grant) => {
                let _lock = files().lock()?;
                files().write("ca", &Credentials { certificate: self.admission.ca_bundle.clone(), key: grant.ca_key.clone() })?;
                imported::write_keys(&grant.imported_keys)?;
                grant.names.clone()
            }
            None => CommonNames::of_this_master(&machine.name)
                .context("a new master needs a token; add --token with one from `trireme token`")?,
        };
        certificates::issue_for_master(machine, &self.admission.cluster_id, &names, settings.shared_address())?;
        settings::write_file(settings::NODE_DEFAULTS, &self.admission.settings.node)
    }

    /// Takes the member out of the group while it runs, because the quorum may need it for that. Then deletes its data and its
    /// keys.
    async fn remove_member(&self) -> Result<()> {
        say!("Removing the {}.", if is_tie_breaker()? { "tie-breaker" } else { "master" });
        if self.machine().role.has_node() && installed::admin_paths().is_ok() {
            set_control_plane_label(self.machine(), None).await?;
        }
        self.change_membership(false).await.context("failed to remove this machine from the Raft group")?;
        Service::Master.uninstall().await?;
        master_data::delete(&Service::Master.data_dir())?;
        let mut paths = snapshots::own_files();
        for name in ["admin", "api", "node-client", "peer"] {
            paths.extend([files().certificate(name), files().key(name)]);
        }
        let markers = fs::read_dir(PKI)?.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("member-"));
        paths.extend(markers.map(|entry| entry.path()));
        paths.extend([files().key("ca"), Path::new(PKI).join("next"), imported::KEYS.into()]);
        paths.extend([KUBECONFIG, MASTERS, settings::NODE_DEFAULTS, &Service::Master.settings_file()].map(PathBuf::from));
        for path in paths {
            remove(path)?;
        }
        Ok(())
    }
}

fn is_tie_breaker() -> Result<bool> {
    Ok(Chosen::of_this_machine()?.is_on("tie-breaker"))
}

/// Returns when the member votes, and is ready.
async fn start_member(machine: &Machine) -> Result<()> {
    say!("Starting the {}.", if machine.role == Role::TieBreaker { "tie-breaker" } else { "master" });
    Service::Master.check_settings(binary::INSTALLED).await?;
    Service::Master.start().await?;
    let member_id = Chosen::of_this_machine()?.text("member-id").and_then(|id| id.parse::<MemberId>().ok());
    if let Some(id) = member_id
        && machine.role.has_master()
    {
        promote_when_caught_up(&installed::etcd_client()?, id.0, CATCH_UP_TIMEOUT, || readiness::check_running(Service::Master))
            .await?;
    }
    readiness::start(Service::Master, machine).await
}

/// The volumes stay.
async fn remove_unwanted_node(machine: &Machine) -> Result<()> {
    if machine.role.has_node() || !Service::Node.has_settings() {
        return Ok(());
    }
    say!("Removing the node.");
    Service::Node.uninstall().await?;
    services::stop_pods(&machine.name).await?;
    match Api::<Node>::all(Cluster::connect()?.api).delete(&machine.name, &DeleteParams::default()).await {
        Err(error) if !is_not_found(&error) => bail!("cannot delete the Node: {error}; run this command again"),
        _ => node_data::delete_all_but_volumes(&Service::Node.data_dir())?,
    }
    remove(files().certificate("node"))?;
    remove(files().key("node"))?;
    remove(Service::Node.settings_file())
}

/// `None` removes the label.
pub async fn set_control_plane_label(machine: &Machine, value: Option<&str>) -> Result<()> {
    let patch = Patch::Merge(json!({ "metadata": { "labels": { CONTROL_PLANE_LABEL: value } } }));
    match Api::<Node>::all(Cluster::connect()?.api).patch(&machine.name, &PatchParams::default(), &patch).await {
        Err(error) if !is_not_found(&error) => bail!("cannot change the label {CONTROL_PLANE_LABEL} of the Node: {error}"),
        _ => Ok(()),
    }
}

/// The masters agree to the new role before anything changes on this machine.
pub async fn change_role(change: &RoleChange) -> Result<()> {
    let mut description = Description::load_existing()?;
    let name = description.machine.name.clone();
    if !change.role.has_node() && Service::Node.has_settings() {
        // A node cannot drain itself.
        ensure!(
            installed::admin_paths().is_ok(),
            "{name} is only a node; run `trireme configure --role both` first, so that it can be drained"
        );
        if !change.skips_drain {
            say!("Draining the node.");
            drain(&Cluster::connect()?.api, &name, DRAIN_TIMEOUT).await?;
        }
    }
    description.machine.role = change.role;
    let masters = MastersClient::of_this_machine().await?;
    let masters = if change.role.has_master() || installed::masters().is_ok_and(|all| all.len() == 1) {
        masters
    } else {
        masters.without(description.machine.address)
    };
    let enrollment = match &change.token {
        Some(token) => Enrollment::with_token(&description, masters, token, Chosen::default()).await?,
        None => Enrollment::with_secret(&description, masters, Chosen::default()).await?,
    };
    ensure!(
        !change.role.has_master() || change.token.is_some() || files().key("ca").exists(),
        "a new master needs a token; add --token with one from `trireme token`"
    );
    description.save()?;
    enrollment.run().await
}

/// Makes this machine's member one of the recovered cluster, if there is such a cluster. Its earlier data are kept.
pub async fn rejoin_if_replaced() -> Result<()> {
    if !Service::Master.has_settings() {
        return Ok(());
    }
    match succession::find_successor(&settings::own_cluster_id()?).await {
        Some(successor) => rejoin(successor).await,
        None => Ok(()),
    }
}

async fn rejoin(successor: SocketAddr) -> Result<()> {
    say!("The cluster was recovered at {}; joining it.", successor.ip());
    let description = Description::load_existing()?;
    let masters = MastersClient::for_master(&client::master(successor, &own_ca_bundle()?)?);
    let rejoined = async { Enrollment::with_secret(&description, masters, Chosen::default()).await?.run().await }.await;
    if rejoined.is_err() && services::has_systemd() {
        // The service finds the recovered cluster again, and starts another attempt.
        Service::Master.start().await?;
    }
    rejoined.context("the cluster was recovered without this machine, which cannot join it")
}

/// Stops this machine's member, and joins the recovered cluster when it appears. Without one, the member starts again.
pub async fn await_recovery() -> Result<()> {
    let cluster_id = settings::own_cluster_id()?;
    Service::Master.stop().await?;
    if let Ok(successor) = timeout(READY_TIMEOUT, succession::wait_for_successor(&cluster_id)).await {
        return rejoin(successor).await;
    }
    Service::Master.start().await?;
    bail!("no recovered cluster has appeared within {READY_TIMEOUT:?}")
}

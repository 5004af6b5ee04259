//! A master's side of joining: who may be which machine, and what the machine then gets.
//!
//! A token makes a new record, and gives any role that it admits. With its secret alone, a machine can change its address and its
//! zone, but it gains no privilege. A cluster that was restored from a snapshot lacks the records of newer machines, which prove
//! with their certificates that they belong to it.

use std::{net::IpAddr, path::Path, sync::Arc};

use anyhow::{Result, anyhow};
use axum::{Extension, body::Body, extract::State};
use http::StatusCode;
use tracing::info;
use trireme_admin::installed::{Master, PKI};
use trireme_consensus::Member;
use trireme_primitives::{
    clock::{Clock, SystemClock},
    member::MemberId,
};
use trireme_transport::{
    certificates::{AlternativeName, CertificateAuthority, Credentials, Subject, signers::check_server_names},
    identity::Identity,
};

use super::{
    messages::{Admission, Application, Departure, MasterGrant, MembershipChange, Registration, Renewal},
    node_takeover, pending,
    records::{self, Record},
    revocations,
    server::{JoinServer, Requester, Shared, conflict, unknown_machine},
    succession,
    token::Token,
    token_records,
};
use crate::{
    binary,
    certificates::{CommonNames, api_certificate, files},
    control::client::MachineClient,
    control::messages::Pending,
    description::{Machine, Role},
    https::{HandlerResult, Refusal, read_request, respond},
    imported,
    kubelet::is_of_kubelet,
    ranges::Ranges,
    settings::Chosen,
};

/// The owner of the connection's certificate.
type Caller = Extension<Option<Identity>>;

fn is_owner(caller: Option<&Identity>, subject: &Subject) -> bool {
    caller
        .is_some_and(|caller| caller.user == subject.common_name && subject.organizations.iter().all(|group| caller.is_in(group)))
}

fn has_peer_certificate(caller: Option<&Identity>, name: &str) -> bool {
    is_owner(caller, &Subject::peer(name, "", Vec::new()))
}

fn has_node_certificate(caller: Option<&Identity>, name: &str) -> bool {
    is_owner(caller, &Subject::node(name, Vec::new()))
}

/// Fails unless the token is valid, and admits the machine's role.
pub(super) async fn read_application(server: &JoinServer, body: Body) -> Result<Application, Refusal> {
    let application: Application = read_request(body).await?;
    let now = SystemClock.now();
    let unauthorized = |error: anyhow::Error| Refusal::new(StatusCode::UNAUTHORIZED, error.to_string());
    let token: Token = application.token.parse().map_err(unauthorized)?;
    token.check_admits(application.machine.role, now).map_err(unauthorized)?;
    if !token_records::accepts(server.consensus.as_ref(), &token, &files().read("ca")?, now).await? {
        return Err(unauthorized(anyhow!("the token is wrong or revoked; `trireme token` on a master prints a new one")));
    }
    application.machine.validate()?;
    Ok(application)
}

/// Admits a machine that applies to join. A name that is taken is refused, unless the machine proves that it owns the name with
/// the secret in its record or with a certificate. A new master also gets the CA's key. A machine with another binary than this
/// master's is marked to receive this binary later.
pub(super) async fn enter(State(server): Shared, Extension(caller): Caller, body: Body) -> HandlerResult {
    let Application { machine, secret, second_address, binary, .. } = read_application(&server, body).await?;
    let store = server.consensus.as_ref();
    let name = &machine.name;
    let known = records::find(store, name).await?;
    let is_name_taken = match &known {
        Some(record) => !record.has_secret(&secret),
        None => {
            // The first master is a member before it has a record.
            let is_other =
                |master: &Master| master.name == *name && !(machine.role.has_master() && master.address == machine.address);
            let has_agent = server.node(name).await?.is_some_and(|node| !is_of_kubelet(&node));
            has_agent || server.masters().await.iter().any(is_other)
        }
    };
    if is_name_taken && !has_node_certificate(caller.as_ref(), name) && !has_peer_certificate(caller.as_ref(), name) {
        let remedy = format!("choose another with --name, or run `trireme node remove {name}` on a master");
        return Err(conflict(format!("the cluster has a machine with the name {name}; {remedy}")));
    }
    if known.is_none() {
        revocations::spare(store, name, SystemClock.now()).await?;
    }
    let registration = Registration { machine, secret, second_address, needs_certificate: true };
    let mut admission = admit(&server, &registration, known).await?;
    if registration.machine.role.has_master() {
        admission.master = Some(MasterGrant {
            ca_key: files().read("ca")?.key,
            names: CommonNames::of_this_master(&server.own.name)?,
            imported_keys: imported::read_keys()?,
        });
    }
    if binary.as_ref() != Some(binary::own_digest().await?) {
        pending::add(store, &registration.machine.name, &Pending::of_binary()).await?;
        admission.gets_other_binary = true;
    }
    respond(&admission)
}

pub(super) async fn register(State(server): Shared, Extension(caller): Caller, body: Body) -> HandlerResult {
    let registration: Registration = read_request(body).await?;
    let Machine { name, role, .. } = &registration.machine;
    registration.machine.validate()?;
    let store = server.consensus.as_ref();
    let known = records::find(store, name).await?;
    // Such a certificate gives access to the whole store anyway.
    let is_voter = has_peer_certificate(caller.as_ref(), name);
    match &known {
        Some(record) if record.has_secret(&registration.secret) => {
            if record.machine.role != *role && !record.machine.role.has_master() && !is_voter {
                let message =
                    format!("{name} needs a token to become {}; add --token with one from `trireme token`", role.in_words());
                return Err(Refusal::new(StatusCode::FORBIDDEN, message));
            }
        }
        Some(_) if is_voter => {}
        Some(_) => return Err(unknown_machine()),
        None => {
            let is_node = *role == Role::Node && has_node_certificate(caller.as_ref(), name);
            if !(is_voter || is_node) || !succession::is_recovered(&server.cluster_id) || revocations::exists(store, name).await?
            {
                return Err(unknown_machine());
            }
        }
    }
    respond(&admit(&server, &registration, known).await?)
}

/// Makes the record match the registration. The caller has checked that the machine may be what it says.
async fn admit(server: &JoinServer, registration: &Registration, known: Option<Record>) -> Result<Admission, Refusal> {
    let Registration { machine, secret, second_address, needs_certificate } = registration;
    let masters = masters_for(server, machine).await;
    let is_changed = known.as_ref().is_none_or(|record| record.machine != *machine || !record.has_secret(secret));
    if is_changed {
        let is_last_master = matches!(&masters[..], [only] if only.name == machine.name);
        if is_last_master && !machine.role.has_master() {
            return Err(conflict(format!("{} is the last master; join another master first", machine.name)));
        }
        check_address_is_free(server, machine).await?;
        if machine.role.has_node() {
            node_takeover::check_can_be_replaced(server, machine).await?;
        }
    }
    let mut certificate = None;
    if *needs_certificate && machine.role != Role::Master {
        certificate = Some(issue(server, machine, *second_address).await?);
    }
    if is_changed {
        save_record(server, registration, known).await?;
    }
    let (peer, node) = if machine.role == Role::TieBreaker { (certificate, None) } else { (None, certificate) };
    let of_cluster = Chosen::of_cluster()?;
    let mut settings = of_cluster.clone().for_role(machine.role);
    if machine.role.has_master() {
        // It passes them on to the nodes that join through it.
        settings.node = of_cluster.node.clone();
    }
    Ok(Admission {
        ca_bundle: files().read("ca")?.certificate,
        cluster_id: server.cluster_id.clone(),
        masters,
        shared_address: of_cluster.shared_address(),
        ranges: Ranges::from_settings(&of_cluster.master)?,
        settings,
        node,
        peer,
        master: None,
        is_member: server.consensus.status().members.iter().any(|one| one.member.name == machine.name),
        gets_other_binary: false,
    })
}

async fn save_record(
    server: &JoinServer,
    Registration { machine, secret, .. }: &Registration,
    known: Option<Record>,
) -> Result<(), Refusal> {
    let store = server.consensus.as_ref();
    if machine.role.has_master() && known.as_ref().is_some_and(|record| record.machine.address != machine.address) {
        // A node that knew only this master cannot learn the new address from the API.
        for other in records::all(store).await?.iter().filter(|other| other.machine.role == Role::Node) {
            pending::add(store, &other.machine.name, &Pending { masters: true, ..Pending::default() }).await?;
        }
    }
    if !Record::new(machine.clone(), secret, known.map(|record| record.revision).unwrap_or_default()).save(store).await? {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "another machine is joining with the same name"));
    }
    info!(name = machine.name, address = %machine.address, zone = machine.zone, role = machine.role.name(), "recorded a machine");
    Ok(())
}

/// DHCP may have given the machine the address of another one that has moved, or is off. So a machine that has joined may take an
/// address at which the other one does not respond.
async fn check_address_is_free(server: &JoinServer, machine: &Machine) -> Result<(), Refusal> {
    let Machine { name, address, .. } = machine;
    let records = records::all(server.consensus.as_ref()).await?;
    let has_joined = records.iter().any(|record| record.machine.name == *name);
    let mut holders = Vec::new();
    for other in records.iter().map(|record| &record.machine).filter(|other| other.name != *name && other.address == *address) {
        let client = MachineClient::new(other.clone(), Arc::new(JoinServer::admin_tls()?));
        if !has_joined || client.is_reachable().await {
            holders.push(other.name.clone());
        }
    }
    let masters =
        server.masters().await.into_iter().filter(|master| records.iter().all(|record| record.machine.name != master.name));
    holders.extend(masters.filter(|master| master.name != *name && master.address == *address).map(|master| master.name));
    let Some(other) = holders.first() else { return Ok(()) };
    let remedy = format!("choose another with --address, or run `trireme node remove {other}` on a master");
    Err(conflict(format!("{other} has the address {address}; {remedy}")))
}

/// Those in the machine's zone first, because a node needs seconds to give up a master whose zone is lost. Nodes in other zones
/// spread over all.
async fn masters_for(server: &JoinServer, machine: &Machine) -> Vec<Master> {
    let members = server.consensus.status().members;
    let is_near = |master: &Master| members.iter().any(|one| one.member.name == master.name && one.member.zone == machine.zone);
    let mut masters = server.masters().await;
    let start = machine.name.bytes().map(usize::from).sum::<usize>() % masters.len().max(1);
    masters.rotate_left(start);
    masters.sort_by_key(|master| !is_near(master));
    masters
}

/// Issues the certificate of a node, or of a tie-breaker. A machine without a master must not get one that clients would take for
/// a master's.
async fn issue(server: &JoinServer, machine: &Machine, second_address: Option<IpAddr>) -> Result<Credentials> {
    let api = api_certificate()?;
    let addresses: Vec<IpAddr> = [machine.address].into_iter().chain(second_address).collect();
    if !machine.role.has_master() {
        let mut reserved = api.subject.clone();
        if server.own.name == machine.name {
            // This master is giving up its role, and keeps its name and its address.
            reserved.dns_names.retain(|name| *name != machine.name);
            reserved.addresses.retain(|address| *address != machine.address);
        }
        let others = server.masters().await.into_iter().filter(|master| master.name != machine.name);
        reserved.addresses.extend(others.map(|master| master.address));
        let mut names = vec![AlternativeName::Dns(machine.name.clone())];
        names.extend(addresses.iter().copied().map(AlternativeName::Ip));
        check_server_names(&names, &reserved).map_err(|why| anyhow!("{why}; choose another --name or --address"))?;
    }
    if second_address.is_some_and(|second| second.is_ipv4() == machine.address.is_ipv4()) {
        return Err(anyhow!("second-address must be IPv6 if the machine's address is IPv4, and the other way round"));
    }
    let subject = match machine.role {
        Role::TieBreaker => Subject::peer(&machine.name, &server.cluster_id, addresses),
        _ => Subject::node(&machine.name, addresses),
    };
    let _lock = files().lock()?;
    CertificateAuthority::load(Path::new(PKI))?.issue(&subject, api.lifetime(), SystemClock.now())
}

pub(super) async fn renew(State(server): Shared, body: Body) -> HandlerResult {
    let Renewal { proof, second_address } = read_request(body).await?;
    let machine = server.record_of(&proof).await?.machine;
    if machine.role == Role::Master {
        return Err(conflict(format!("{} has no node", machine.name)));
    }
    info!(name = machine.name, "renewing the certificate of a machine");
    respond(&issue(&server, &machine, second_address).await?)
}

/// A new member is a learner. It asks for its vote itself, when it has caught up.
pub(super) async fn change_membership(State(server): Shared, body: Body) -> HandlerResult {
    let MembershipChange { proof, wants_new_member } = read_request(body).await?;
    let machine = server.record_of(&proof).await?.machine;
    if wants_new_member && !machine.role.is_voter() {
        return Err(Refusal::new(StatusCode::FORBIDDEN, format!("{} is only a node", machine.name)));
    }
    server.remove_member(&machine.name).await?;
    if !wants_new_member {
        return respond(&None::<MemberId>);
    }
    // Random, so that no id is used twice.
    let id = MemberId(uuid::Uuid::new_v4().as_u64_pair().0);
    let member = Member::new(&machine.name, &machine.zone, machine.as_master().member().peer_address);
    server.consensus.add_learner(id, member).await?;
    respond(&Some(id))
}

/// A machine that leaves needs a token to return, so it cannot get rid of the taints of its Node this way.
pub(super) async fn leave(State(server): Shared, body: Body) -> HandlerResult {
    let Departure { machine, secret } = read_request(body).await?;
    let record = records::find(server.consensus.as_ref(), &machine.name).await?;
    if record.is_some_and(|record| record.has_secret(&secret)) {
        server.remove_member(&machine.name).await?;
        server.remove_machine(&machine.name, Requester::Machine).await?;
    }
    respond(&())
}

//! A master's side of joining.

use std::{net::IpAddr, path::Path, sync::Arc};

use anyhow::{Result, anyhow};
use axum::{
    Router,
    body::Body,
    extract::{self, State},
    middleware::from_fn,
    routing::{delete, get, post},
};
use http::StatusCode;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, api::DeleteParams};
use tracing::info;
use trireme_admin::installed::{self, Master, PKI};
use trireme_consensus::Consensus;
use trireme_controlloop::{client, error::is_not_found};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{
        API_NAMES, AlternativeName, Authority, Certificate, Credentials, KeyFolder, Subject, signers::check_server_names,
    },
    tls,
};

use super::{
    messages::{
        Admission, Application, CommonNames, ENTER, GREETING, Greeting, LEAVE, MACHINES, MasterGrant, RENEW, Renewal,
        SIGNED_TOKENS, TOKENS,
    },
    records::{self, Record},
    revocations,
    token::Token,
    token_records::{self, TokenRecord},
};
use crate::{
    description::Machine,
    https::{Answer, Refusal, answer, only_administrators, read_request},
    settings::Chosen,
};

/// This master, for machines that join.
pub struct JoinServer {
    pub consensus: Arc<Consensus>,
    pub cluster_id: String,
    pub own: Master,
}

type Shared = State<Arc<JoinServer>>;

impl JoinServer {
    pub fn routes(self) -> Router {
        Router::new()
            .route(MACHINES, get(list))
            .route(&format!("{MACHINES}/{{name}}"), delete(forget))
            .route(TOKENS, get(list_tokens).post(add_token))
            .route(&format!("{TOKENS}/{{digest}}"), delete(revoke_token))
            .route_layer(from_fn(only_administrators))
            .route(GREETING, get(greet))
            .route(ENTER, post(enter))
            .route(LEAVE, post(leave))
            .route(RENEW, post(renew))
            .with_state(Arc::new(self))
    }

    fn masters(&self) -> Vec<Master> {
        members(&self.consensus)
    }

    /// Those in the machine's zone first, because a node needs seconds to give up a master whose zone is lost. Nodes in other zones
    /// spread over all.
    fn masters_for(&self, machine: &Machine) -> Vec<Master> {
        let members = self.consensus.status().members;
        let is_near =
            |master: &Master| members.iter().any(|one| one.member.name == master.name && one.member.zone == machine.zone);
        let mut masters = self.masters();
        let start = machine.name.bytes().map(usize::from).sum::<usize>() % masters.len().max(1);
        masters.rotate_left(start);
        masters.sort_by_key(|master| !is_near(master));
        masters
    }

    fn check_unused(&self, application: &Application, records: &[Record], has_node: bool) -> Result<(), Refusal> {
        let Machine { name, address, role, .. } = &application.machine;
        let masters = self.masters();
        let is_name_taken = match records.iter().find(|record| record.machine.name == *name) {
            Some(record) => !record.has_secret(&application.secret),
            // The first master is a member before it has a record.
            None => has_node || masters.iter().any(|it| it.name == *name && !(role.has_master() && it.address == *address)),
        };
        if is_name_taken {
            let remedy = format!("choose another with --name, or run `trireme node remove {name}` on a master");
            return Err(Refusal::new(StatusCode::CONFLICT, format!("the cluster has a machine with the name {name}; {remedy}")));
        }
        let machines = records.iter().map(|record| (&record.machine.name, record.machine.address));
        let mut machines = machines.chain(masters.iter().map(|master| (&master.name, master.address)));
        if let Some((other, _)) = machines.find(|(other, used)| *other != name && used == address) {
            let remedy = format!("choose another with --address, or run `trireme node remove {other}` on a master");
            return Err(Refusal::new(StatusCode::CONFLICT, format!("{other} has the address {address}; {remedy}")));
        }
        Ok(())
    }

    /// A machine without a master must not get a certificate that clients would take for a master's.
    fn issue_for_node(&self, machine: &Machine) -> Result<Credentials> {
        let api = api_certificate()?;
        if !machine.role.has_master() {
            let mut reserved = api.subject.clone();
            reserved.addresses.extend(self.masters().iter().map(|master| master.address));
            let names = [AlternativeName::Dns(machine.name.clone()), AlternativeName::Ip(machine.address)];
            check_server_names(&names, &reserved).map_err(|why| anyhow!("{why}; choose another --name or --address"))?;
        }
        let _lock = files().lock()?;
        let subject = Subject::node(&machine.name, vec![machine.address]);
        Authority::load(Path::new(PKI))?.issue(&subject, api.lifetime(), SystemClock.now())
    }
}

/// The members of the group whose address is an IP address.
pub(super) fn members(consensus: &Consensus) -> Vec<Master> {
    let members = consensus.status().members;
    members.iter().filter_map(|one| Master::with_peer_address(&one.member.name, &one.member.address)).collect()
}

fn files() -> KeyFolder {
    KeyFolder::new(Path::new(PKI))
}

fn api_certificate() -> Result<Certificate> {
    Certificate::parse(&files().read("api")?.certificate)
}

/// What the certificate of the master `own` has in common with those of the others.
pub(crate) fn common_names(own_name: &str, own_address: IpAddr) -> Result<CommonNames> {
    let api = api_certificate()?;
    let lifetime = api.lifetime();
    let Subject { mut addresses, mut dns_names, .. } = api.subject;
    addresses.retain(|address| *address != own_address);
    dns_names.retain(|name| name != own_name && !API_NAMES.contains(&name.as_str()));
    Ok(CommonNames { addresses, dns_names, lifetime })
}

async fn greet(State(server): Shared) -> Answer {
    let authorities = files().read("ca")?.certificate;
    answer(&Greeting {
        authorities,
        cluster_id: server.cluster_id.clone(),
        masters: server.masters().len(),
        now: SystemClock.now(),
    })
}

async fn read_application(server: &JoinServer, body: Body) -> Result<(Application, Credentials), Refusal> {
    let application: Application = read_request(body).await?;
    let authority = files().read("ca")?;
    let now = SystemClock.now();
    let unauthorized = |error: anyhow::Error| Refusal::new(StatusCode::UNAUTHORIZED, error.to_string());
    let token: Token = application.token.parse().map_err(unauthorized)?;
    token.check_admits(application.machine.role, now).map_err(unauthorized)?;
    if !token_records::accepts(server.consensus.as_ref(), &token, &authority, now).await? {
        return Err(unauthorized(anyhow!("the token is wrong or revoked; `trireme token` on a master prints a new one")));
    }
    application.machine.validate()?;
    Ok((application, authority))
}

async fn enter(State(server): Shared, body: Body) -> Answer {
    let (application, authority) = read_application(&server, body).await?;
    let machine = &application.machine;
    let store = server.consensus.as_ref();
    let records = records::all(store).await?;
    server.check_unused(&application, &records, records::has_node(store, &machine.name).await?)?;
    let known = records.iter().find(|record| record.machine.name == machine.name);
    if known.is_none() {
        revocations::spare(store, &machine.name, SystemClock.now()).await?;
    }
    let node = machine.role.has_node().then(|| server.issue_for_node(machine)).transpose()?;
    let record = Record::new(machine.clone(), &application.secret, known.map(|known| known.revision).unwrap_or_default());
    if !record.save(store).await? {
        return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "another machine is joining with the same name"));
    }
    info!(name = machine.name, address = %machine.address, role = ?machine.role, "a machine is joining");
    let mut settings = Chosen::of_cluster()?;
    let shared_address = settings.shared_address();
    let master = if machine.role.has_master() {
        Some(MasterGrant { authority_key: authority.key, names: common_names(&server.own.name, server.own.address)? })
    } else {
        settings.master.clear();
        None
    };
    let cluster_id = server.cluster_id.clone();
    let masters = server.masters_for(machine);
    answer(&Admission { authorities: authority.certificate, cluster_id, masters, shared_address, settings, node, master })
}

/// Needs the token too. With its secret alone, a node could delete its Node to get rid of its taints.
async fn leave(State(server): Shared, body: Body) -> Answer {
    let (Application { machine, secret, .. }, _) = read_application(&server, body).await?;
    let record = records::find(server.consensus.as_ref(), &machine.name).await?;
    if record.is_some_and(|record| record.has_secret(&secret)) {
        remove_machine(&server, &machine.name).await?;
    }
    answer(&())
}

async fn renew(State(server): Shared, body: Body) -> Answer {
    let Renewal { name, secret } = read_request(body).await?;
    let record = records::find(server.consensus.as_ref(), &name).await?;
    let record = record.filter(|record| record.has_secret(&secret) && record.machine.role.has_node());
    let record = record.ok_or_else(|| {
        Refusal::new(StatusCode::UNAUTHORIZED, "the cluster does not know this machine; run `trireme reset`, and join it again")
    })?;
    info!(name, "renewing the certificate of a node");
    answer(&server.issue_for_node(&record.machine)?)
}

async fn list(State(server): Shared) -> Answer {
    let records = records::all(server.consensus.as_ref()).await?;
    answer(&records.into_iter().map(|record| record.machine).collect::<Vec<_>>())
}

async fn forget(State(server): Shared, extract::Path(name): extract::Path<String>) -> Answer {
    remove_machine(&server, &name).await?;
    answer(&())
}

async fn list_tokens(State(server): Shared) -> Answer {
    answer(&token_records::valid(server.consensus.as_ref(), &files().read("ca")?, SystemClock.now()).await?)
}

async fn add_token(State(server): Shared, body: Body) -> Answer {
    let record: TokenRecord = read_request(body).await?;
    token_records::add(server.consensus.as_ref(), &record).await?;
    info!(id = record.id(), role = ?record.role, "issued a join token");
    answer(&())
}

async fn revoke_token(State(server): Shared, extract::Path(digest): extract::Path<String>) -> Answer {
    let store = server.consensus.as_ref();
    if digest == SIGNED_TOKENS {
        token_records::revoke_signed(store).await?;
    } else {
        token_records::revoke(store, &digest).await?;
    }
    info!(digest, "revoked a join token");
    answer(&())
}

/// Revokes the certificates of its node, and deletes its Node and its record.
async fn remove_machine(server: &JoinServer, name: &str) -> Result<(), Refusal> {
    revocations::revoke(server.consensus.as_ref(), name, SystemClock.now()).await?;
    let api: Client = client::connect(vec![server.own.api().to_string()], tls::client(&installed::admin_paths()?)?)?;
    match Api::<Node>::all(api).delete(name, &DeleteParams::default()).await {
        Err(error) if !is_not_found(&error) => return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string())),
        _ => records::delete(server.consensus.as_ref(), name).await?,
    }
    // Until its record was gone, the machine could renew its certificate.
    revocations::revoke(server.consensus.as_ref(), name, SystemClock.now()).await?;
    info!(name, "a machine has left");
    Ok(())
}

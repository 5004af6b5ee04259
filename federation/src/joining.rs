//! Registers a cluster as a member, and takes it out again. The member gets an account for the host, so the host needs neither
//! the administrator's own credentials nor a program that renews them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::{
    ByteString,
    api::{
        core::v1::{Secret, ServiceAccount},
        rbac::v1::ClusterRoleBinding,
    },
};
use kube::{
    Api, Client, Config, Resource,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use trireme_controlloop::{
    conditions, crds,
    error::{is_not_found, message},
    meta::{self, annotation},
};
use trireme_primitives::names::is_dns1123_label;
use trireme_x509::pem;

use crate::{
    cache::api_of,
    credentials::{self, CA, TOKEN},
    objects::{MemberCluster, MemberSpec, READY, SYSTEM_NAMESPACE, cluster_id},
    service_objects,
};

const FIELD_MANAGER: &str = "trireme-federation-join";
/// An annotation of a MemberCluster: the id of the cluster that was joined.
const CLUSTER_ID: &str = "trireme.io/cluster-id";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For the member's first response, its token, and the host's first probe.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Joining {
    pub name: String,
    /// How an administrator reaches the member.
    pub member: Config,
    /// Where the host's masters reach it, if that is another URL.
    pub server: Option<String>,
    pub labels: BTreeMap<String, String>,
}

/// The name of the account, its binding and its token. Each host has its own, so that leaving one keeps the others.
fn account_name(host_id: &str) -> String {
    format!("trireme-federation-{}", host_id.chars().take(8).collect::<String>())
}

async fn apply<K: Resource<DynamicType = ()>>(client: &Client, mut object: Value) -> Result<DynamicObject> {
    let resource = ApiResource::erase::<K>(&());
    object["apiVersion"] = json!(resource.api_version);
    object["kind"] = json!(resource.kind);
    let [namespace, name] = ["namespace", "name"].map(|field| object["metadata"][field].as_str().unwrap_or_default());
    let options = PatchParams::apply(FIELD_MANAGER).force();
    let applied = api_of(client, &resource, namespace).patch(name, &options, &Patch::Apply(&object)).await;
    applied.map_err(|error| anyhow::anyhow!("cannot write the {} {name}: {}", resource.kind, message(&error)))
}

/// Can be repeated, for example with a new URL. Without `labels`, a member keeps those that it has.
///
/// # Errors
/// Before anything is written, if the cluster is a member under another name, or the name belongs to another cluster.
pub async fn join(host: &Client, Joining { name, member: config, server, labels }: Joining) -> Result<()> {
    if let Some(why) = is_dns1123_label(&name).first() {
        bail!("`{name}` is not a valid member name: {why}");
    }
    ensure!(
        !config.accept_invalid_certs,
        "the kubeconfig does not verify the member's certificate; add the member's CA certificate to it"
    );
    let own_url = config.cluster_url.to_string().trim_end_matches('/').to_owned();
    let member = trireme_controlloop::client::kubeconfig::connect(&config).context("cannot use the member's kubeconfig")?;
    let host_id = cluster_id(host).await.context("cannot reach the host cluster")?;
    let member_id = timeout(JOIN_TIMEOUT, cluster_id(&member)).await.map_err(anyhow::Error::from).and_then(|id| Ok(id?));
    let member_id = member_id.with_context(|| format!("cannot reach {own_url}"))?;
    ensure!(member_id != host_id, "that is the host, which cannot be a member");
    let account = account_name(&host_id);
    let previous = find_own_registration(host, &name, (&member, &member_id), &account).await?;

    let token = create_account(&member, &account).await.context("in the member")?;
    crds::create_missing(host, service_objects::CRDS).await?;
    // Placements select members by their labels, and delete the copies in those that they no longer select.
    let labels = match &previous {
        Some(previous) if labels.is_empty() => previous.metadata.labels.clone().unwrap_or_default(),
        _ => labels,
    };
    let server = server.unwrap_or(own_url);
    let working = match previous {
        Some(previous) if is_ready(&previous) && previous.spec.server != server => {
            Some(Registration::read(host, previous, &member_id).await?)
        }
        _ => None,
    };
    let spec = json!({ "server": server, "secretName": secret_name_of(&name), "tlsServerName": config.tls_server_name });
    let mut credentials = json!({ TOKEN: STANDARD.encode(token) });
    if let Some(ca_bundle) = &config.root_cert {
        credentials[CA] = json!(STANDARD.encode(ca_bundle.iter().map(|der| as_pem(der)).collect::<String>()));
    }
    let registration = Registration { name: name.clone(), member_id, labels, spec, credentials: Some(credentials) };
    registration.write(host).await?;
    wait_until_reached(host, &name, working).await
}

/// All that `join` writes in the host.
struct Registration {
    name: String,
    member_id: String,
    labels: BTreeMap<String, String>,
    spec: Value,
    /// The data of the Secret that `join` maintains. `None` if the spec names a Secret of the user.
    credentials: Option<Value>,
}

impl Registration {
    async fn read(host: &Client, cluster: MemberCluster, member_id: &str) -> Result<Self> {
        let name = meta::name(&cluster.metadata).to_owned();
        let MemberSpec { server, secret_name, tls_server_name, .. } = cluster.spec;
        let mut credentials = None;
        if secret_name == secret_name_of(&name) {
            credentials = read_secret(host, &secret_name).await?.map(|data| json!(data));
        }
        let spec = json!({ "server": server, "secretName": secret_name, "tlsServerName": tls_server_name });
        let labels = cluster.metadata.labels.unwrap_or_default();
        Ok(Self { name, member_id: member_id.to_owned(), labels, spec, credentials })
    }

    async fn write(&self, host: &Client) -> Result<()> {
        let name = &self.name;
        let metadata = json!({ "name": name, "labels": self.labels, "annotations": { CLUSTER_ID: self.member_id } });
        let cluster = apply::<MemberCluster>(host, json!({ "metadata": metadata, "spec": self.spec })).await?;
        let Some(data) = &self.credentials else { return Ok(()) };
        // The Secret goes with its MemberCluster.
        let owner =
            json!({ "apiVersion": "trireme.io/v1alpha1", "kind": "MemberCluster", "name": name, "uid": cluster.metadata.uid });
        let metadata = json!({ "namespace": SYSTEM_NAMESPACE, "name": secret_name_of(name), "ownerReferences": [owner] });
        apply::<Secret>(host, json!({ "metadata": metadata, "data": data })).await?;
        Ok(())
    }
}

fn secret_name_of(member: &str) -> String {
    format!("federation-{member}")
}

/// Returns the MemberCluster `name` if it exists, and fails unless the name and the cluster are both new or belong together.
async fn find_own_registration(
    host: &Client,
    name: &str,
    (member, member_id): (&Client, &str),
    account: &str,
) -> Result<Option<MemberCluster>> {
    let token = read_token(member, account).await.context("in the member")?;
    let mut own = None;
    for known in list_members(host).await? {
        let is_same_cluster = match annotation(&known.metadata, CLUSTER_ID) {
            Some(id) => id == member_id,
            // Earlier releases recorded no id, but only this cluster can have issued the token.
            None => token.is_some() && token == read_token(host, &known.spec.secret_name).await?,
        };
        let known_name = meta::name(&known.metadata);
        match (known_name == name, is_same_cluster) {
            (true, true) => own = Some(known),
            (true, false) => bail!(
                "the member {name} is another cluster, at {}; choose another name, or first run `trireme federation leave {name}`",
                known.spec.server
            ),
            (false, true) => bail!("this cluster is already the member {known_name}; nothing was changed"),
            (false, false) => {}
        }
    }
    Ok(own)
}

/// A host that has just started defines the kind within moments.
async fn list_members(host: &Client) -> Result<Vec<MemberCluster>> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        match Api::<MemberCluster>::all(host.clone()).list(&ListParams::default()).await {
            Ok(members) => return Ok(members.items),
            Err(error) if !is_not_found(&error) => bail!("cannot list the members of the host: {}", message(&error)),
            Err(_) if Instant::now() >= deadline => {
                bail!("the host has no kind MemberCluster; is its part `federation` disabled?")
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// The data of a Secret of `kube-system`, if there is one.
async fn read_secret(client: &Client, secret: &str) -> Result<Option<BTreeMap<String, ByteString>>> {
    let found = Api::<Secret>::namespaced(client.clone(), SYSTEM_NAMESPACE).get_opt(secret).await;
    let found =
        found.map_err(|error| anyhow::anyhow!("cannot read the Secret {SYSTEM_NAMESPACE}/{secret}: {}", message(&error)))?;
    Ok(found.and_then(|secret| secret.data))
}

async fn read_token(client: &Client, secret: &str) -> Result<Option<Vec<u8>>> {
    Ok(read_secret(client, secret).await?.and_then(|mut data| data.remove(TOKEN)).map(|token| token.0))
}

fn is_ready(cluster: &MemberCluster) -> bool {
    conditions::find(&cluster.status.conditions, READY).is_some_and(|ready| ready.status == "True")
}

/// `working` is the registration with which the member was ready before it got a new URL. It is restored at the first failure,
/// long before the member would count as lost.
async fn wait_until_reached(host: &Client, name: &str, working: Option<Registration>) -> Result<()> {
    let clusters: Api<MemberCluster> = Api::all(host.clone());
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let cluster = clusters.get(name).await?;
        let is_probed = cluster.status.observed_generation.is_none_or(|observed| Some(observed) == cluster.metadata.generation);
        if is_probed && is_ready(&cluster) {
            return Ok(());
        }
        let ready = if is_probed { conditions::find(&cluster.status.conditions, READY) } else { None };
        let why = ready.map_or("it has not tried yet", |ready| &ready.message);
        let is_late = Instant::now() >= deadline;
        if let Some(working) = &working
            && (is_probed || is_late)
        {
            working.write(host).await?;
            bail!("{name} keeps its former URL, because the host's leader does not reach it at {}: {why}", cluster.spec.server);
        }
        ensure!(
            !is_late,
            "{name} is registered, but the host's leader does not reach it: {why}; run this again with --server, or `trireme federation leave {name}`"
        );
        sleep(POLL_INTERVAL).await;
    }
}

fn as_pem(certificate: &[u8]) -> String {
    pem::encode(pem::CERTIFICATE, certificate)
}

/// Returns its token, which lasts until the account is deleted.
async fn create_account(member: &Client, account: &str) -> Result<Vec<u8>> {
    apply::<ServiceAccount>(member, json!({ "metadata": { "namespace": SYSTEM_NAMESPACE, "name": account } })).await?;
    let binding = json!({
        "metadata": { "name": account },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin" },
        "subjects": [{ "kind": "ServiceAccount", "namespace": SYSTEM_NAMESPACE, "name": account }],
    });
    apply::<ClusterRoleBinding>(member, binding).await?;
    let annotations = json!({ "kubernetes.io/service-account.name": account });
    let metadata = json!({ "namespace": SYSTEM_NAMESPACE, "name": account, "annotations": annotations });
    apply::<Secret>(member, json!({ "metadata": metadata, "type": "kubernetes.io/service-account-token" })).await?;
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        if let Some(token) = read_token(member, account).await? {
            return Ok(token);
        }
        ensure!(Instant::now() < deadline, "the Secret {account} gets no token; is the controller manager running?");
        sleep(POLL_INTERVAL).await;
    }
}

/// The copies stay. Returns what is left to do in a member that does not respond.
pub async fn leave(host: &Client, name: &str) -> Result<Option<String>> {
    let clusters: Api<MemberCluster> = Api::all(host.clone());
    let cluster = clusters.get_opt(name).await?;
    let cluster = cluster.with_context(|| format!("there is no member {name}; `kubectl get memberclusters` lists them"))?;
    let account = account_name(&cluster_id(host).await?);
    let member = credentials::connect(host, &cluster.spec).await;
    let is_account_shared = shares_token_with_other_member(host, &cluster).await?;
    clusters.delete(name, &DeleteParams::default()).await?;
    if is_account_shared {
        return Ok(None);
    }
    let revoking = async {
        let member = member?;
        // The account needs its binding for this, and so the binding must be able to take the account with it.
        let bindings: Api<ClusterRoleBinding> = Api::all(member.clone());
        let Some(binding) = bindings.get_opt(&account).await? else { return Ok(()) };
        let owners = json!({ "metadata": { "ownerReferences": [binding.owner_ref(&())] } });
        let accounts: Api<ServiceAccount> = Api::namespaced(member, SYSTEM_NAMESPACE);
        accounts.patch(&account, &PatchParams::default(), &Patch::Merge(owners)).await?;
        match bindings.delete(&account, &DeleteParams::background()).await {
            Err(error) if !is_not_found(&error) => Err(error.into()),
            _ => anyhow::Ok(()),
        }
    };
    let is_revoked = matches!(timeout(JOIN_TIMEOUT, revoking).await, Ok(Ok(())));
    if is_revoked {
        return Ok(None);
    }
    Ok(Some(format!("kubectl delete --namespace {SYSTEM_NAMESPACE} clusterrolebinding,serviceaccount {account}")))
}

/// Earlier releases could register one cluster under two names, which then use the same account.
async fn shares_token_with_other_member(host: &Client, cluster: &MemberCluster) -> Result<bool> {
    let Some(token) = read_token(host, &cluster.spec.secret_name).await? else { return Ok(false) };
    for other in list_members(host).await? {
        if other.metadata.name != cluster.metadata.name
            && read_token(host, &other.spec.secret_name).await?.as_ref() == Some(&token)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

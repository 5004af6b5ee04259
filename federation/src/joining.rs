//! Registers a cluster as a member, and takes it out again. The member gets an account for the host, so the host needs neither the
//! administrator's own credentials nor a program that renews them.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use k8s_openapi::api::{
    core::v1::{Secret, ServiceAccount},
    rbac::v1::ClusterRoleBinding,
};
use kube::{
    Api, Client, Config, Resource,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};
use trireme_controlloop::{
    conditions, definitions,
    error::{is_not_found, message},
};
use trireme_primitives::names::is_dns1123_label;

use crate::{
    cache::api_of,
    credentials::{self, AUTHORITY, TOKEN},
    objects::{MemberCluster, READY, SYSTEM_NAMESPACE, cluster_id},
    service_objects,
};

const FIELD_MANAGER: &str = "trireme-federation-join";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For the member's first answer, its token, and the host's first probe.
const PATIENCE: Duration = Duration::from_secs(20);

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

/// Can be repeated, for example with a new URL.
pub async fn join(host: &Client, Joining { name, member: config, server, labels }: Joining) -> Result<()> {
    if let Some(why) = is_dns1123_label(&name).first() {
        bail!("`{name}` is not a member's name: {why}");
    }
    ensure!(!config.accept_invalid_certs, "the kubeconfig does not verify the member's certificate; give it the authority");
    let own_url = config.cluster_url.to_string().trim_end_matches('/').to_owned();
    let member = Client::try_from(config.clone()).context("cannot use the member's kubeconfig")?;
    let host_id = cluster_id(host).await.context("cannot reach the host cluster")?;
    let member_id = timeout(PATIENCE, cluster_id(&member)).await.map_err(anyhow::Error::from).and_then(|id| Ok(id?));
    ensure!(
        member_id.with_context(|| format!("cannot reach {own_url}"))? != host_id,
        "that is the host, which cannot be a member"
    );
    let clusters: Api<MemberCluster> = Api::all(host.clone());
    let known = clusters.list(&ListParams::default()).await;
    known.context("the host has no kind MemberCluster; is its part `federation` disabled?")?;

    let token = create_account(&member, &account_name(&host_id)).await.context("in the member")?;
    definitions::create_missing(host, service_objects::DEFINITIONS).await?;
    let secret_name = format!("federation-{name}");
    let spec = json!({ "server": server.unwrap_or(own_url), "secretName": secret_name, "tlsServerName": config.tls_server_name });
    let cluster = apply::<MemberCluster>(host, json!({ "metadata": { "name": name, "labels": labels }, "spec": spec })).await?;
    let mut data = json!({ TOKEN: STANDARD.encode(token) });
    if let Some(authorities) = &config.root_cert {
        data[AUTHORITY] = json!(STANDARD.encode(authorities.iter().map(|der| as_pem(der)).collect::<String>()));
    }
    // The Secret goes with its MemberCluster.
    let owner =
        json!({ "apiVersion": "trireme.io/v1alpha1", "kind": "MemberCluster", "name": name, "uid": cluster.metadata.uid });
    let metadata = json!({ "namespace": SYSTEM_NAMESPACE, "name": secret_name, "ownerReferences": [owner] });
    apply::<Secret>(host, json!({ "metadata": metadata, "data": data })).await?;

    let deadline = Instant::now() + PATIENCE;
    loop {
        let status = clusters.get(&name).await?.status;
        match conditions::find(&status.conditions, READY) {
            Some(ready) if ready.status == "True" => return Ok(()),
            ready if Instant::now() >= deadline => bail!(
                "{name} is registered, but the host's leader does not reach it: {}; run this again with --server, or `trireme federation leave {name}`",
                ready.map_or("it has not tried", |ready| &ready.message)
            ),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn as_pem(certificate: &[u8]) -> String {
    pem::encode(&pem::Pem::new("CERTIFICATE", certificate))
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
    let deadline = Instant::now() + PATIENCE;
    loop {
        let secret = Api::<Secret>::namespaced(member.clone(), SYSTEM_NAMESPACE).get(account).await?;
        if let Some(token) = secret.data.and_then(|mut data| data.remove(TOKEN)) {
            return Ok(token.0);
        }
        ensure!(Instant::now() < deadline, "the Secret {account} gets no token; is the controller manager running?");
        sleep(POLL_INTERVAL).await;
    }
}

/// The copies stay. Returns what is left to do in a member that does not answer.
pub async fn leave(host: &Client, name: &str) -> Result<Option<String>> {
    let clusters: Api<MemberCluster> = Api::all(host.clone());
    let cluster = clusters.get_opt(name).await?;
    let cluster = cluster.with_context(|| format!("there is no member {name}; `kubectl get memberclusters` lists them"))?;
    let account = account_name(&cluster_id(host).await?);
    let member = credentials::connect(host, &cluster.spec).await;
    clusters.delete(name, &DeleteParams::default()).await?;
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
    let is_revoked = matches!(timeout(PATIENCE, revoking).await, Ok(Ok(())));
    Ok((!is_revoked)
        .then(|| format!("kubectl delete --namespace {SYSTEM_NAMESPACE} clusterrolebinding,serviceaccount {account}")))
}

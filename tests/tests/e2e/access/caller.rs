//! Makes the credentials that `callers.yaml` describes.

use std::sync::Arc;

use http::{HeaderMap, Method, header::AUTHORIZATION};
use k8s_openapi::jiff::SignedDuration;
use rustls::ClientConfig;
use serde::Deserialize;
use serde_json::json;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_tests::{cluster::Cluster, connection::Connection};
use trireme_transport::{
    certificates::{CertificateAuthority, KeyDir, Lifetime, Subject},
    dial::speaking,
    tls::LiveCertificate,
    unverified_tls,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CallerSpec {
    certificate: Option<CertificateSpec>,
    file: Option<(String, String)>,
    token: Option<String>,
    account: Option<AccountSpec>,
    impersonate: Option<String>,
    flaw: Option<Flaw>,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct CertificateSpec {
    user: String,
    group: Option<String>,
    dns: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AccountSpec {
    namespace: String,
    name: String,
    pod: Option<String>,
    audience: Option<String>,
}

#[derive(Clone, Copy, Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Flaw {
    Foreign,
    Expired,
    Forged,
    Deleted,
}

pub struct Caller {
    pub tls: Arc<ClientConfig>,
    pub headers: HeaderMap,
}

impl CallerSpec {
    pub async fn issue(&self, cluster: &Cluster) -> Caller {
        let token = match &self.account {
            Some(account) => Some(self.account_token(cluster, account).await),
            None => self.token.clone(),
        };
        let mut headers = HeaderMap::new();
        headers.extend(token.map(|token| (AUTHORIZATION, format!("Bearer {token}").parse().unwrap())));
        if let Some(user) = &self.impersonate {
            headers.insert("impersonate-user", user.parse().unwrap());
        }
        Caller { tls: speaking("h2", self.tls(cluster)), headers }
    }

    /// The client accepts any server, so only the server can end a connection.
    fn tls(&self, cluster: &Cluster) -> ClientConfig {
        let (now, elsewhere) = (SystemClock.now(), tempfile::tempdir().unwrap());
        let dir = if self.flaw == Some(Flaw::Foreign) { elsewhere.path().to_owned() } else { cluster.layout().pki() };
        let ca = CertificateAuthority::open(&dir, now).unwrap();
        let issued = self.certificate.clone().map(|CertificateSpec { user, group, dns }| {
            let (organizations, dns_names) = (Vec::from_iter(group), Vec::from_iter(dns));
            let subject = Subject { common_name: user, organizations, dns_names, addresses: Vec::new() };
            let age = SignedDuration::from_hours(if self.flaw == Some(Flaw::Expired) { 48 } else { 0 });
            ca.issue(&subject, Lifetime::days(1), now - age).unwrap()
        });
        let read = |(process, name): &(String, String)| KeyDir::new(&cluster.layout().process_pki(process)).read(name).unwrap();
        let mut tls = unverified_tls::client();
        if let Some(credentials) = issued.or(self.file.as_ref().map(read)) {
            tls.client_auth_cert_resolver = LiveCertificate::new(ca.certificate(), &credentials).unwrap();
        }
        tls
    }

    async fn account_token(&self, cluster: &Cluster, AccountSpec { namespace, name, pod, audience }: &AccountSpec) -> String {
        let mut admin = Connection::open(cluster.port_base() + 1, &cluster.layout().pki()).await;
        let mut send = async |method, path: &str, body: String| admin.send(method, path, "application/json", body).await;
        let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
        // Most of them exist already.
        send(Method::POST, &accounts, json!({ "metadata": { "name": name } }).to_string()).await;
        let binding = pod.as_ref().map(|pod| json!({ "apiVersion": "v1", "kind": "Pod", "name": pod }));
        let request = json!({ "spec": { "audiences": audience.as_slice(), "boundObjectRef": binding } });
        let response = send(Method::POST, &format!("{accounts}/{name}/token"), request.to_string()).await;
        let token = response.body["status"]["token"].as_str().unwrap_or_else(|| panic!("{response:?}"));
        if self.flaw == Some(Flaw::Deleted) {
            assert_eq!(send(Method::DELETE, &format!("{accounts}/{name}"), String::new()).await.code, 200);
        }
        let (signed, signature) = token.rsplit_once('.').unwrap();
        if self.flaw == Some(Flaw::Forged) { format!("{signed}.AAAAAAAA{}", &signature[8..]) } else { token.to_owned() }
    }
}

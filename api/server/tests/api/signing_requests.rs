//! CertificateSigningRequests made by openssl: what is signed, who may approve, and when requests are deleted.

use std::{process::Command, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use trireme_apiserver::{RequestContext, SignerConfig};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_schema::json::Json;
use trireme_transport::certificates::{Certificate, CertificateAuthority, Lifetime, Subject};

use crate::support::{Reply, TestServer};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const CLIENT: &str = "kube-apiserver-client";
const NODE_CLIENT: &str = "kube-apiserver-client-kubelet";
const SERVING: &str = "kubelet-serving";
const NODE: &str = "/O=system:nodes/CN=system:node:n1";

struct Signing {
    server: TestServer,
    dir: TempDir,
}

impl Signing {
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        CertificateAuthority::open(dir.path(), SystemClock.now()).unwrap();
        Self { server: TestServer::with_all_kinds().await.leading(), dir }
    }

    fn start_signer(&self) {
        let dir = self.dir.path().to_owned();
        let masters = Subject::api("m1", vec![[10, 0, 0, 1].into()], &["*.lb.example".to_owned()]);
        let load = Arc::new(move || Ok((CertificateAuthority::load(&dir).unwrap(), masters.clone())));
        tokio::spawn(self.server.api.clone().sign_certificates(SignerConfig { load, lifetime: Lifetime::days(30) }));
    }

    fn openssl(&self, arguments: &str) -> String {
        let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(&self.dir).output();
        let output = output.expect("openssl is installed");
        assert!(output.status.success(), "{arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// `subject` can be followed by more arguments of `openssl req`.
    fn request(&self, name: &str, signer: &str, subject: &str) -> Value {
        let key = if subject.contains("-newkey") { "" } else { "-newkey ed25519" };
        let pem = self.openssl(&format!("req -new -nodes -keyout key {key} -subj {subject}"));
        let usages = ["digital signature", if signer == SERVING { "server auth" } else { "client auth" }];
        let spec = json!({ "signerName": format!("kubernetes.io/{signer}"), "usages": usages, "request": STANDARD.encode(pem) });
        json!({ "metadata": { "name": name }, "spec": spec })
    }

    async fn send(&self, who: &RequestContext, method: Method, path: &str, body: &Value) -> Reply {
        let media_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        self.server.send_as(who.clone(), method, path, &[("content-type", media_type)], body.to_string()).await
    }

    async fn decide(&self, request: &Value, decision: &str) {
        let created = self.server.post(REQUESTS, request).await;
        assert_eq!(created.code, 201, "{}", created.message());
        let path = format!("{REQUESTS}/{}/approval", request.at("metadata.name").text());
        assert_eq!(self.server.patch(&path, "merge", &condition(decision)).await.code, 200);
    }

    /// The certificate, or why the signer refuses.
    async fn outcome(&self, name: &str) -> Result<String, String> {
        let path = format!("{REQUESTS}/{name}");
        self.server.until(&path, |it| it.has("status.certificate") || it["status"]["conditions"][1]["type"] == "Failed").await;
        let status = &self.server.get(&path).await.json()["status"];
        let encoded = status["certificate"].as_str().ok_or_else(|| status["conditions"][1]["message"].text())?;
        Ok(String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap())
    }

    async fn grant(&self, user: &str, verb: &str, resource: &str, names: &[&str]) {
        let path = "/apis/rbac.authorization.k8s.io/v1/clusterrole";
        let rule =
            json!({ "apiGroups": ["certificates.k8s.io"], "verbs": [verb], "resources": [resource], "resourceNames": names });
        let role = self.server.post(&format!("{path}s"), &json!({ "metadata": { "generateName": "r" }, "rules": [rule] })).await;
        let binding = json!({
            "metadata": { "generateName": "b" }, "subjects": [{ "kind": "User", "name": user }],
            "roleRef": { "kind": "ClusterRole", "name": role.json()["metadata"]["name"] },
        });
        assert_eq!(self.server.post(&format!("{path}bindings"), &binding).await.code, 201);
    }
}

fn condition(name: &str) -> Value {
    json!({ "status": { "conditions": [{ "type": name, "status": "True" }] } })
}

#[tokio::test]
async fn signers_follow_their_rules_and_certify_no_master() {
    let named = |names: &str| format!("{NODE} -addext subjectAltName={names}");
    // What openssl prints for the certificate, or the signer's refusal.
    let cases: &[(&str, &str, Result<&str, &str>)] = &[
        (CLIENT, "/C=DE/O=a/O=b:b/O=c/CN=ann/title=x -newkey rsa:2048", Ok("Subject: CN=ann,O=c,O=b:b,O=a,C=DE\n")),
        (CLIENT, "/CN=a -newkey ec -pkeyopt ec_paramgen_curve:P-384 -addext basicConstraints=CA:true", Ok("CA:FALSE")),
        (CLIENT, "/CN=a -addext extendedKeyUsage=serverAuth", Ok("  TLS Web Client Authentication\n")),
        (SERVING, &named("DNS:n1,IP:10.0.0.7"), Ok("DNS:n1, IP Address:10.0.0.7")),
        (SERVING, &named("DNS:n1"), Ok("  TLS Web Server Authentication\n")),
        (CLIENT, "/CN=a -newkey ec -pkeyopt ec_paramgen_curve:P-521", Ok("NIST CURVE: P-521")),
        (CLIENT, "/CN=a -newkey rsa:1024 -sha1", Ok("Public-Key: (1024 bit)")),
        (CLIENT, "/CN=a/CN=b", Err("more than one common name")),
        (CLIENT, "/CN=a/O=b/O=trireme:node-clients", Err("reserved")),
        (CLIENT, "/CN=a+O=trireme:masters -multivalue-rdn", Err("reserved")),
        (CLIENT, "/CN=kube-apiserver", Err("reserved")),
        (CLIENT, &named("DNS:c.peers.Trireme.internal."), Err("reserved")),
        (NODE_CLIENT, "/O=system:nodes/O=system:masters/CN=system:node:n1", Err("subject organization is not system:nodes")),
        (NODE_CLIENT, "/O=system:nodes/CN=ann", Err("subject common name does not begin with system:node:")),
        (NODE_CLIENT, &named("IP:10.0.0.7"), Err("IP subjectAltNames are not allowed")),
        (SERVING, NODE, Err("DNS or IP subjectAltName is required")),
        (SERVING, &named("DNS:n1,URI:a:b"), Err("URI subjectAltNames are not allowed")),
        (SERVING, &named("DNS:*.default.svc"), Err("wildcard")),
        (SERVING, &named("DNS:n1,DNS:Kubernetes.default.svc.other"), Err("reserved")),
        (SERVING, &named("DNS:api.lb.example"), Err("reserved")),
        (SERVING, &named("IP:10.96.0.1"), Err("reserved")),
        (SERVING, &named("IP:192.0.2.101"), Err("reserved")),
        (SERVING, &named("IP:::ffff:10.0.0.1"), Err("reserved")),
    ];
    let test = Signing::start().await;
    for (number, (signer, subject, _)) in cases.iter().enumerate() {
        test.decide(&test.request(&number.to_string(), signer, subject), "Approved").await;
    }
    test.start_signer();
    test.start_signer();
    for (number, (_, subject, expected)) in cases.iter().enumerate() {
        let outcome = test.outcome(&number.to_string()).await.map(|pem| {
            std::fs::write(test.dir.path().join("new.crt"), pem).unwrap();
            test.openssl("verify -x509_strict -CAfile ca.crt new.crt");
            test.openssl("x509 -in new.crt -noout -text -nameopt RFC2253")
        });
        let is_expected = matches!((&outcome, expected), (Ok(text), Ok(part)) | (Err(text), Err(part)) if text.contains(part));
        assert!(is_expected, "{subject}: {outcome:?}");
    }
    for (signer, expected) in [
        (CLIENT, "invalid usage for client certificate: server auth"),
        (NODE_CLIENT, "usages did not match [client auth digital signature key encipherment]"),
    ] {
        let mut request = test.request(signer, signer, NODE);
        request.push("spec.usages", "server auth");
        test.decide(&request, "Approved").await;
        assert_eq!(test.outcome(signer).await.unwrap_err(), expected);
    }
}

#[tokio::test]
async fn requests_wait_for_a_signer_and_are_deleted_when_they_are_old() {
    let test = Signing::start().await;
    test.server.post(REQUESTS, &test.request("a-pending", CLIENT, "/CN=a")).await;
    test.decide(&test.request("denied", CLIENT, "/CN=a"), "Denied").await;
    test.decide(&test.request("foreign", "other", "/CN=a"), "Approved").await;
    let lifetimes = [("long", i32::MAX, Lifetime::days(30)), ("short", 600, Lifetime::seconds(600))];
    for (name, seconds, _) in lifetimes {
        let mut request = test.request(name, CLIENT, "/CN=a");
        request.set("spec.expirationSeconds", seconds);
        test.decide(&request, "Approved").await;
    }
    test.server.clock.advance(11);
    let events = "/api/v1/events?fieldSelector=involvedObject.name=short";
    test.server.until(events, |list| list["items"][0]["message"].text().contains("--authority-dir")).await;
    test.start_signer();
    for (name, _, lifetime) in lifetimes {
        let issued = Certificate::parse(&test.outcome(name).await.unwrap()).unwrap();
        let now = test.server.clock.now();
        assert_eq!(issued.not_before.as_second(), now.as_second() - 300);
        assert_eq!(Lifetime::seconds(issued.left_seconds(now).unsigned_abs()), lifetime);
    }
    assert!(test.server.get(REQUESTS).await.json()["items"].items()[..3].iter().all(|it| !it.has("status.certificate")));
    for (seconds, left) in [(601, "a-pending denied foreign long"), (3000, "a-pending foreign"), (23 * 3600, "")] {
        test.server.clock.advance(seconds);
        let is_left =
            |list: &Value| list["items"].items().iter().map(|it| it.at("metadata.name").text()).eq(left.split_whitespace());
        test.server.until(REQUESTS, is_left).await;
    }
}

#[tokio::test]
async fn only_client_certificates_of_nodes_are_approved_by_an_access_review() {
    let test = Signing::start().await;
    test.start_signer();
    let cases = [
        ("a-no-right", "ann", "other", NODE_CLIENT, NODE),
        ("b-other-node", "system:node:n2", "selfnodeclient", NODE_CLIENT, NODE),
        ("c-other-signer", "installer", "nodeclient", CLIENT, NODE),
        ("d-no-node", "installer", "nodeclient", NODE_CLIENT, "/CN=ann"),
        ("new", "installer", "nodeclient", NODE_CLIENT, NODE),
        ("renewed", "system:node:n1", "selfnodeclient", NODE_CLIENT, NODE),
    ];
    for (name, user, right, signer, subject) in cases {
        test.grant(user, "create", "certificatesigningrequests", &[]).await;
        test.grant(user, "create", &format!("certificatesigningrequests/{right}"), &[]).await;
        let (mut who, mut request) = (RequestContext::authenticated(user, []), test.request(name, signer, subject));
        Arc::make_mut(&mut who.user).uid = "7".to_owned();
        request.push("spec.groups", "system:masters");
        request.copy_from(&condition("Approved"), "status");
        assert_eq!(test.send(&who, Method::POST, REQUESTS, &request).await.json()["spec"]["uid"], "7");
    }
    test.outcome("new").await.and(test.outcome("renewed").await).unwrap();
    assert!(test.server.get(REQUESTS).await.json()["items"].items()[..4].iter().all(|it| it["status"].is_zero()));
}

#[tokio::test]
async fn approving_signing_and_attesting_need_a_right_on_the_signer() {
    let (test, ann) = (Signing::start().await, RequestContext::authenticated("ann", []));
    for name in ["a", "b"] {
        test.server.post(REQUESTS, &test.request(name, "own", "/CN=a")).await;
    }
    for verb in ["create", "patch"] {
        test.grant("ann", verb, "*", &[]).await;
    }
    test.grant("ann", "*", "signers", &["kubernetes.io/other", "example.com/*"]).await;
    let spec = json!({ "signerName": "kubernetes.io/own", "trustBundle": test.openssl("x509 -in ca.crt") });
    let bundle = json!({ "metadata": { "name": "kubernetes.io:own:a" }, "spec": spec });
    for (verb, signer, method, path, body) in [
        ("approve", "kubernetes.io/own", Method::PATCH, format!("{REQUESTS}/a/approval"), condition("Approved")),
        ("sign", "kubernetes.io/*", Method::PATCH, format!("{REQUESTS}/b/status"), condition("Failed")),
        ("attest", "kubernetes.io/own", Method::POST, "/apis/certificates.k8s.io/v1beta1/clustertrustbundles".to_owned(), bundle),
    ] {
        let refused = test.send(&ann, method.clone(), &path, &body).await.message();
        assert!(refused.contains(&format!("is forbidden: user not permitted to {verb} ")), "{refused}");
        test.grant("ann", verb, "signers", &[signer]).await;
        assert!(test.send(&ann, method, &path, &body).await.code < 300, "{verb}");
    }
}

#[tokio::test]
async fn a_loop_in_the_server_can_only_do_what_its_role_allows() {
    let test = Signing::start().await;
    let role = "/apis/rbac.authorization.k8s.io/v1/clusterroles/system:controller:certificate-controller";
    let rule = json!({ "apiGroups": ["*"], "resources": ["events", "signers"], "verbs": ["*"] });
    assert_eq!(test.server.patch(role, "merge", &json!({ "rules": [rule] })).await.code, 200);
    test.start_signer();
    test.decide(&test.request("denied", CLIENT, "/CN=a"), "Denied").await;
    test.decide(&test.request("unsigned", CLIENT, "/CN=a"), "Approved").await;
    tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    test.server.clock.advance(3601);
    test.server.until("/api/v1/events", |list| list["items"][0]["reason"] == "NotSigned").await;
    assert_eq!(test.server.get(REQUESTS).await.json()["items"].items().len(), 2);
}

//! Logins to the console, and what keeps other pages from using them.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Response};
use serde_json::{Value, json};
use trireme_apiserver::{Console, ConsoleView, RequestContext, TokenFile, UserInfo, WatchedFile};
use trireme_kinds::status::Status;
use trireme_storage::{
    local::LocalStore,
    model::{KeyRange, KeyValue, RangeRequest},
    store::Store,
};

use crate::support::{CertificateAuthority, Reply, TestServer, empty_store, program::Program};

const MASTER: &str = "https://192.0.2.1:6443";

/// Its one report counts the namespaces.
struct SmallConsole;

#[async_trait]
impl Console for SmallConsole {
    fn page(&self, _view: &ConsoleView, path: &str, _accepts_gzip: bool) -> Result<Response<Bytes>, Status> {
        Ok(Response::new(format!("page {path}").into()))
    }

    async fn report(&self, view: &ConsoleView, user: &UserInfo, _name: &str) -> Result<Bytes, Status> {
        view.require_list(user, "", "namespaces").await?;
        Ok(view.cached_objects("", "namespaces").len().to_string().into())
    }

    fn is_master(&self, origin: &str) -> bool {
        origin == MASTER
    }
}

async fn start() -> TestServer {
    start_master(empty_store(), &[]).await
}

async fn start_master(store: Arc<LocalStore>, trusted: &[&CertificateAuthority]) -> TestServer {
    TestServer::configured(store, |config| {
        config.security.service_accounts.root_ca = Some(trusted.iter().map(|ca| ca.certificate.as_str()).collect());
        config.console = Some(Arc::new(SmallConsole));
        config.security.authentication.refuses_anonymous = true;
        let tokens = TokenFile::parse("anns-secret,ann,1\nbobs-secret,bob,2\nroots-secret,root,3,system:masters").unwrap();
        config.security.authentication.token_file = Some(WatchedFile::fixed(tokens));
    })
    .await
}

async fn send(server: &TestServer, method: Method, path: &str, token: &str) -> Reply {
    server.send_as(RequestContext::anonymous(), method, path, &[("authorization", &format!("Bearer {token}"))], "").await
}

async fn link(server: &TestServer, token: &str) -> Value {
    send(server, Method::POST, "/console/api/links", token).await.json()
}

async fn log_in(server: &TestServer, link: &Value) -> Reply {
    server.send_as(RequestContext::anonymous(), Method::POST, "/console/api/login", &[], link.to_string()).await
}

/// Logs in with kubectl's certificate.
async fn new_session(kubectl: &Program) -> String {
    kubectl.file("empty", "");
    let link = serde_json::from_str(&kubectl.run("create --raw /console/api/links -f empty").await).unwrap();
    log_in(&kubectl.server, &link).await.json()["token"].as_str().unwrap().to_owned()
}

async fn records(server: &TestServer) -> Vec<KeyValue> {
    server.store.range(RangeRequest::new(KeyRange::prefix("/registry/consolelogins/"))).await.unwrap().key_values
}

#[tokio::test]
async fn anybody_gets_the_page_and_a_report_needs_the_users_own_permissions() {
    let server = start().await;
    assert_eq!(send(&server, Method::GET, "/console/pods/a", "").await.body, "page /pods/a");
    for (token, code) in [("", 401), ("wrong", 401), ("anns-secret", 403)] {
        assert_eq!(send(&server, Method::GET, "/console/api/count", token).await.code, code, "{token}");
    }
    server.grant_rules("ann", &["list core namespaces"]).await;
    assert_eq!(send(&server, Method::GET, "/console/api/count", "anns-secret").await.body, "4");
    for (method, path, code) in
        [(Method::GET, "/console/api/links", 405), (Method::GET, "/consoles", 403), (Method::POST, "/console/api/login", 400)]
    {
        assert_eq!(send(&server, method, path, "anns-secret").await.code, code, "{path}");
    }
    assert_eq!(TestServer::start().await.get("/console").await.code, 404);
}

#[tokio::test]
async fn a_link_hands_over_its_token_once_and_for_five_minutes() {
    let server = start().await;
    let first = link(&server, "anns-secret").await;
    let stored = format!("{:?}", records(&server).await);
    let secret = first["code"].as_str().unwrap().rsplit('.').next().unwrap();
    assert!(stored.contains("consolelogins") && !stored.contains("anns-secret") && !stored.contains(secret), "{stored}");
    assert_eq!(send(&server, Method::GET, "/api", first["code"].as_str().unwrap()).await.code, 401);

    let (one, other) = tokio::join!(log_in(&server, &first), log_in(&server, &first));
    let (accepted, refused) = if one.code == 200 { (one, other) } else { (other, one) };
    assert_eq!((accepted.json(), refused.code), (json!({ "token": "anns-secret" }), 401));

    let late = link(&server, "anns-secret").await;
    server.clock.advance(301);
    assert_eq!(log_in(&server, &late).await.message(), "this link was already used or has expired; run `trireme console` again");
    let as_ann = [("authorization", "Bearer roots-secret"), ("impersonate-user", "ann")];
    assert_eq!(server.send_as(RequestContext::anonymous(), Method::POST, "/console/api/links", &as_ann, "").await.code, 400);
}

#[tokio::test]
async fn a_user_cannot_fill_the_store_or_end_the_links_of_others() {
    let server = start().await;
    let of_bob = link(&server, "bobs-secret").await;
    for _ in 0..100 {
        link(&server, "anns-secret").await;
    }
    assert_eq!(records(&server).await.len(), 64);
    assert_eq!(log_in(&server, &of_bob).await.code, 200);
    server.clock.advance(302);
    link(&server, "bobs-secret").await;
    assert_eq!(records(&server).await.len(), 1);
}

#[tokio::test]
async fn a_certificate_gives_a_session_that_ends_with_a_logout_or_after_twelve_hours() {
    let kubectl = Program::kubectl_for(start().await, &CertificateAuthority::new()).await;
    let server = &kubectl.server;
    let [first, second] = [new_session(&kubectl).await, new_session(&kubectl).await];
    let code = async |token: &str| send(server, Method::GET, "/api/v1/secrets", token).await.code;
    let (kind, rest) = first.split_once('.').unwrap();
    let longer = format!("{kind}.9{rest}");
    assert_eq!([code(&first).await, code(&longer).await], [200, 401]);

    assert_eq!(send(server, Method::POST, "/console/api/logout", &first).await.code, 200);
    server.clock.advance(11 * 3600);
    assert_eq!([code(&first).await, code(&second).await], [401, 200]);
    server.clock.advance(3600);
    assert_eq!(code(&second).await, 401);
}

#[tokio::test]
async fn an_administrator_lists_and_ends_sessions_on_any_master() {
    const SESSIONS: &str = "/console/api/sessions";
    let kubectl = Program::kubectl_for(start().await, &CertificateAuthority::new()).await;
    let other = &start_master(kubectl.server.store.clone(), &[]).await;
    let works = async |token: &str| send(&kubectl.server, Method::GET, "/api/v1/secrets", token).await.code == 200;
    let revoke = async |query: &str| send(other, Method::DELETE, &format!("{SESSIONS}?{query}"), "roots-secret").await;
    let first = new_session(&kubectl).await;
    let link_of_ann = link(other, "anns-secret").await;

    let listed = send(other, Method::GET, SESSIONS, "roots-secret").await.json();
    assert_eq!((listed["items"].as_array().unwrap().len(), &listed["items"][0]["user"]), (1, &json!("admin")));
    for method in [Method::GET, Method::DELETE] {
        assert_eq!(send(other, method, &format!("{SESSIONS}?all=true"), "anns-secret").await.code, 403);
    }
    assert_eq!([revoke("").await.code, revoke("user=ann&all=true").await.code], [400, 400]);

    let second = new_session(&kubectl).await;
    assert_eq!(revoke(&format!("id={}", listed["items"][0]["id"].as_str().unwrap())).await.json()["ended"], 1);
    assert_eq!(revoke("user=ann").await.json()["ended"], 0);
    assert_eq!(log_in(other, &link_of_ann).await.code, 401);
    assert_eq!([works(&first).await, works(&second).await], [false, true]);
    assert_eq!(revoke("user=admin").await.json()["ended"], 1);
    assert!(!works(&second).await);

    let third = new_session(&kubectl).await;
    assert_eq!(revoke("all=true").await.json()["ended"], 1);
    assert!(!works(&third).await);
}

#[tokio::test]
async fn no_session_survives_the_replacement_of_the_ca() {
    let [old, new] = [CertificateAuthority::new(), CertificateAuthority::new()];
    let store = empty_store();
    let before = Program::kubectl_for(start_master(store.clone(), &[&old]).await, &old).await;
    let between = Program::kubectl_for(start_master(store.clone(), &[&old, &new]).await, &old).await;
    let after = start_master(store, &[&new]).await;
    for token in [new_session(&before).await, new_session(&between).await] {
        assert_eq!(send(&between.server, Method::GET, "/api/v1/secrets", &token).await.code, 200);
        assert_eq!(send(&after, Method::GET, "/api/v1/secrets", &token).await.code, 401);
    }
    assert_eq!(send(&after, Method::GET, "/console/api/sessions", "roots-secret").await.json()["items"], json!([]));
}

#[tokio::test]
async fn a_browser_gets_other_pages_in_a_sandbox_and_calls_only_from_masters() {
    let server = start().await;
    let browser = ("sec-fetch-dest", "document");
    let token = ("authorization", "Bearer roots-secret");
    let forwarded = ("x-forwarded-for", "127.0.0.1");
    let proxied = "/api/v1/namespaces/default/services/web/proxy/";
    let cases = [
        (proxied, &[browser, token][..], true),
        (proxied, &[("user-agent", "Mozilla/5.0")], true),
        (proxied, &[browser, forwarded], true),
        // Behind `kubectl proxy`.
        (proxied, &[browser, token, forwarded], false),
        (proxied, &[token], false),
        ("/console", &[browser], false),
    ];
    for (path, headers, is_sandboxed) in cases {
        let reply = server.send_as(RequestContext::anonymous(), Method::GET, path, headers, "").await;
        let policy = reply.headers.get("content-security-policy").map_or("", |policy| policy.to_str().unwrap());
        assert_eq!(policy.starts_with("sandbox ") && !policy.contains("same-origin"), is_sandboxed, "{path} {headers:?}");
    }

    for (origin, codes) in [(MASTER, [204, 200]), ("https://192.0.2.1:30000", [401, 200]), ("null", [401, 200])] {
        let from_page = [browser, ("origin", origin), token];
        let preflight = server.send_as(RequestContext::anonymous(), Method::OPTIONS, "/api", &from_page[..2], "").await;
        let call = server.send_as(RequestContext::anonymous(), Method::GET, "/api", &from_page, "").await;
        assert_eq!([preflight.code, call.code], codes, "{origin}");
        for reply in [preflight, call] {
            assert_eq!(reply.headers.get("access-control-allow-origin").is_some(), origin == MASTER, "{origin}");
            assert!(!reply.headers.contains_key("access-control-allow-credentials"));
        }
    }
}

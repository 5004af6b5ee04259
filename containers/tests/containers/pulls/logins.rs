//! Challenges, tokens and passwords.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use trireme_containers::{image::ImageError, runtime::RegistryCredentials};

use crate::pulls::{
    Node, assert_contains, good_registry, registry,
    server::{RegistryResponse, Request, Server},
};

/// `user:right`.
const RIGHT: &str = "Basic dXNlcjpyaWdodA==";

fn node_with(logins: &[(&str, &str)]) -> Node {
    let logins = logins
        .iter()
        .map(|(username, password)| RegistryCredentials { username: (*username).to_owned(), password: (*password).to_owned() });
    Node { logins: logins.collect(), ..Node::new() }
}

fn challenge(tokens: &Server) -> String {
    format!("Bearer realm=\"http://{}/token\",service=\"test\"", tokens.address)
}

/// Accepts the token `good` of this service.
fn guarded_registry(tokens: &Server) -> Server {
    let challenge = challenge(tokens);
    registry(move |_, request| {
        (request.header("authorization") != "Bearer good")
            .then(|| RegistryResponse::new(401, "").header("www-authenticate", &challenge))
    })
}

fn token_if(is_allowed: bool) -> RegistryResponse {
    if is_allowed {
        RegistryResponse::new(200, r#"{"token": "good"}"#)
    } else {
        RegistryResponse::new(401, r#"{"details": "incorrect password"}"#)
    }
}

#[tokio::test]
async fn a_token_that_expires_during_a_pull_is_replaced() {
    let current = Arc::new(AtomicUsize::new(0));
    let issued = current.clone();
    let tokens = Server::start(move |_| {
        RegistryResponse::new(200, format!(r#"{{"access_token": "{}"}}"#, issued.load(Ordering::Relaxed)))
    });
    let challenge = challenge(&tokens);
    let server = registry(move |_, request| {
        if request.header("authorization") == format!("Bearer {}", current.load(Ordering::Relaxed)) {
            current.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        Some(RegistryResponse::new(401, "").header("www-authenticate", &challenge))
    });
    Node::new().pull(server.address).await.unwrap();
    let targets: Vec<String> = tokens.take_requests().into_iter().map(|request| request.target).collect();
    assert_eq!(targets, ["/token?service=test&scope=repository%3Ateam%2Fapp%3Apull"; 4]);
}

#[tokio::test]
async fn logins_are_tried_in_order_and_the_first_refusal_is_reported() {
    let tokens = Server::start(|request| match request.header("authorization") {
        "" => RegistryResponse::new(200, r#"{"token": "anonymous"}"#),
        login => token_if(login == RIGHT),
    });
    let server = guarded_registry(&tokens);
    node_with(&[("user", "wrong"), ("user", "right")]).pull(server.address).await.unwrap();
    let wrong = node_with(&[("user", "wrong")]).refusal(server.address).await;
    assert_contains(&wrong, &format!("failed to get a token: {} answered 401 Unauthorized: incorrect password", tokens.address));
    assert_contains(&Node::new().refusal(server.address).await, "the pod needs an image pull secret");
}

#[tokio::test]
async fn a_token_service_that_is_down_is_no_refusal() {
    let tokens = Server::start(|_| RegistryResponse::new(503, ""));
    let error = node_with(&[("user", "right")]).pull(guarded_registry(&tokens).address).await.unwrap_err();
    assert!(matches!(&error, ImageError::Unreachable(text) if text.contains("503 Service Unavailable")), "{error}");
    assert_eq!(tokens.take_requests().len(), 5);
}

#[tokio::test]
async fn token_services_may_know_only_oauth() {
    let tokens = Server::start(|request: &Request| match request.method.as_str() {
        "POST" => token_if(
            ["password&username=user&password=a%26b", "refresh_token=kept"].iter().any(|end| request.body.ends_with(end)),
        ),
        _ => RegistryResponse::new(405, ""),
    });
    let server = guarded_registry(&tokens);
    for login in [("user", "a&b"), ("", "kept")] {
        node_with(&[login]).pull(server.address).await.unwrap();
    }
}

#[tokio::test]
async fn the_password_does_not_follow_a_redirect() {
    let tokens = Server::start(|_| token_if(true));
    for target in [good_registry(), guarded_registry(&tokens)] {
        let address = target.address;
        let server = Server::start(move |request| match request.header("authorization") {
            RIGHT => RegistryResponse::new(307, "").header("location", format!("http://{address}{}", request.target)),
            _ => RegistryResponse::new(401, "").header("www-authenticate", "Basic realm=\"test\""),
        });
        node_with(&[("user", "right")]).pull(server.address).await.unwrap();
        let requests = [target.take_requests(), tokens.take_requests()].concat();
        assert!(requests.iter().all(|request| request.header("authorization") != RIGHT), "{requests:?}");
    }
}

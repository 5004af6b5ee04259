//! Who may impersonate whom. `parity/cases/authorization.yaml` has the identities that result.

use std::sync::Arc;

use http::Method;
use trireme_apiserver::RequestContext;

use crate::support::TestServer;

const USERS: &str = "impersonate core users ann";
const ON_NODES: &str =
    "impersonate-on:user-info:list,impersonate-on:serviceaccount:list,impersonate-on:arbitrary-node:list core nodes";
const ANY_USER_INFO: &str = "impersonate:user-info authentication.k8s.io *";
const OWN_NODE: &[&str] =
    &["impersonate-on:associated-node:list core nodes", "impersonate:associated-node authentication.k8s.io nodes"];

/// The rules of the caller, its headers, and a part of the refusal. Each request lists nodes, which all wanted users may do.
const CASES: &[(&[&str], &str, Option<&str>)] = &[
    (&[], "user=ann", Some("cannot impersonate-on:user-info:list resource \"nodes\"")),
    (&[USERS], "user=ann", None),
    (&[USERS], "user=bob", Some("")),
    (&[USERS], "user=ann uid=7", Some("")),
    (&[USERS, "impersonate authentication.k8s.io uids 7"], "user=ann uid=7", None),
    (&[USERS, "impersonate core groups a"], "user=ann group=a", None),
    (&[USERS, "impersonate core groups a"], "user=ann group=a group=system:masters", Some("")),
    (&[USERS, "impersonate authentication.k8s.io userextras/a/b c"], "user=ann extra-a%2fb=c", None),
    (&[USERS, "impersonate authentication.k8s.io userextras/a/b c"], "user=ann extra-a%2fb=c extra-a%2fb=d", Some("")),
    (&["impersonate core users"], "user=system:serviceaccount:n:a", Some("")),
    (&["impersonate core serviceaccounts a"], "user=system:serviceaccount:n:a", None),
    (
        &["impersonate core serviceaccounts a"],
        "user=system:serviceaccount:n:a group=b",
        Some("cannot impersonate resource \"groups\""),
    ),
    (&[ON_NODES], "user=ann", Some("cannot impersonate:user-info resource \"users\" in API group \"authentication.k8s.io\"")),
    (&[ANY_USER_INFO, "impersonate-on:user-info:get core nodes"], "user=ann", Some("cannot impersonate-on:user-info:list")),
    (&[ON_NODES, ANY_USER_INFO], "user=ann uid=7 group=a extra-a.io%2fb=c", None),
    (&[ON_NODES, ANY_USER_INFO], "user=ann group=system:masters", Some("impersonating the system:masters group is not allowed")),
    (&[ON_NODES, ANY_USER_INFO], "user=ann extra-a=c", Some("impersonating an invalid key in extra is not allowed")),
    (&[ON_NODES, ANY_USER_INFO], "user=system:node:n1 group=system:nodes", Some("cannot impersonate resource \"users\"")),
    (&[ON_NODES, ANY_USER_INFO], "user=system:serviceaccount:n:a", Some("cannot impersonate:serviceaccount")),
    (&[ON_NODES, "impersonate:serviceaccount authentication.k8s.io serviceaccounts a"], "user=system:serviceaccount:n:a", None),
    (&[ON_NODES, "impersonate:arbitrary-node authentication.k8s.io nodes n2"], "user=system:node:n2", None),
    (OWN_NODE, "user=system:node:n1", None),
    (OWN_NODE, "user=system:node:n2", Some("cannot impersonate-on:arbitrary-node:list")),
];

#[tokio::test]
async fn every_part_of_an_identity_needs_a_permission() {
    let server = TestServer::start().await;
    for user in ["ann", "bob", "system:serviceaccount:n:a"] {
        server.grant_rules(user, &["list core nodes"]).await;
    }
    for (number, (rules, wanted, refusal)) in CASES.iter().enumerate() {
        let mut caller = RequestContext::authenticated(format!("system:serviceaccount:n:caller-{number}"), []);
        Arc::make_mut(&mut caller.user).extra.insert("authentication.kubernetes.io/node-name".into(), vec!["n1".into()]);
        server.grant_rules(&caller.user.name, rules).await;
        let headers: Vec<String> = wanted.split(' ').map(|header| format!("impersonate-{header}")).collect();
        let headers: Vec<_> = headers.iter().map(|header| header.split_once('=').unwrap()).collect();
        let reply = server.send_as(caller, Method::GET, "/api/v1/nodes", &headers, "").await;
        assert_eq!(reply.code, if refusal.is_some() { 403 } else { 200 }, "{rules:?} {wanted}: {}", reply.message());
        assert!(reply.message().contains(refusal.unwrap_or_default()), "{rules:?} {wanted}: {}", reply.message());
    }
}

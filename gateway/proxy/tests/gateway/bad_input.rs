//! Clients that break the rules, and objects with random text.

use std::time::Duration;

use proptest::prelude::*;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use trireme_gateway::proxy::Limits;
use trireme_gateway_rules::table::{Filter, Item};

use crate::{
    lab::{Lab, yaml},
    objects::{expand, inputs},
};

const INGRESS: &str = "[{Ingress: i, paths: [/ Prefix v1], annotations: {proxy-body-size: 1k, proxy-send-timeout: 1}, spec: {tls: [{secretName: cert}]}}]";

async fn impatient_lab() -> Lab {
    let short = Duration::from_millis(500);
    Lab::with_limits(&yaml(INGRESS), Limits { handshake: short, idle: short, ..Limits::default() }).await
}

/// Everything that the gateway sends until it closes the connection.
async fn send_raw(lab: &Lab, port: u16, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(lab.address("ingress", port).unwrap()).await.unwrap();
    let mut response = Vec::new();
    drop(stream.write_all(bytes).await);
    drop(timeout(Duration::from_secs(30), stream.read_to_end(&mut response)).await.expect("the connection stays open"));
    String::from_utf8_lossy(&response).into_owned()
}

#[tokio::test]
async fn ambiguous_and_huge_requests_reach_no_backend() {
    let lab = impatient_lab().await;
    let huge = format!("x: {}\r\n\r\n", "a".repeat(70_000));
    let many = "x: y\r\n".repeat(1200) + "\r\n";
    let long_body = format!("transfer-encoding: chunked\r\n\r\n800\r\n{}\r\n0\r\n\r\n", "a".repeat(0x800));
    for (rest, code) in [
        ("content-length: 1\r\ncontent-length: 2\r\n\r\nab", 400),
        ("content-length: +1\r\n\r\na", 400),
        ("transfer-encoding: chunked, identity\r\n\r\n0\r\n\r\n", 400),
        ("transfer-encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 501),
        ("transfer-encoding : chunked\r\n\r\n0\r\n\r\n", 400),
        ("transfer-encoding: chunked\r\n\r\n1\na\r\n0\r\n\r\n", 400),
        ("host: b\r\n\r\n", 400),
        ("x: a\r\n b\r\n\r\n", 400),
        (&huge, 431),
        (&many, 431),
        (&long_body, 413),
    ] {
        let response = send_raw(&lab, 80, format!("POST / HTTP/1.1\r\nhost: a\r\n{rest}").as_bytes()).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {code}")), "{rest:.60?}: {response}");
    }
    assert!(send_raw(&lab, 80, b"CONNECT a:22 HTTP/1.1\r\nhost: a\r\n\r\n").await.starts_with("HTTP/1.1 405"));
    assert_eq!(*lab.backends["infra/v1"].seen.lock(), [""; 0]);
}

/// RFC 9112, 6.1.
#[tokio::test]
async fn no_request_hides_behind_a_length_beside_chunks() {
    let lab = impatient_lab().await;
    let hidden = "GET /hidden HTTP/1.1\r\nhost: a\r\n\r\n";
    let head = format!("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\ntransfer-encoding: chunked", hidden.len() + 5);
    let response = send_raw(&lab, 80, format!("{head}\r\n\r\n0\r\n\r\n{hidden}").as_bytes()).await;
    assert!(
        response.contains("Connection: close") && !response.contains("hidden") && response.contains("got 0 bytes"),
        "{response}"
    );
}

#[tokio::test]
async fn slow_clients_are_sent_away() {
    let lab = impatient_lab().await;
    let starts: [(u16, &[u8]); 6] = [
        (80, b""),
        (80, b"GET / HTTP/1.1\r\nhost: "),
        (80, b"PRI * HTTP/2.0\r\n"),
        (80, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
        (443, b""),
        (443, &[22, 3, 1, 2, 0, 1]),
    ];
    for (port, start) in starts {
        assert!(!send_raw(&lab, port, start).await.contains("backend"));
    }
    let stalled = send_raw(&lab, 80, b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 100\r\n\r\nab").await;
    assert!(stalled.starts_with("HTTP/1.1 504"), "{stalled}");
}

#[tokio::test]
async fn damaged_requests_and_handshakes_never_stop_the_proxy() {
    let lab = impatient_lab().await;
    let request =
        b"POST /a/%2e./b;c?d HTTP/1.1\r\nhost: [::1]:80\r\nconnection: upgrade,te\r\nte: trailers\r\ncookie: a=b\r\n\r\n"
            .to_vec();
    let mut hello = Vec::new();
    let config = trireme_transport::unverified_tls::client();
    rustls::ClientConnection::new(config.into(), "example.org".try_into().unwrap()).unwrap().write_tls(&mut hello).unwrap();
    let panics = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    let (counted, report) = (panics.clone(), std::panic::take_hook());
    std::panic::set_hook(Box::new(move |panic| {
        counted.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        report(panic);
    }));
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..1000 {
        let (port, mut bytes) = if round % 4 == 0 { (443, hello.clone()) } else { (80, request.clone()) };
        for _ in 0..random.random_range(1..4) {
            let position = random.random_range(0..bytes.len());
            bytes[position] = if random.random() { random.random() } else { bytes[random.random_range(0..bytes.len())] };
        }
        let mut stream = TcpStream::connect(lab.address("ingress", port).unwrap()).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        drop(timeout(Duration::from_millis(5), stream.read_u8()).await);
    }
    assert!(lab.ask("ingress GET https://example.org/").await.contains("backend v1"));
    assert_eq!(panics.load(std::sync::atomic::Ordering::Relaxed), 0);
}

#[tokio::test]
async fn a_huge_route_leaves_room_for_the_others() {
    let mut random = StdRng::seed_from_u64(1);
    let paths: Vec<String> = (0..1500).map(|_| (0..800).map(|_| format!("{:02x}", random.random::<u8>())).collect()).collect();
    let paths: Vec<String> = paths.iter().map(|path| format!("/{path} Prefix v2")).collect();
    let lab = Lab::with(&json!([{ "Ingress": "huge", "paths": paths }, { "Ingress": "small", "paths": ["/ Prefix v1"] }])).await;
    assert!(lab.report.contains(r#"omitted [Route(Source { kind: "Ingress", namespace: "infra", name: "huge" })]"#));
    assert!(lab.ask("ingress GET /").await.contains("backend v1"));
}

#[tokio::test]
async fn a_protected_route_that_does_not_fit_stays_closed() {
    let mut random = StdRng::seed_from_u64(1);
    let mut password = || (0..800).map(|_| format!("{:02x}", random.random::<u8>())).collect::<String>();
    let users: String = (0..1500).map(|number| format!("user-{number}:{{PLAIN}}{}\n", password())).collect();
    let lab = Lab::with(&json!([
        { "Secret": "users", "texts": { "auth": users } },
        { "Ingress": "huge", "paths": ["/admin Prefix v1"], "annotations": { "auth-type": "basic", "auth-secret": "users" } },
        { "Ingress": "open", "paths": ["/ Prefix v1"] },
    ]))
    .await;
    assert!(lab.ask("ingress GET /admin").await.contains("code 503"));
    assert!(lab.ask("ingress GET /").await.contains("backend v1"));
}

#[tokio::test]
async fn a_closed_route_that_does_not_fit_neither_removes_nor_opens_a_host() {
    let mut random = StdRng::seed_from_u64(1);
    let mut path = || (0..800).map(|_| format!("{:02x}", random.random::<u8>())).collect::<String>();
    let paths: Vec<String> = (0..1500).map(|_| format!("shop.test/{} Prefix w1", path())).collect();
    let huge = json!({ "Ingress": "web/huge", "paths": paths, "annotations": { "configuration-snippet": "deny all;" } });
    let wildcard = json!({ "Ingress": "web/wildcard", "paths": ["*.test/ Prefix w1"] });
    let shop = json!({ "Ingress": "shop", "paths": ["shop.test/ Prefix v1"] });
    for (objects, expected) in [(json!([shop, huge, wildcard]), "backend v1"), (json!([huge, wildcard]), "code 503")] {
        let lab = Lab::with(&objects).await;
        assert!(lab.report.contains("omitted [Route("), "the route fits");
        let response = lab.ask("ingress GET shop.test/cart").await;
        assert!(response.contains(expected), "{response}");
    }
}

#[tokio::test]
async fn rules_that_multiply_are_refused_before_they_are_copied() {
    let users: String = (0..20_000).map(|number| format!("user-{number}:{{PLAIN}}secret\n")).collect();
    let paths: Vec<String> = (0..20).map(|number| format!("/{number} Prefix v1")).collect();
    let filter = json!({ "type": "RequestHeaderModifier", "requestHeaderModifier": { "set": [{ "name": "a", "value": "b".repeat(60_000) }] } });
    let rule = json!({ "matches": vec![json!({}); 64], "filters": [filter] });
    let lab = Lab::with(&json!([
        { "Secret": "users", "texts": { "auth": users } },
        { "Ingress": "i", "paths": paths, "annotations": { "auth-type": "basic", "auth-secret": "users" } },
        { "HTTPRoute": "r", "spec": { "parentRefs": [{ "name": "same" }], "hostnames": ["a", "b", "c"], "rules": [rule] } },
    ]))
    .await;
    assert!(
        lab.report.contains("Ingress i: TooLarge") && lab.report.contains("r same: Accepted=False UnsupportedValue"),
        "{}",
        lab.report
    );
    assert!(lab.ask("ingress GET /1").await.contains("code 503"));
}

const ANNOTATIONS: &str = "rewrite-target use-regex backend-protocol proxy-body-size proxy-read-timeout whitelist-source-range enable-cors \
    cors-allow-origin cors-allow-headers affinity session-cookie-name session-cookie-path session-cookie-domain canary canary-weight \
    canary-by-cookie canary-by-header auth-type auth-secret auth-realm limit-rps auth-url auth-signin upstream-vhost \
    permanent-redirect app-root x-forwarded-prefix proxy-cookie-path proxy-redirect-from proxy-redirect-to mirror-target mirror-host \
    server-alias upstream-hash-by auth-cache-key auth-cache-duration auth-request-redirect ssl-ciphers";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn text_of_annotations_never_becomes_a_line_of_its_own(
        annotations in prop::collection::btree_map(
            prop::sample::select(ANNOTATIONS.split_whitespace().collect::<Vec<_>>()),
            r#"true|cookie|basic|(http://a.test)?(/|\$|1|9999999999|a|ä|İ|k|,|;|"|\r\n| |\(|\*|://){0,6}"#,
            0..12,
        ),
    ) {
        let class = json!({ "IngressClass": "trireme", "spec": { "controller": "trireme.io/gateway" } });
        let ingress = json!({ "Ingress": "i", "paths": ["/ Prefix v1"], "annotations": annotations });
        for item in trireme_gateway_rules::plan(&inputs(&[expand(&class, 0), expand(&ingress, 1)])).items {
            let Item::Host(host) = item else { continue };
            let Some(rule) = host.rules.first() else { continue };
            let filters: Vec<&Filter> = rule.filters.iter().filter(|filter| !matches!(filter, Filter::Cors(_))).collect();
            let text = json!([filters, rule.affinity]).to_string();
            prop_assert!(!text.contains("\\n"), "{}", text);
            let is_restricted = |filter: &Filter| matches!(filter, Filter::AllowSources(_) | Filter::Refuse(_));
            let has_ranges = annotations.get("whitelist-source-range").is_some_and(|text| text.contains(|it: char| !", \r\n".contains(it)));
            prop_assert!(!has_ranges || rule.filters.iter().any(is_restricted));
        }
    }
}

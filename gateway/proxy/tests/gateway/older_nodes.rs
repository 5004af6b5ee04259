//! During an upgrade, the nodes of release 0.3 serve the table of a newer leader. They see each rule without its field `actual`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use trireme_gateway_rules::shards;

use crate::lab::{Lab, yaml};

/// The variants of `Filter` in release 0.3.
const KNOWN: &str = "Refuse HttpsRedirect AllowSources DenySources RateLimit Cors BasicAuth BodyLimit RequestHeaders ResponseHeaders \
    Redirect Rewrite Mirror";

#[tokio::test]
async fn they_can_read_every_rule_and_open_none_that_they_cannot_protect() {
    let lab = Lab::with(&yaml(
        r#"
- {Ingress: plain, paths: ["plain.test/(.*) ImplementationSpecific v1"], annotations: {rewrite-target: /$1, enable-cors: true}}
- {Ingress: vhost, paths: [vhost.test/ Prefix v1], annotations: {upstream-vhost: inner, proxy-body-size: 1k}}
- {Ingress: auth, paths: [auth.test/ Prefix v1], annotations: {auth-url: "http://v2.infra.svc"}}
- {Ingress: mutual, paths: [mutual.test/ Prefix v1], annotations: {auth-tls-secret: cert}}
- {Ingress: variable, paths: [variable.test/ Prefix v1], annotations: {rewrite-target: /$host}}
- {Ingress: ahead, paths: ["ahead.test/admin(?!x) ImplementationSpecific v1"], annotations: {use-regex: true, allowlist-source-range: 10.0.0.0/8}}
"#,
    ))
    .await;
    let (stored, _) = shards::encode(lab.stored.clone()).unwrap();
    let items: Vec<Value> = serde_json::from_slice(&zstd::decode_all(&stored[..]).unwrap()).unwrap();
    let mut first_rules = BTreeMap::new();
    for host in items.iter().filter_map(|item| item.get("Host")) {
        let rules = host["rules"].as_array().unwrap();
        for filter in rules.iter().flat_map(|rule| rule["filters"].as_array().unwrap()) {
            assert!(
                filter.as_object().unwrap().keys().all(|name| KNOWN.split_whitespace().any(|known| known == name)),
                "{filter}"
            );
        }
        first_rules.insert(host["hostname"].as_str().unwrap(), &rules[0]);
    }
    assert_eq!(first_rules["plain.test"].get("actual"), None);
    assert_eq!(first_rules["vhost.test"]["filters"], json!([{ "BodyLimit": 1024 }]));
    for host in ["auth.test", "mutual.test", "variable.test", "ahead.test"] {
        assert_eq!(first_rules[host]["filters"], json!([{ "Refuse": 503 }]), "{host}");
    }
    assert_eq!(first_rules["ahead.test"]["matches"]["path"], json!({ "Regex": "(?i)^/admin" }));
}

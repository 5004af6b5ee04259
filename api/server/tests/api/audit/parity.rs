//! The requests in `requests.yaml` cause the events that kube-apiserver 1.36 wrote to `events.jsonl`. To record again, start one
//! with `policy.yaml` and `tokens.csv`, and set `TRIREME_RECORD_AUDIT` to its port on this machine, a colon, and the path of its
//! log.

use std::{fs, path::Path, time::Duration};

use http::Request;
use serde_json::Value;
use trireme_apiserver::TokenFile;
use trireme_schema::{json::Json, parse::parse_yaml, protobuf};

use super::{Audited, file, read_events};
use crate::support::CertificateAuthority;

/// Fields that differ from run to run.
const MASKED: [&str; 6] = ["requestReceivedTimestamp", "stageTimestamp", "creationTimestamp", "time", "uid", "resourceVersion"];

async fn send_all(port: &str) {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut config = kube::Config::new(format!("https://127.0.0.1:{port}").parse().expect("a URL"));
    config.accept_invalid_certs = true;
    let client = kube::Client::try_from(config).expect("a client");
    for (number, step) in parse_yaml(include_bytes!("requests.yaml")).expect("YAML").value.items().iter().enumerate() {
        let (method, path) = step["request"].text().split_once(' ').expect("a method and a path");
        let mut headers = step["headers"].clone();
        headers.set_default("content-type", "application/json");
        headers.set("user-agent", "parity/1");
        headers.set("audit-id", format!("step-{number:02}"));
        if step["token"] != "" {
            headers.set("authorization", format!("Bearer {}", step["token"].as_str().unwrap_or("admin")));
        }
        let body = match &step["body"] {
            body @ (Value::Null | Value::String(_)) => body.text().into(),
            body if headers["content-type"] == protobuf::MEDIA_TYPE => protobuf::encode(body).expect("a message"),
            body => body.to_string().into_bytes(),
        };
        let request = Request::builder().method(method).uri(path.replace('~', "/api/v1/namespaces/audit"));
        let request = headers.entries().fold(request, |request, (name, value)| request.header(name, value.text()));
        let response = client.send(request.body(body.into()).expect("a request")).await.expect("a response");
        assert_eq!(response.headers()["audit-id"], headers["audit-id"].text());
    }
}

fn mask(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(mask),
        Value::Object(fields) => {
            fields
                .iter_mut()
                .for_each(|(name, value)| if MASKED.contains(&name.as_str()) { *value = "*".into() } else { mask(value) });
        }
        _ => {}
    }
}

fn comparable(mut events: Vec<Value>) -> Vec<String> {
    events.retain(|event| event["auditID"].text().starts_with("step-"));
    events.sort_by_key(|event| event["auditID"].to_string());
    for event in &mut events {
        mask(event);
        // Trireme's lists name the kind of each item.
        for item in event.items_mut("responseObject.items") {
            item.remove_at("apiVersion");
            item.remove_at("kind");
        }
        // kube-apiserver writes its internal version here.
        if event.at("requestObject.kind") == "DeleteOptions" {
            event.remove_at("requestObject.apiVersion");
        }
    }
    events.iter().map(Value::to_string).collect()
}

#[tokio::test]
async fn events_are_those_of_kube_apiserver() {
    if let Some((port, log)) = std::env::var("TRIREME_RECORD_AUDIT").unwrap_or_default().split_once(':') {
        send_all(port).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        fs::write(file("events.jsonl"), comparable(read_events(Path::new(log))).join("\n") + "\n").expect("it is written");
    }
    let expected = fs::read_to_string(file("events.jsonl")).expect("recorded events");
    let audited = Audited::start(include_str!("policy.yaml"), |config| {
        let tokens = config.security.files.load(&file("tokens.csv"), TokenFile::parse).expect("tokens");
        config.security.authentication.token_file = Some(tokens);
    })
    .await;
    send_all(&audited.server.listen(&CertificateAuthority::new()).await.port().to_string()).await;
    let actual = comparable(audited.events(expected.lines().count()).await);
    let different = expected.lines().zip(actual).filter(|(expected, actual)| expected != actual);
    let report: String = different.map(|(expected, actual)| format!("\n- {expected}\n+ {actual}\n")).collect();
    assert!(report.is_empty(), "- kube-apiserver, + Trireme{report}");
}

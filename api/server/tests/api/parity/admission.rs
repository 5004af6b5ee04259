//! The same requests pass through each of many sets of webhooks and policies. The responses, their warnings and the reviews that
//! the webhooks get must match kube-apiserver's. Only digests are kept; record again to see a difference in full.

use std::{fs, time::Duration};

use serde_json::{Value, json};
use trireme_schema::{json::Json, parse::parse_yaml, patch::merge_patch};

use super::{
    compare::{comparable, differences},
    peer::Peer,
    sequences::digest,
    steps::Session,
};
use crate::support::{TestServer, webhook::Webhook};

/// A step that creates the object. A webhook is written as its path, and what it has besides the defaults.
fn creation(object: &Value, cases: &Value, webhook: &Webhook) -> Value {
    let mut object = object.clone();
    object.set_default("apiVersion", "admissionregistration.k8s.io/v1");
    object.set_default("metadata.name", "a");
    for (number, entry) in object.items_mut("webhooks").iter_mut().enumerate() {
        let mut whole = webhook.entry(&format!("hook{number}"), entry.remove_at("path").unwrap().text());
        whole.set("rules", cases["rules"].clone());
        *entry = merge_patch(&whole, entry).unwrap();
    }
    json!({ "create": object })
}

/// For each set, the responses to the requests.
async fn run(peer: Peer, cases: &Value, delay: Duration) -> Vec<Vec<Value>> {
    let webhook = Webhook::start().await;
    let mut session = Session::start(peer).await;
    let mut all = Vec::new();
    for step in cases["before"].items() {
        assert_eq!(session.step(step).await.0, 201, "{step}");
    }
    for set in cases["sets"].items() {
        let creations: Vec<Value> = set["objects"].items().iter().map(|object| creation(object, cases, &webhook)).collect();
        for step in cases["each"].items().iter().chain(&creations) {
            let (code, response) = session.step(step).await;
            assert_eq!(code, 201, "{response}");
        }
        tokio::time::sleep(delay).await;
        let mut responses = Vec::new();
        for request in cases["requests"].items() {
            let mut request = request.clone();
            request.set("as", json!({ "user": "ann", "group": ["testers"], "extra-team": "red" }));
            let (code, mut body) = session.step(&request).await;
            let warnings = body.remove_at("all-warnings");
            let mut reviews = std::mem::take(&mut *webhook.reviews.lock());
            let mut response = comparable(code, body);
            if set.has("wording") {
                response.remove_at("message");
                response.items_mut("causes").iter_mut().for_each(|cause| cause[2] = Value::Null);
            }
            // Kubernetes gives a Binding managed fields, although it is never stored.
            for binding in reviews.iter_mut().filter(|seen| seen.at("review.request.subResource") == "binding") {
                binding.remove_at("review.request.object.metadata.managedFields");
            }
            reviews.iter_mut().for_each(|review| *review = comparable(200, review.take())["object"].take());
            // Both servers call a webhook again when they repeat a write.
            reviews.dedup();
            response.set("reviews", reviews);
            response.set("warnings", warnings);
            responses.push(response);
        }
        all.push(responses);
        for creation in &creations {
            session.step(&json!({ "use": creation["create"] })).await;
            assert_eq!(session.step(&json!({ "delete": {} })).await.0, 200);
        }
        tokio::time::sleep(delay).await;
        for path in cases["collections"].texts() {
            session.step(&json!({ "request": format!("DELETE {path}?labelSelector=!kept&gracePeriodSeconds=0") })).await;
        }
        webhook.reviews.lock().clear();
    }
    all
}

#[tokio::test]
async fn webhooks_and_policies() {
    let dir = std::env::current_dir().unwrap().join("tests/api/parity");
    let cases = parse_yaml(&fs::read(dir.join("cases/admission.yaml")).expect("cases")).expect("YAML").value;
    let (path, mut in_full) = (dir.join("answers/admission.txt"), Vec::new());
    if let Some(reference) = Peer::reference().await {
        // kube-apiserver reads its policies once a second.
        in_full = run(reference, &cases, Duration::from_millis(1500)).await;
        let lines = in_full.iter().map(|responses| responses.iter().map(digest).collect::<Vec<_>>().join(" ") + "\n");
        fs::write(&path, lines.collect::<String>()).expect("the responses are written");
    }
    let recorded = fs::read_to_string(path).expect("recorded responses");
    let (sets, requests) = (cases["sets"].items(), cases["requests"].items());
    assert_eq!(recorded.split_whitespace().count(), sets.len() * requests.len(), "record the responses again");

    let (server, mut report) = (TestServer::start().await.leading_without_controllers(), String::new());
    for (number, (responses, line)) in
        run(Peer(server.client()), &cases, Duration::ZERO).await.iter().zip(recorded.lines()).enumerate()
    {
        for (at, _) in line.split(' ').enumerate().filter(|(at, expected)| digest(&responses[*at]) != *expected) {
            let found =
                in_full.get(number).map(|real| differences(&json!({}), real[at].clone(), responses[at].clone()).join("\n  "));
            report += &format!(
                "\n{}, step {}: {:.100}\n  {}",
                sets[number]["name"],
                at + 1,
                requests[at].to_string(),
                found.unwrap_or_default()
            );
        }
    }
    assert!(report.is_empty(), "- kube-apiserver, + Trireme{report}");
}

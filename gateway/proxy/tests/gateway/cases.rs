//! Runs the cases of `tests/cases/`. `base.yaml` says how to read them.

use serde_json::Value;

use crate::lab::{Lab, yaml};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The parts of `expected` that the text lacks, or has although they start with `!`.
fn misses<'a>(text: &str, expected: &'a Value) -> Vec<&'a str> {
    let is_met = |part: &str| part.strip_prefix('!').map_or_else(|| text.contains(part), |absent| !text.contains(absent));
    expected.as_str().unwrap().split(" | ").filter(|part| !is_met(&part.replace('$', "\n"))).collect()
}

/// Returns how many cases there are.
async fn run(text: &str) -> usize {
    let cases = yaml(text);
    let mut failures = Vec::new();
    for (name, case) in cases.as_object().unwrap() {
        let mut lab = Lab::with(&Value::Null).await;
        for step in std::iter::once(case).chain(list(&case["then"])) {
            assert!(!list(&step["status"]).is_empty() || !list(&step["requests"]).is_empty(), "{name} checks nothing");
            lab.apply(&step["objects"]).await;
            let missed: Vec<&str> = list(&step["status"]).iter().flat_map(|line| misses(&lab.report, line)).collect();
            if !missed.is_empty() {
                failures.push(format!("{name}: {missed:?} in\n{}", lab.report));
            }
            for request in list(&step["requests"]) {
                let mut answers = Vec::new();
                for _ in 0..request[2].as_u64().unwrap_or(1) {
                    answers.push(lab.ask(request[0].as_str().unwrap()).await);
                }
                let summary = summary(&answers);
                if !misses(&summary, &request[1]).is_empty() {
                    failures.push(format!("{name}: {request} gets\n{summary}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    cases.as_object().unwrap().len()
}

/// Of several answers, how many have each code and each backend.
fn summary(answers: &[String]) -> String {
    if let [only] = answers {
        return only.clone();
    }
    let lines: Vec<&str> =
        answers.iter().flat_map(|it| it.lines()).filter(|it| it.starts_with("code ") || it.starts_with("backend ")).collect();
    let counted = lines.iter().map(|line| format!("\n{} times {line}\n", lines.iter().filter(|other| *other == line).count()));
    counted.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

#[tokio::test]
async fn what_the_core_tests_of_the_profile_gateway_http_demand() {
    assert_eq!(run(include_str!("../cases/gateway_core.yaml")).await, 37);
}

#[tokio::test]
async fn the_rest_of_the_gateway_api() {
    run(include_str!("../cases/gateway_extended.yaml")).await;
}

#[tokio::test]
async fn ingresses_and_their_annotations() {
    run(include_str!("../cases/ingress.yaml")).await;
}

#[tokio::test]
async fn what_one_namespace_can_do_to_another() {
    run(include_str!("../cases/namespaces.yaml")).await;
}

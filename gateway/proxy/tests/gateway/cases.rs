//! Runs the cases of `tests/cases/`. `base.yaml` says how to read them.

use serde_json::Value;

use crate::lab::{Lab, until, yaml};

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The parts of `expected` that the text lacks, or has although they start with `!`.
fn misses<'a>(text: &str, expected: &'a Value) -> Vec<&'a str> {
    let is_met = |part: &str| part.strip_prefix('!').map_or_else(|| text.contains(part), |absent| !text.contains(absent));
    expected.as_str().unwrap().split(" | ").filter(|part| !is_met(&part.replace('$', "\n"))).collect()
}

/// The Services whose requests the response lists too.
const WATCHED: [&str; 3] = ["auth", "mirror", "app/auth"];

async fn observe(lab: &Lab, request: &str, expected: &Value) -> String {
    let watched = || lab.backends.iter().filter(|(key, _)| WATCHED.contains(&key.trim_start_matches("infra/")));
    watched().for_each(|(_, backend)| backend.seen.lock().clear());
    let mut response = lab.ask(request).await;
    if expected.as_str().unwrap().split(" | ").any(|part| part.starts_with("mirror saw")) {
        until("the mirror has its copy", || !lab.backends["infra/mirror"].seen.lock().is_empty()).await;
    }
    for (key, backend) in watched() {
        for line in backend.seen.lock().iter().flat_map(|seen| seen.lines().skip(1)) {
            response += &format!("{} saw {}\n", key.split_once('/').unwrap().1, line.trim_start_matches("got "));
        }
    }
    response
}

/// Returns how many cases there are, and how many requests they have.
async fn run(text: &str) -> (usize, usize) {
    let cases = yaml(text);
    let mut requests = 0;
    let mut failures = Vec::new();
    for (name, case) in cases.as_object().unwrap() {
        let mut lab = Lab::with(&Value::Null).await;
        for step in std::iter::once(case).chain(list(&case["then"])) {
            assert!(!list(&step["status"]).is_empty() || !list(&step["requests"]).is_empty(), "{name} checks nothing");
            if let Some(settings) = step.get("settings") {
                lab.configure(settings).await;
            }
            lab.apply(&step["objects"]).await;
            requests += list(&step["requests"]).len();
            let missed: Vec<&str> = list(&step["status"]).iter().flat_map(|line| misses(&lab.report, line)).collect();
            if !missed.is_empty() {
                failures.push(format!("{name}: {missed:?} in\n{}", lab.report));
            }
            for request in list(&step["requests"]) {
                let mut responses = Vec::new();
                for _ in 0..request[2].as_u64().unwrap_or(1) {
                    responses.push(observe(&lab, request[0].as_str().unwrap(), &request[1]).await);
                }
                let summary = summary(&responses);
                if !misses(&summary, &request[1]).is_empty() {
                    failures.push(format!("{name}: {request} gets\n{summary}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    (cases.as_object().unwrap().len(), requests)
}

/// Of several responses, how many have each code and each backend.
fn summary(responses: &[String]) -> String {
    if let [only] = responses {
        return only.clone();
    }
    let lines: Vec<&str> =
        responses.iter().flat_map(|it| it.lines()).filter(|it| it.starts_with("code ") || it.starts_with("backend ")).collect();
    let counted = lines.iter().map(|line| format!("\n{} times {line}\n", lines.iter().filter(|other| *other == line).count()));
    counted.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

#[tokio::test]
async fn what_the_core_tests_of_the_profile_gateway_http_demand() {
    assert_eq!(run(include_str!("../cases/gateway_core.yaml")).await.0, 37);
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

#[tokio::test]
async fn what_ingress_nginx_does() {
    let (paths, tls, access, backends, settings) = tokio::join!(
        run(include_str!("../cases/ingress_nginx/paths.yaml")),
        run(include_str!("../cases/ingress_nginx/tls.yaml")),
        run(include_str!("../cases/ingress_nginx/access.yaml")),
        run(include_str!("../cases/ingress_nginx/backends.yaml")),
        run(include_str!("../cases/ingress_nginx/settings.yaml")),
    );
    let requests = paths.1 + tls.1 + access.1 + backends.1 + settings.1;
    assert!(requests >= 300, "{requests}");
}

//! Runs a selection of the cases on one node, and compares or records their responses.

use std::{collections::BTreeSet, env, fs, process::Command, time::Duration};

use futures::{StreamExt, stream};
use regex::Regex;
use serde_json::Value;
use tokio::time::Instant;
use trireme_tests::{
    cluster::{Cluster, Pods},
    wait::until,
};

use crate::{
    api::Api,
    case::{self, Base, Case},
    grpc_health,
    node::{self, Node, NodeKind},
    registry::Storage,
    responses,
    steps::{self, Context},
};

const CASES_AT_ONCE: u64 = 24;
/// containerd needs more processor time and more syncs for a pod. With more pods, statuses and events come too late.
const CASES_AT_ONCE_WITH_CONTAINERD: u64 = 10;
const STEP_TIMEOUT_SECONDS: u64 = 60;
/// A slow case prints its time, so that it can be made faster or marked.
const REPORTED_DURATION: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Without the cases that are marked as slow.
    Quick,
    All,
}

pub async fn run(kind: NodeKind, selection: Selection) {
    let base: Base = case::read_yaml(&case::dir().join("base.yaml"));
    let all = case::load();
    let mut recorded = responses::load();
    let is_recording = kind == NodeKind::Kubelet && env::var_os("TRIREME_RECORD").is_some();

    node::enter_machine();
    let cases = select(&all, &base, kind, selection);
    let cluster = Cluster::start_with(Pods::Hollow, 0, &["--masters", "1"]);
    let dir = cluster.dir().join("parity");
    fs::create_dir(&dir).unwrap();
    let storage = Storage::create(&dir, &base.image);
    let node = Node::start(kind, &cluster, &dir);
    let context = Context {
        api: Api::watch(cluster.client("master-1").await),
        node: &node,
        storage,
        kubeconfig: cluster.kubeconfig(),
        masks: base.masks.iter().map(|(pattern, replacement)| (Regex::new(pattern).unwrap(), replacement.clone())).collect(),
        timeout: Duration::from_secs(setting("TRIREME_STEP_TIMEOUT", STEP_TIMEOUT_SECONDS)),
    };
    tokio::spawn(grpc_health::serve(node::ADDRESS));
    warm_up(&context).await;

    let runs = cases.iter().map(|case| {
        let expected = if is_recording { None } else { Some(case.expected(kind, recorded.get(&case.name))) };
        response_or_failure(&context, case, expected)
    });
    let at_once = if kind == NodeKind::Embedded { CASES_AT_ONCE } else { CASES_AT_ONCE_WITH_CONTAINERD };
    let at_once = usize::try_from(setting("TRIREME_CASES_AT_ONCE", at_once)).unwrap();
    let results: Vec<(&Case, Option<Vec<String>>)> = stream::iter(runs).buffer_unordered(at_once).collect().await;

    let failed: Vec<&str> =
        results.iter().filter(|(_, response)| response.is_none()).map(|(case, _)| case.name.as_str()).collect();
    if is_recording {
        recorded = responses::load();
        recorded.extend(results.iter().filter_map(|(case, response)| Some((case.name.clone(), response.clone()?))));
        responses::save(&all, &recorded);
    }
    eprintln!("{} of {} cases passed on {kind:?}.", cases.len() - failed.len(), cases.len());
    assert!(failed.is_empty(), "these cases failed: {}", failed.join(","));
}

/// Runs a case. Returns its response, or prints why it failed.
async fn response_or_failure<'a>(
    context: &Context<'_>,
    case: &'a Case,
    expected: Option<Result<Vec<String>, String>>,
) -> (&'a Case, Option<Vec<String>>) {
    let expected = expected.map(|lines| lines.unwrap_or_else(|error| vec![error]));
    let start = Instant::now();
    let (found, is_complete) = steps::run(context, case, expected.as_deref()).await;
    if is_complete && !found.is_empty() && expected.as_ref().is_none_or(|expected| *expected == found) {
        if start.elapsed() > REPORTED_DURATION && !case.slow {
            eprintln!("{} took {} s", case.name, start.elapsed().as_secs());
        }
        return (case, Some(found));
    }
    eprint!("FAILED {}/{}\n{}", case.subject, case.name, responses::difference(&expected.unwrap_or_default(), &found));
    (case, None)
}

/// The cases to run, the slow ones first. Prints those that this machine or node cannot run.
fn select<'a>(all: &'a [Case], base: &Base, kind: NodeKind, selection: Selection) -> Vec<&'a Case> {
    let names = env::var("TRIREME_CASES").unwrap_or_default();
    let is_named = |case: &Case| names.split(',').any(|name| case.subject == name || case.name.starts_with(name));
    let is_met = |script: &str| Command::new("sh").args(["-c", script]).output().unwrap().status.success();
    let met: BTreeSet<&String> = base.needs.iter().filter(|(_, script)| is_met(script)).map(|(need, _)| need).collect();
    let mut cases = Vec::new();
    for case in all.iter().filter(|case| is_named(case)) {
        if let Some(need) = case.needs.iter().find(|need| !met.contains(need)) {
            assert!(base.needs.contains_key(need), "{}: base.yaml has no need `{need}`", case.name);
            eprintln!("Left out {}: it needs {need}.", case.name);
        } else if case.upstream.is_some() && kind == NodeKind::Kubelet {
            eprintln!("Left out {}: its response comes from upstream's source.", case.name);
        } else if case.slow && selection == Selection::Quick {
            eprintln!("Left out {}: it is slow.", case.name);
        } else {
            cases.push(case);
        }
    }
    assert!(!cases.is_empty(), "TRIREME_CASES={names} names no case that can run here");
    cases.sort_by_key(|case| (!case.slow, case.steps.is_empty()));
    cases
}

/// Waits for the node, and runs a first pod, so that every case finds the base image on the node.
async fn warm_up(context: &Context<'_>) {
    until("the node is Ready", context.timeout, || async {
        let node: Value = context.api.get(&format!("/api/v1/nodes/{}", context.node.name)).await?.parse().unwrap();
        let conditions = &node["status"]["conditions"];
        let mut all = conditions.as_array().into_iter().flatten();
        let is_ready = all.any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        if is_ready && node["spec"]["taints"][0].is_null() { Ok(()) } else { Err(conditions.to_string()) }
    })
    .await;
    let show = Some(vec!["status".to_owned(), "logs".to_owned()]);
    let case = Case { name: "warm-up".to_owned(), run: Some("echo hello".to_owned()), show, ..Case::default() };
    let expected = ["pod: Succeeded", "main: exited with 0, Completed", "main logs: hello"].map(str::to_owned);
    let (found, _) = steps::run(context, &case, Some(&expected)).await;
    assert_eq!(found, expected, "{:?}", context.api.seen(&case.name).events);
}

fn setting(variable: &str, default: u64) -> u64 {
    env::var(variable).map_or(default, |text| text.parse().unwrap_or_else(|error| panic!("{variable}: {error}")))
}

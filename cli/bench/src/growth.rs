//! How the masters' CPU time grows with the number of CustomResourceDefinitions, namespaces and endpoints of one Service.
//!
//! Each size gets a new cluster. Objects are created one after another, so that the masters can batch nothing for them. The time
//! is counted until the controllers have finished, less what the idle cluster uses in as much time.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use http::{Method, Request, header};
use kube::Client;
use nix::unistd::Pid;
use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_output::say;

use crate::{
    cpu::cpu_seconds,
    measured_cluster::{MeasuredCluster, binary},
    stopwatch::now,
};

const IDLE_SAMPLE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_secs(1);
const FINISH_TIMEOUT: Duration = Duration::from_secs(600);
/// Operators bring their CRDs in groups of about this size.
const CRDS_PER_GROUP: usize = 10;
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

#[derive(Debug, Args)]
pub struct GrowthArgs {
    /// What to create [default: all].
    #[arg(value_enum)]
    subjects: Vec<Subject>,
    /// The binary to measure [default: bin/trireme].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[arg(long, value_name = "PORT", default_value_t = 21443)]
    port_base: u16,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Subject {
    #[value(name = "definitions")]
    Crds,
    Namespaces,
    Endpoints,
}

impl Subject {
    fn small_size(self) -> usize {
        match self {
            Self::Crds => 100,
            Self::Namespaces => 200,
            Self::Endpoints => 500,
        }
    }
}

/// Measures and prints a table.
pub fn run(args: &GrowthArgs) -> Result<()> {
    let subjects = if args.subjects.is_empty() { Subject::value_variants() } else { &args.subjects };
    let runtime = tokio::runtime::Runtime::new()?;
    for &subject in subjects {
        let measure = |size: usize| {
            let dir = std::env::temp_dir().join(format!("trireme-bench-{}", std::process::id()));
            let cluster = MeasuredCluster::start(binary(args.binary.as_ref())?, dir, args.port_base, 0, "none")?;
            runtime.block_on(measure_cpu_seconds(&cluster, subject, size))
        };
        let small = subject.small_size();
        let large = 10 * subject.small_size();
        let few = measure(small)?;
        let many = measure(large)?;
        say!("{subject:?}: {small} cost {few:.2} s, {large} cost {many:.2} s: {:.1} times as much", many / few);
    }
    Ok(())
}

async fn measure_cpu_seconds(cluster: &MeasuredCluster, subject: Subject, size: usize) -> Result<f64> {
    let masters: Vec<Pid> = cluster.wait_until_healthy()?.iter().filter_map(|it| it.process.pid).map(Pid::from_raw).collect();
    let used = || masters.iter().copied().map(cpu_seconds).sum::<Result<f64>>();
    let client = cluster.client().await?;
    sleep(IDLE_SAMPLE).await;
    let before_idle = used()?;
    sleep(IDLE_SAMPLE).await;
    let before = used()?;
    let started = now();
    let idle_rate = (before - before_idle) / IDLE_SAMPLE.as_secs_f64();
    for number in 0..size {
        create(&client, subject, number).await?;
    }
    // The checks come after the masters have become quiet, so that they are not counted.
    loop {
        let earlier = used()?;
        sleep(POLL).await;
        let after = used()?;
        let elapsed = started.elapsed();
        let is_quiet = after - earlier < (2.0 * idle_rate + 0.02) * POLL.as_secs_f64();
        if is_quiet && count_finished(&client, subject).await? == size {
            return Ok(after - before - idle_rate * elapsed.as_secs_f64());
        }
        ensure!(elapsed < FINISH_TIMEOUT, "the masters have not finished {size} of {subject:?} in {FINISH_TIMEOUT:?}");
    }
}

async fn create(client: &Client, subject: Subject, number: usize) -> Result<()> {
    let name = format!("growth{number}");
    match subject {
        Subject::Crds => {
            let group = format!("g{}.example.com", number / CRDS_PER_GROUP);
            let schema = json!({ "type": "object", "properties": { "spec": { "type": "object" } } });
            let version = json!({ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema } });
            let names = json!({ "plural": name, "kind": format!("Kind{number}") });
            let spec = json!({ "group": group, "scope": "Namespaced", "names": names, "versions": [version] });
            let crd = json!({ "metadata": { "name": format!("{name}.{group}") }, "spec": spec });
            send(client, Method::POST, CRDS, &crd).await
        }
        Subject::Namespaces => send(client, Method::POST, "/api/v1/namespaces", &json!({ "metadata": { "name": name } })).await,
        Subject::Endpoints => create_ready_pod(client, &name, number).await,
    }
}

/// The benchmark plays the node's part, and the first pod brings the Node and the Service.
async fn create_ready_pod(client: &Client, name: &str, number: usize) -> Result<()> {
    let labels = json!({ "app": "growth" });
    if number == 0 {
        send(client, Method::POST, "/api/v1/nodes", &json!({ "metadata": { "name": "growth" } })).await?;
        let service = json!({ "metadata": { "name": "growth" }, "spec": { "selector": labels, "ports": [{ "port": 80 }] } });
        send(client, Method::POST, "/api/v1/namespaces/default/services", &service).await?;
    }
    let containers = json!([{ "name": "app", "image": "app" }]);
    let spec = json!({ "nodeName": "growth", "tolerations": [{ "operator": "Exists" }], "containers": containers });
    let pods = "/api/v1/namespaces/default/pods";
    send(client, Method::POST, pods, &json!({ "metadata": { "name": name, "labels": labels }, "spec": spec })).await?;
    let address = format!("10.244.{}.{}", number / 250, 1 + number % 250);
    let status = json!({ "phase": "Running", "podIP": address, "conditions": [{ "type": "Ready", "status": "True" }] });
    send(client, Method::PATCH, &format!("{pods}/{name}/status"), &json!({ "status": status })).await
}

/// How many CRDs are established, namespaces have their service account, or pods are in EndpointSlices.
async fn count_finished(client: &Client, subject: Subject) -> Result<usize> {
    let path = match subject {
        Subject::Crds => CRDS,
        Subject::Namespaces => "/api/v1/serviceaccounts",
        Subject::Endpoints => "/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name%3Dgrowth",
    };
    let list: Value = client.request(Request::get(path).body(Vec::new())?).await?;
    Ok(list["items"].as_array().into_iter().flatten().map(|item| count_in(item, subject)).sum())
}

/// How many of the created objects one item of the list accounts for.
fn count_in(item: &Value, subject: Subject) -> usize {
    match subject {
        Subject::Crds => {
            let mut conditions = item["status"]["conditions"].as_array().into_iter().flatten();
            usize::from(conditions.any(|it| it["type"] == "Established" && it["status"] == "True"))
        }
        Subject::Namespaces => usize::from(item["metadata"]["namespace"].as_str().is_some_and(|it| it.starts_with("growth"))),
        Subject::Endpoints => item["endpoints"].as_array().map_or(0, Vec::len),
    }
}

async fn send(client: &Client, method: Method, path: &str, body: &Value) -> Result<()> {
    let media_type = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header(header::CONTENT_TYPE, media_type);
    client.request_text(request.body(body.to_string().into_bytes())?).await.with_context(|| format!("cannot write {path}"))?;
    Ok(())
}

//! Measures network policies in a cluster with many of them and many pods: how soon a change is in force, and what a connection
//! costs. Two pods are real. The others are objects with addresses, on nodes that do not exist.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Result, ensure};
use clap::Args;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use trireme_output::say;

use super::{
    CONNECTIONS, PAUSE,
    api::{Api, PORT},
    pod::Pod,
};
use crate::{
    measured_cluster::{IMAGE, MeasuredCluster, binary},
    stopwatch::{median, now},
};

/// Each namespace has one policy for each of this many applications. All policies of `default` select the server, and together
/// they name all pods.
const APPLICATIONS: u32 = 10;
const PODS_PER_NODE: u32 = 100;
const POLICY: &str = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/from-0";

/// Sets the group that a policy allows, or that the client is in.
type Change<'a> = &'a dyn Fn(&str) -> Result<()>;

#[derive(Debug, Args)]
pub struct PoliciesArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    policies: u32,
    #[arg(long, value_name = "COUNT", default_value_t = 10_000)]
    pods: u32,
    /// How often each change is made.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    times: u32,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 22443)]
    port_base: u16,
}

pub fn run(args: &PoliciesArgs) -> Result<()> {
    ensure!(args.times > 0 && args.policies >= APPLICATIONS, "nothing to measure with fewer than {APPLICATIONS} policies");
    let flags = ["--disable", "pod-garbage-collector"];
    let cluster = MeasuredCluster::start_with_containers(binary(args.binary.as_ref())?, args.port_base, &flags)?;
    let runtime = Runtime::new()?;
    let api = Api(runtime.block_on(cluster.client())?);
    let start = |role: &str, node: &str| {
        let name = format!("{role}-{}", std::process::id());
        Pod::find(name.clone(), runtime.block_on(api.start_pod(&name, node))?)
    };
    let server = start("server", "node-3")?;
    let client = start("client", "node-1")?;
    server.serve(PORT)?;
    client.serve(PORT)?;
    let addresses = [server.address, client.address].map(|address| SocketAddr::new(address, PORT));
    let label = |group: &str| {
        let patch = json!({ "metadata": { "labels": { "group": group } } });
        runtime.block_on(api.patch(&format!("/api/v1/namespaces/default/pods/{}", client.name), &patch))
    };
    let allow = |group: &str| runtime.block_on(api.patch(POLICY, &json!({ "spec": { "ingress": [from_group(group)] } })));
    label("0")?;
    runtime.block_on(create_pods(&api, args))?;
    let without = client.connect_alternately(addresses, CONNECTIONS)?;
    runtime.block_on(create_policies(&api, args, &server.name))?;

    say!("{} policies, {} pods\n\nuntil a change is in force, ms     median    worst", args.policies, args.pods);
    let changes: [(&str, Change<'_>); 2] = [("of a policy", &allow), ("of a label on another node", &label)];
    for (what, change) in changes {
        let mut times = Vec::new();
        for _ in 0..args.times {
            change("none")?;
            client.wait_until_dropped(addresses[0])?;
            std::thread::sleep(PAUSE);
            let began = now();
            change("0")?;
            client.wait_until_connected(addresses[0])?;
            times.push(began.elapsed());
        }
        let worst = times.iter().max().copied().unwrap_or_default();
        say!("{what:<32} {:>8} {:>8}", median(&times).unwrap_or_default().as_millis(), worst.as_millis());
    }
    // A connection of the client to itself passes no rule, and shows how fast the machine is at the moment.
    let with = client.connect_alternately(addresses, CONNECTIONS)?;
    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    say!("\nCPU for a connection, µs     to the server    to itself    ratio");
    for (what, [server, itself]) in [("without policies", without), ("with policies", with)] {
        say!(
            "{what:<28} {:>13.1} {:>12.1} {:>8.2}",
            micros(server.cpu),
            micros(itself.cpu),
            server.cpu.div_duration_f64(itself.cpu)
        );
    }
    Ok(())
}

fn namespace(number: u32) -> String {
    if number == 0 { "default".to_owned() } else { format!("team-{number}") }
}

fn from_group(group: &str) -> Value {
    json!({ "from": [{ "namespaceSelector": {}, "podSelector": { "matchLabels": { "group": group } } }], "ports": [{ "port": PORT }] })
}

async fn create_pods(api: &Api, args: &PoliciesArgs) -> Result<()> {
    let namespaces = args.policies.div_ceil(APPLICATIONS);
    for number in 1..namespaces {
        api.create("/api/v1/namespaces", &json!({ "metadata": { "name": namespace(number) } })).await?;
    }
    // Until each has its service account.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let create = async |number: u32| {
        let path = format!("/api/v1/namespaces/{}/pods", namespace(number % namespaces));
        let labels = json!({ "group": (number / namespaces % APPLICATIONS).to_string() });
        let spec = json!({ "nodeName": format!("absent-{}", number / PODS_PER_NODE), "containers": [{ "name": "idle", "image": IMAGE }] });
        api.create(&path, &json!({ "metadata": { "name": format!("pod-{number}"), "labels": labels }, "spec": spec })).await?;
        let address = Ipv4Addr::from(u32::from(Ipv4Addr::new(198, 18, 0, 1)) + number);
        api.patch(
            &format!("{path}/pod-{number}/status"),
            &json!({ "status": { "podIP": address, "podIPs": [{ "ip": address }] } }),
        )
        .await
    };
    stream::iter(0..args.pods).map(create).buffer_unordered(32).try_collect().await
}

async fn create_policies(api: &Api, args: &PoliciesArgs, server: &str) -> Result<()> {
    for number in 0..args.policies {
        let group = (number % APPLICATIONS).to_string();
        let selected = if number < APPLICATIONS { json!({ "app": server }) } else { json!({ "group": group }) };
        let spec = json!({ "podSelector": { "matchLabels": selected }, "ingress": [from_group(&group)] });
        let path = format!("/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies", namespace(number / APPLICATIONS));
        api.create(&path, &json!({ "metadata": { "name": format!("from-{group}") }, "spec": spec })).await?;
    }
    Ok(())
}

//! Finds what a binary offers to scripts, one fact on each line: commands, flags with their variables, values and defaults,
//! settings, fields of JSON, exit codes, routes and metrics.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use regex::Regex;
use serde_json::Value;
use trireme_tests::cluster::{Cluster, Pods};

type Facts = BTreeSet<String>;

const MASTER: &str =
    "master --name m --zone z --data-dir d --pki-dir p --cluster-id c --initial-members m=a:1 --advertise-api 127.0.0.1:1";
const NODE: &str = "node --name n --zone z --data-dir d --pki-dir p --masters m:1 --address 127.0.0.1";
const WITH_JSON: [&str; 6] = ["version", "status", "member list", "certs status", "store hash", "snapshot status FILE"];
const WITH_EXIT_CODES: [&str; 8] = [
    "status --no-such-flag",
    "status --output xml",
    "up --masters 2",
    "kill no-such-process",
    "start master-1",
    "member remove no-such-member",
    "snapshot status /dev/null",
    "image load /dev/null --name a",
];
const API_PATHS: [&str; 5] =
    ["/trireme/v1/status", "/livez/ping", "/readyz/etcd", "/openapi/v3/api/v1", "/api/v1/componentstatuses"];
const ETCD_PATHS: [&str; 3] = ["/health", "/version", "/metrics"];
const NODE_PATHS: [&str; 6] = ["/healthz", "/pods", "/metrics", "/metrics/resource", "/metrics/cadvisor", "/stats/summary"];
/// In the ports of a local cluster.
const ETCD_PORT_OFFSET: u16 = 300;
const NODE_PORT_OFFSET: u16 = 201;
const ZONE_POLLS: u32 = 300;
const ZONE_POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn of(binary: &Path, makefile: &str) -> Facts {
    let targets = Regex::new(r"(?m)^([a-z-]+):.*## ").unwrap();
    let mut facts: Facts = targets.captures_iter(makefile).map(|target| format!("make {}", &target[1])).collect();
    add_command(binary, "", &mut facts);
    for process in [MASTER, NODE] {
        let settings = text(&run(binary, &format!("config {process}")));
        let names =
            settings.lines().filter(|line| line.starts_with(char::is_alphabetic)).filter_map(|line| line.split(':').next());
        facts.extend(names.map(|name| format!("setting {} {name}", process.split(' ').next().unwrap())));
    }
    let cluster = Cluster::start_binary(binary.to_owned(), Pods::Hollow, 1, &[]);
    wait_for_zones(&cluster);
    add_results(binary, &cluster, &mut facts);
    add_routes(&cluster, &mut facts);
    facts
}

/// `status` shows the fields of a zone only after the leader has written them. The first releases show no zones.
fn wait_for_zones(cluster: &Cluster) {
    for _ in 0..ZONE_POLLS {
        let status = cluster.status();
        let is_complete = |zone: &Value| !zone["masters"][0].is_null() && !zone["conditions"][0].is_null();
        if status["zones"].as_array().is_none_or(|zones| zones.iter().any(is_complete)) {
            return;
        }
        std::thread::sleep(ZONE_POLL_INTERVAL);
    }
    panic!("the cluster shows no zone: {}", cluster.status());
}

fn run(binary: &Path, words: &str) -> Output {
    Command::new(binary).args(words.split_whitespace()).env("COLUMNS", "1000").output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Reads the short help of a command, and of all below it.
fn add_command(binary: &Path, command: &str, facts: &mut Facts) {
    let help = text(&run(binary, &format!("{command} -h")));
    let flag = Regex::new(r"^  (?:(-\w), |    )(--[a-z-]+)").unwrap();
    let detail = Regex::new(r"\[env: (\w+)=|\[possible values: ([^]]+)]|\[default: ([^] ]+)]").unwrap();
    let mut current = String::new();
    for line in help.lines() {
        if let Some(found) = flag.captures(line) {
            current = format!("flag {} {}", command.trim(), &found[2]);
            facts.insert(current.clone());
            facts.extend(found.get(1).map(|short| format!("{current} short {}", short.as_str())));
        }
        for found in detail.captures_iter(line).filter(|_| !current.is_empty()) {
            let values = found.get(2).into_iter().flat_map(|values| values.as_str().split(", "));
            facts.extend(values.map(|value| format!("{current} value {value}")));
            facts.extend(found.get(1).map(|variable| format!("{current} variable {}", variable.as_str())));
            facts.extend(found.get(3).map(|default| format!("{current} default {}", default.as_str())));
        }
    }
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    for name in listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).filter(|name| !["", "help"].contains(name)) {
        facts.insert(format!("command{command} {name}"));
        add_command(binary, &format!("{command} {name}"), facts);
    }
}

fn add_results(binary: &Path, cluster: &Cluster, facts: &mut Facts) {
    let snapshot = cluster.dir().join("snapshot").display().to_string();
    cluster.trireme(&["snapshot", "save", &snapshot]);
    let run_in_cluster = |words: &str| {
        let words = words.replace("FILE", &snapshot);
        Command::new(binary).args(words.split(' ')).env("TRIREME_DATA_DIR", cluster.dir()).output().unwrap()
    };
    for command in WITH_JSON {
        if let Ok(json) = serde_json::from_slice(&run_in_cluster(&format!("{command} -o json")).stdout) {
            add_fields(&format!("json {command} "), &json, facts);
        }
    }
    for command in WITH_EXIT_CODES {
        facts.insert(format!("exit {command}: {}", run_in_cluster(command).status.code().unwrap()));
    }
}

fn add_fields(path: &str, value: &Value, facts: &mut Facts) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(name, field)| add_fields(&format!("{path}.{name}"), field, facts)),
        Value::Array(items) => items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, facts)),
        Value::String(_) => drop(facts.insert(format!("{path} text"))),
        Value::Number(_) => drop(facts.insert(format!("{path} number"))),
        Value::Bool(_) => drop(facts.insert(format!("{path} boolean"))),
        Value::Null => {}
    }
}

fn add_routes(cluster: &Cluster, facts: &mut Facts) {
    let get = |offset: u16, path: &str| {
        let pki = cluster.layout().pki();
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", "--cacert"]).arg(pki.join("ca.crt"));
        curl.arg("--cert").arg(pki.join("admin.crt")).arg("--key").arg(pki.join("admin.key"));
        let output = curl.arg(format!("https://127.0.0.1:{}{path}", cluster.port_base() + offset)).output().unwrap();
        output.status.success().then(|| text(&output))
    };
    let root: Value = serde_json::from_str(&get(1, "/").unwrap()).unwrap();
    let api_paths: Vec<&str> = root["paths"].as_array().unwrap().iter().filter_map(Value::as_str).chain(API_PATHS).collect();
    let mut servers = vec![("api", 1, &api_paths[..]), ("node", NODE_PORT_OFFSET, &NODE_PATHS)];
    // Some fields and metrics exist only on the leader.
    for master in 1..=3 {
        servers.push(("api", master, &["/metrics", "/trireme/v1/status"]));
        servers.push(("etcd", ETCD_PORT_OFFSET + master, &ETCD_PATHS));
    }
    for (server, offset, paths) in servers {
        for path in paths {
            let Some(body) = get(offset, path) else { continue };
            facts.insert(format!("route {server} {path}"));
            facts.extend(
                body.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(|metric| format!("metric {server} {metric}")),
            );
            let document: Value = serde_json::from_str(&body).unwrap_or_default();
            let resources =
                document["resources"].as_array().into_iter().flatten().filter_map(|resource| resource["name"].as_str());
            facts.extend(resources.map(|name| format!("route {server} {path}/{name}")));
            if path.starts_with("/trireme") {
                add_fields(&format!("json {path} "), &document, facts);
            }
        }
    }
}

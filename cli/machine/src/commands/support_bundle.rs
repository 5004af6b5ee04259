//! `trireme support-bundle`: one archive with what somebody needs to find a fault, and without secrets.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use aho_corasick::{AhoCorasick, MatchKind};
use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::Args;
use flate2::{Compression, write::GzEncoder};
use futures::{StreamExt, stream};
use http::Request;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, api::ListParams};

use serde_json::{Value, json};
use tokio::time::timeout;
use trireme_admin::{api_args::ApiArgs, installed};
use trireme_localcluster::{
    args::DataDirArgs,
    layout::{Layout, last_lines},
    spec::ClusterSpec,
};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::write_private;

use crate::{
    binary,
    changes::report,
    cluster::{CONCURRENT_MACHINES, Cluster},
    description::Description,
};

const API_TIMEOUT: Duration = Duration::from_secs(30);
const LOG_LINES: usize = 10_000;
/// Shorter values, such as `true` and `admin`, are all over the logs for other reasons.
const MIN_SECRET_BYTES: usize = 8;
/// How many values one search looks for.
const SECRETS_AT_ONCE: usize = 1000;
const COMMANDS: [&[&str]; 4] = [&["version"], &["status"], &["member", "list"], &["certs", "status"]];

#[derive(Debug, Args)]
pub struct SupportBundleArgs {
    /// Where to write the archive [default: `trireme-support-` and the time, in the current directory].
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

/// The contents of files by their names. What cannot be collected has the reason in its place.
type Files = BTreeMap<String, String>;

fn or_reason(text: Result<String>) -> String {
    text.unwrap_or_else(|error| format!("not collected: {error:#}\n"))
}

pub async fn run(args: SupportBundleArgs) -> Result<()> {
    let now = SystemClock.now();
    let path = args.file.unwrap_or_else(|| format!("trireme-support-{}.tar.gz", now.strftime("%Y%m%dT%H%M%SZ")).into());
    ensure!(!path.exists(), "{} exists; choose another name", path.display());
    let mut files = if installed::is_meant(&args.dir) { of_machines().await? } else { of_local_cluster(&args.dir)? };
    let dir = args.dir.data_dir.as_ref().map(|dir| format!("--data-dir={}", dir.display()));
    for words in COMMANDS {
        let dir = if words == ["version"] { None } else { dir.as_deref() };
        let printed = binary::run(binary::OWN, &words.iter().copied().chain(dir).collect::<Vec<_>>()).await;
        files.insert(format!("{}.txt", words.join("-")), or_reason(printed));
    }
    let reading = async { of_api(&ApiArgs { dir: args.dir, kubeconfig: None }.connect().await?).await };
    let secrets = match timeout(API_TIMEOUT, reading).await.context("the API does not respond").flatten() {
        Ok((objects, secrets)) => {
            files.extend(objects);
            secrets
        }
        Err(error) => {
            say!("The bundle has no objects, and its logs were not searched for the values of Secrets: {error:#}");
            BTreeSet::new()
        }
    };
    hide(&secrets, &mut files)?;
    write_private(&path, &archive(&files, now.as_second().unsigned_abs())?)?;
    say!("{} has {} files, and no keys, Secrets or environment variables.", path.display(), files.len());
    Ok(())
}

async fn of_machines() -> Result<Files> {
    let own = Description::load_existing()?.machine.name;
    let mut reports = vec![(own.clone(), report::collect().await)];
    let machines = timeout(API_TIMEOUT, async { Cluster::connect()?.machines().await }).await;
    match machines.context("the API does not respond").flatten() {
        Ok(machines) => {
            let others = stream::iter(machines.into_iter().filter(|client| client.machine.name != own));
            let others = others.map(async |client| (client.machine.name.clone(), client.report().await));
            reports.extend(others.buffered(CONCURRENT_MACHINES).collect::<Vec<_>>().await);
        }
        Err(error) => say!("The bundle has the logs of this machine only: {error:#}"),
    }
    let mut files = Files::new();
    for (name, report) in reports {
        let report = report.unwrap_or_else(|error| [("missing.txt".to_owned(), or_reason(Err(error)))].into());
        // A machine chooses these names.
        files
            .extend(report.into_iter().map(|(file, text)| (format!("machines/{name}/{}", file.replace(['/', '\0'], "-")), text)));
    }
    Ok(files)
}

fn of_local_cluster(dir: &DataDirArgs) -> Result<Files> {
    let layout = Layout::find(dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    let logs = spec.process_names().map(|name| (format!("{name}.log"), layout.process_log(name)));
    let others = [("supervisor.log".to_owned(), layout.supervisor_log()), ("cluster.yaml".to_owned(), layout.spec())];
    Ok(logs.chain(others).map(|(name, path)| (name, last_lines(&path, LOG_LINES))).collect())
}

/// Files with objects and metrics, and the values of all Secrets.
async fn of_api(client: &Client) -> Result<(Files, BTreeSet<String>)> {
    let secrets = Api::<Secret>::all(client.clone()).list(&ListParams::default()).await?;
    let values = secrets.into_iter().flat_map(|secret| secret.data.unwrap_or_default().into_values());
    let mut hidden = BTreeSet::new();
    for value in values.filter(|value| value.0.len() >= MIN_SECRET_BYTES) {
        hidden.extend(String::from_utf8_lossy(&value.0).lines().map(|line| line.trim().to_owned()));
        hidden.insert(STANDARD.encode(&value.0));
    }
    hidden.retain(|text| text.len() >= MIN_SECRET_BYTES);
    let get = async |path: &str| anyhow::Ok(client.request_text(Request::get(path).body(Vec::new())?).await?);
    let mut files = Files::from([("metrics.txt".to_owned(), or_reason(get("/metrics").await))]);
    for kind in ["nodes", "pods", "events"] {
        let listed = get(&format!("/api/v1/{kind}")).await.and_then(|text| {
            let list: Value = serde_json::from_str(&text)?;
            let items: Vec<Value> = list["items"].as_array().into_iter().flatten().map(without_users_text).collect();
            Ok(serde_json::to_string_pretty(&items)?)
        });
        files.insert(format!("{kind}.json"), or_reason(listed));
    }
    Ok((files, hidden))
}

/// Annotations, and the commands, variables and last words of containers, often hold passwords.
fn without_users_text(object: &Value) -> Value {
    const REMOVED: [&str; 9] =
        ["annotations", "args", "command", "env", "httpHeaders", "managedFields", "options", "query", "volumeAttributes"];
    match object {
        Value::Object(fields) => {
            let is_termination = fields.contains_key("exitCode");
            let is_removed = |name: &str| REMOVED.contains(&name) || (is_termination && name == "message");
            let kept = fields.iter().filter(|(name, _)| !is_removed(name));
            Value::Object(kept.map(|(name, value)| (name.clone(), without_users_text(value))).collect())
        }
        Value::Array(items) => items.iter().map(without_users_text).collect(),
        other => other.clone(),
    }
}

/// Also where a value stands in JSON. Longer values go first, because they may contain shorter ones.
fn hide(secrets: &BTreeSet<String>, files: &mut Files) -> Result<()> {
    let in_json = secrets.iter().map(|secret| json!(secret).to_string()).map(|quoted| quoted[1..quoted.len() - 1].to_owned());
    let mut all: Vec<String> = secrets.iter().cloned().chain(in_json).collect::<BTreeSet<_>>().into_iter().collect();
    all.retain(|secret| files.values().any(|text| text.len() >= secret.len()));
    all.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    for some in all.chunks(SECRETS_AT_ONCE) {
        let search = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(some)?;
        for text in files.values_mut() {
            *text = search.replace_all(text, &vec!["[hidden]"; some.len()]);
        }
    }
    Ok(())
}

fn archive(files: &Files, modified: u64) -> Result<Vec<u8>> {
    let mut builder = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(modified);
        builder.append_data(&mut header, format!("trireme-support/{name}"), text.as_bytes())?;
    }
    Ok(builder.into_inner()?.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_a_secret_is_hidden_in_text_and_in_json() {
        let secret = r#"pass"word\1"#;
        let mut files =
            Files::from([("log".into(), format!("login {secret} failed")), ("json".into(), json!([secret]).to_string())]);
        hide(&[secret.to_owned()].into(), &mut files).unwrap();
        assert_eq!([&files["log"], &files["json"]], ["login [hidden] failed", r#"["[hidden]"]"#]);
    }
}

//! Runs one case: creates its pod, takes its steps, and collects the lines of its response.

use std::{env, fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Stdio, time::Duration};

use http::Method;
use regex::Regex;
use serde_json::{Value, json};
use tokio::{
    process::Command,
    time::{Instant, sleep, timeout},
};
use trireme_tests::cache;

use crate::{
    api::{self, Api, Seen},
    case::{self, Case, CaseStep, POD},
    describe::Description,
    node::{self, Node},
    registry::{self, Storage},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For what takes a request to the node.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// How long events and logs may lag behind the status, as a part of the timeout.
const LAG_DIVISOR: u32 = 4;
const SHOWN_BY_DEFAULT: [&str; 3] = ["status", "warnings", "logs"];
/// Longer lines of a response are cut in the middle.
const MAX_LINE_CHARACTERS: usize = 400;
const SHELL_FUNCTIONS: &str = r#"kubectl() { command kubectl --namespace "$CASE" "$@"; }
inside_node() { nsenter --target "$NODE_PROCESS" --mount --pid="/proc/$NODE_PROCESS/ns/pid_for_children" "$@"; }"#;

/// What all cases of a run use.
pub struct Context<'a> {
    pub api: Api,
    pub node: &'a Node,
    pub storage: Storage,
    pub kubeconfig: PathBuf,
    pub masks: Vec<(Regex, String)>,
    /// How long one step may take.
    pub timeout: Duration,
}

struct Run<'a> {
    context: &'a Context<'a>,
    case: &'a Case,
    /// The words that a case can use as `$WORD`, and their values.
    words: Vec<(&'static str, String)>,
    lines: Vec<String>,
}

/// Returns the response, and whether all steps were taken. With `expected`, it waits for late events only until they match.
pub async fn run(context: &Context<'_>, case: &Case, expected: Option<&[String]>) -> (Vec<String>, bool) {
    let digest = case.image.as_ref().map(|image| context.storage.add(&case.name, image));
    let words = vec![
        ("IMAGE", format!("{}/{}:1", registry::OPEN, case.repository())),
        ("BASE", format!("{}/base:1", registry::OPEN)),
        ("PRIVATE", format!("{}/{}:1", registry::PRIVATE, case.repository())),
        ("DIGEST", digest.unwrap_or_default()),
        ("FOLDER", case.node_dir()),
        ("NODE", context.node.name.clone()),
        ("CASE", case.name.clone()),
    ];
    let mut run = Run { context, case, words, lines: Vec::new() };
    fs::create_dir(case.node_dir()).unwrap();
    fs::set_permissions(case.node_dir(), fs::Permissions::from_mode(0o777)).unwrap();
    let outcome = run.create_and_take_steps().await;
    if let Err(error) = &outcome {
        run.lines.push(run.mask(&format!("stopped: {error}")));
    }
    let response = run.conclude(expected).await;
    // It may be gone already.
    let _ = context.api.send(Method::DELETE, &run.pod_path(), "json", &json!({ "gracePeriodSeconds": 0 })).await;
    (response, outcome.is_ok())
}

impl Run<'_> {
    async fn create_and_take_steps(&mut self) -> Result<(), String> {
        if let Some(script) = &self.case.prepare {
            let output = self.command(&format!("set -e\n{script}")).output().await.unwrap();
            if !output.status.success() {
                return Err(format!("prepare: {}", String::from_utf8_lossy(&output.stderr)));
            }
        }
        let _server = self.case.server.as_ref().map(|script| self.command(script).stdout(Stdio::null()).spawn().unwrap());
        self.apply(&json!({ "kind": "Namespace", "metadata": { "name": self.case.name } })).await?;
        self.apply(&json!({ "kind": "ServiceAccount", "metadata": { "name": "default" } })).await?;
        for object in &self.case.objects {
            self.apply(object).await?;
        }
        let pods = format!("/api/v1/namespaces/{}/pods?fieldValidation=Strict", self.case.name);
        self.context.api.send(Method::POST, &pods, "json", &self.fill(&self.case.manifest())).await?;
        if self.case.steps.is_empty() {
            self.until("settled").await?;
        }
        for step in &self.case.steps {
            let lines = timeout(self.context.timeout, self.take(step)).await.map_err(|_| format!("no end of {step:?}"))??;
            self.lines.extend(lines);
        }
        Ok(())
    }

    async fn take(&self, step: &CaseStep) -> Result<Vec<String>, String> {
        let api = &self.context.api;
        match step {
            CaseStep::Show { show } => return Ok(self.show(show).await),
            CaseStep::Logs { logs } => return Ok(self.log(&format!("logs?{logs}"), logs).await),
            CaseStep::Exec { exec } => {
                return Ok(self.script("exec", &format!("kubectl exec {POD} -c main -- sh -c \"$1\""), exec).await);
            }
            CaseStep::Node { node } => return Ok(self.script("node", node, "").await),
            CaseStep::Until { until } => self.until(until).await?,
            CaseStep::UntilLog { logged } => {
                let path = format!("{}/log?container=main", self.pod_path());
                while !api.get(&path).await.is_ok_and(|log| log.contains(logged)) {
                    sleep(REQUEST_INTERVAL).await;
                }
            }
            CaseStep::Sleep { sleep: seconds } => sleep(Duration::from_secs(*seconds)).await,
            CaseStep::Patch { patch, part } => {
                let mut patch = patch.clone();
                if let Some(spec) = patch.get_mut("spec") {
                    self.case.complete_containers(spec);
                }
                let path = part.as_ref().map_or_else(|| self.pod_path(), |part| format!("{}/{part}", self.pod_path()));
                api.send(Method::PATCH, &path, "strategic-merge-patch+json", &self.fill(&patch)).await?;
            }
            CaseStep::Apply { apply } => self.apply(apply).await?,
            CaseStep::Remove { remove } => {
                drop(api.send(Method::DELETE, &api::path_of(&self.case.name, remove), "json", &json!({})).await?)
            }
            CaseStep::Delete { delete } => drop(api.send(Method::DELETE, &self.pod_path(), "json", delete).await?),
        }
        Ok(Vec::new())
    }

    /// Waits until a line about the pod contains `text`. Gives up early if the pod has ended.
    async fn until(&self, text: &str) -> Result<(), String> {
        let mut deadline = Instant::now() + self.context.timeout;
        while Instant::now() < deadline {
            let seen = self.seen();
            let description = Description { seen: &seen, mentions: None };
            if (text == "settled" && description.has_settled()) || description.everything().iter().any(|line| line.contains(text))
            {
                return Ok(());
            }
            if description.has_ended() && text != "gone" {
                deadline = deadline.min(Instant::now() + self.context.timeout / LAG_DIVISOR);
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(format!("waited for `{text}`"))
    }

    /// The response, with what the case shows at its end.
    async fn conclude(&self, expected: Option<&[String]>) -> Vec<String> {
        let shown = self.case.show.clone().unwrap_or_else(|| SHOWN_BY_DEFAULT.map(str::to_owned).to_vec());
        let lag = self.context.timeout / LAG_DIVISOR;
        let deadline = Instant::now() + lag;
        if expected.is_none() {
            sleep(lag / 3).await;
        }
        loop {
            let response = [self.lines.clone(), self.show(&shown).await].concat();
            if expected.is_none_or(|expected| expected == response) || Instant::now() >= deadline {
                return response;
            }
            sleep(REQUEST_INTERVAL).await;
        }
    }

    async fn show(&self, subjects: &[String]) -> Vec<String> {
        let seen = self.seen();
        let description = self.describe(&seen);
        let mut lines = Vec::new();
        for subject in subjects {
            let mut found = match subject.as_str() {
                "status" => description.states(),
                "conditions" => description.conditions(),
                "warnings" => description.events(Some("Warning")),
                "events" => description.events(None),
                "logs" => {
                    for name in description.started_containers() {
                        lines.extend(self.log(&format!("{name} logs"), &format!("container={name}")).await);
                    }
                    continue;
                }
                path => vec![description.field(path)],
            };
            found = self.clean(found);
            // Two events may differ only in what is masked.
            found.dedup();
            lines.extend(found);
        }
        lines
    }

    async fn log(&self, label: &str, query: &str) -> Vec<String> {
        let lines = match self.context.api.get(&format!("{}/log?{query}", self.pod_path())).await {
            Ok(text) => text.split_inclusive('\n').map(|line| format!("{label}: {}", without_line_end(line))).collect(),
            Err(error) => vec![format!("{label} fails: {}", self.describe(&self.seen()).message(&error))],
        };
        self.clean(lines)
    }

    /// The output of a script on the node, and its exit code unless that is 0.
    async fn script(&self, label: &str, script: &str, argument: &str) -> Vec<String> {
        let output = self.command(&format!("exec 2>&1\n{script}")).arg(argument).output().await.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        // Debian's old kubectl says this when its discovery is slow.
        let printed = text.split_terminator('\n').filter(|line| !line.contains("Throttling request"));
        let mut lines: Vec<String> = printed.map(|line| format!("{label}: {line}")).collect();
        if !output.status.success() {
            lines.push(format!("{label} fails: {}", output.status));
        }
        self.clean(lines)
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("bash");
        let script = format!("{SHELL_FUNCTIONS}\n{script}");
        command.args(["-c", &script, "script"]).current_dir(self.case.node_dir()).envs(self.words.iter().cloned());
        command.env("KUBECONFIG", &self.context.kubeconfig).env("HOME", &self.context.node.dir);
        command.env("SECCOMP", self.context.node.dir.join("data/seccomp")).env("ADDRESS", node::ADDRESS);
        command
            .env("KUBELET_DIR", &self.context.node.kubelet_dir)
            .env("NODE_PROCESS", self.context.node.process_id().to_string());
        let python = env::var_os("TRIREME_PYTHON").unwrap_or_else(|| cache::dir().join("python/bin/python").into());
        command.env("TOOLS", case::dir().join("tools")).env("PYTHON", python);
        command.env("POD_IP", self.seen().pod["status"]["podIP"].as_str().unwrap_or_default());
        command.stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    async fn apply(&self, object: &Value) -> Result<(), String> {
        self.context.api.apply(&self.case.name, self.fill(object)).await.map(drop)
    }

    fn fill(&self, value: &Value) -> Value {
        let mut text = value.to_string();
        for (word, replacement) in &self.words {
            text = text.replace(&format!("${word}"), replacement);
        }
        text.parse().unwrap()
    }

    fn clean(&self, lines: Vec<String>) -> Vec<String> {
        let kept = lines.into_iter().filter(|line| !self.case.ignore.iter().any(|ignored| line.contains(ignored)));
        kept.map(|line| self.mask(&line)).collect()
    }

    /// Replaces what differs between two runs, and makes one printable line of the rest.
    fn mask(&self, line: &str) -> String {
        let mut line = line.replace(&self.context.node.name, "NODE").replace('\n', "\\n").replace('\r', "\\r").replace('\t', " ");
        for (pattern, replacement) in &self.context.masks {
            line = pattern.replace_all(&line, replacement).into_owned();
        }
        let characters: Vec<char> = line.trim_end().chars().collect();
        if characters.len() <= MAX_LINE_CHARACTERS {
            return characters.into_iter().collect();
        }
        let kept = MAX_LINE_CHARACTERS / 4;
        let start: String = characters[..kept].iter().collect();
        let end: String = characters[characters.len() - kept..].iter().collect();
        format!("{start}… {} characters …{end}", characters.len() - 2 * kept)
    }

    fn describe<'s>(&'s self, seen: &'s Seen) -> Description<'s> {
        Description { seen, mentions: self.case.mentions.as_deref() }
    }

    fn seen(&self) -> std::sync::Arc<Seen> {
        self.context.api.seen(&self.case.name)
    }

    fn pod_path(&self) -> String {
        format!("/api/v1/namespaces/{}/pods/{POD}", self.case.name)
    }
}

fn without_line_end(line: &str) -> String {
    line.strip_suffix('\n').map_or_else(|| format!("{line} (no line end)"), str::to_owned)
}

//! The namespace of one part of a test. Its commands do not block the other parts.

use std::{fmt::Debug, process::Stdio, time::Duration};

use kube::Client;
use serde_json::Value;
use tokio::{io::AsyncWriteExt, process::Command, time::sleep};
use trireme_tests::{cluster::Cluster, wait::until};

/// How long one step may take on a busy machine.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(300);
/// Probes that start processes must leave CPU time for the cluster.
const PROBE_PAUSE: Duration = Duration::from_millis(400);

pub struct Namespace<'a> {
    pub cluster: &'a Cluster,
    name: &'static str,
    client: Client,
}

impl<'a> Namespace<'a> {
    /// Creates the namespace, and applies the manifests in it.
    pub async fn with(cluster: &'a Cluster, name: &'static str, manifests: &str) -> Self {
        let namespace = Self { cluster, name, client: cluster.client("trireme").await };
        namespace.kubectl(&format!("create namespace {name}")).await;
        namespace.wait_for("serviceaccounts/default", "/metadata/name", "default").await;
        namespace.apply(manifests).await;
        namespace
    }

    /// A kubectl command that has not been started. Spaces separate its arguments.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::from(self.cluster.kubectl().command(&["--namespace", self.name]));
        command.args(arguments.split(' ')).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    pub async fn try_kubectl(&self, arguments: &str) -> Result<String, String> {
        run(&mut self.command(arguments), "").await
    }

    pub async fn kubectl(&self, arguments: &str) -> String {
        self.try_kubectl(arguments).await.unwrap_or_else(|error| panic!("{}: kubectl {arguments}: {error}", self.name))
    }

    pub async fn apply(&self, manifests: &str) {
        run(&mut self.command("apply -f -"), manifests).await.unwrap_or_else(|error| panic!("{}: {error}", self.name));
    }

    /// Runs a shell script in a pod.
    pub async fn exec(&self, pod: &str, script: &str) -> Result<String, String> {
        run(self.command(&format!("exec {pod} -- sh -c")).arg(script), "").await
    }

    pub async fn wait_for_rollout(&self, workload: &str) {
        self.kubectl(&format!("rollout status {workload} --timeout={}s", STEP_TIMEOUT.as_secs())).await;
    }

    /// Reads a path of the API: `pods/web/log` or `batch/v1 jobs/count` in this namespace, or an absolute path.
    pub async fn read(&self, path: &str) -> Result<String, String> {
        let url = match path.split_once(' ') {
            Some((group, path)) => format!("/apis/{group}/namespaces/{}/{path}", self.name),
            None if path.starts_with('/') => path.to_owned(),
            None => format!("/api/v1/namespaces/{}/{path}", self.name),
        };
        let request = http::Request::get(url).body(Vec::new()).expect("the path is valid");
        self.client.request_text(request).await.map_err(|error| format!("{path}: {error}"))
    }

    /// The value at a JSON pointer in the response for a path. It is null if the response has none.
    pub async fn field(&self, path: &str, pointer: &str) -> Result<Value, String> {
        let object: Value = serde_json::from_str(&self.read(path).await?).map_err(|error| error.to_string())?;
        Ok(object.pointer(pointer).cloned().unwrap_or_default())
    }

    /// As [`Namespace::field`], but waits until the field is a string.
    pub async fn text(&self, path: &str, pointer: &str) -> String {
        let probe = async || self.field(path, pointer).await?.as_str().map(str::to_owned).ok_or_else(|| "not set".to_owned());
        eventually(&format!("{}: {path} has {pointer}", self.name), probe).await
    }

    pub async fn wait_for(&self, path: &str, pointer: &str, expected: impl Into<Value>) {
        let expected = expected.into();
        let what = format!("{}: {path} has {pointer} = {expected}", self.name);
        eventually(&what, async || require(self.field(path, pointer).await?, |found| *found == expected)).await;
    }

    /// The pods that a label selector matches.
    pub async fn pods(&self, selector: &str) -> Vec<Value> {
        let path = format!("pods?labelSelector={selector}");
        let items = eventually("the pods can be listed", async || self.field(&path, "/items").await).await;
        items.as_array().cloned().unwrap_or_default()
    }

    pub async fn log_of(&self, pod: &Value) -> Result<String, String> {
        self.read(&format!("pods/{}/log", name_of(pod))).await
    }
}

impl Drop for Namespace<'_> {
    /// After a failure, prints what a user would look at.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for arguments in ["get all,pvc -o wide", "get events --field-selector type=Warning", "logs -l app --prefix --tail=40"] {
            let mut command = self.command(&format!("--request-timeout=10s {arguments}")).into_std();
            let output = command.output().map(|output| output.stdout).unwrap_or_default();
            eprintln!("{}: kubectl {arguments}\n{}", self.name, String::from_utf8_lossy(&output));
        }
    }
}

pub fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().expect("an object has a name")
}

/// Repeats `probe` until it succeeds, for at most [`STEP_TIMEOUT`].
pub async fn eventually<T>(what: &str, probe: impl AsyncFn() -> Result<T, String>) -> T {
    until(what, STEP_TIMEOUT, || async {
        let result = probe().await;
        if result.is_err() {
            sleep(PROBE_PAUSE).await;
        }
        result
    })
    .await
}

/// The value if it meets the condition, or else an error that shows it.
pub fn require<T: Debug>(value: T, condition: impl FnOnce(&T) -> bool) -> Result<T, String> {
    if condition(&value) { Ok(value) } else { Err(format!("{value:?}")) }
}

async fn run(command: &mut Command, input: &str) -> Result<String, String> {
    let mut child = command.spawn().expect("kubectl runs");
    // This fails if the command ends before it reads everything. Its output says why.
    let _ = child.stdin.take().expect("the input is a pipe").write_all(input.as_bytes()).await;
    let output = child.wait_with_output().await.expect("the output is readable");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() { Ok(text) } else { Err(text + &String::from_utf8_lossy(&output.stderr)) }
}

//! Calls a plug-in, whichever form it has, and checks its responses.
//!
//! - **Invariant**: every call has a time limit, and no error contains a secret.

mod fence_agent;
mod grpc;
pub mod messages;
mod process;
mod validation;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::timeout;
use tonic::transport::Channel;

use self::messages::{Answer, Ingress, LoadBalancer, Machine, OFF, Operation, Request, Throttled};
use crate::objects::{ProviderSpec, Settings};

const MAX_MESSAGE_CHARS: usize = 500;
/// A shorter line of a secret, such as `}`, is also a part of most other texts.
const MIN_HIDDEN_CHARS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} failed: {cause}", .operation.name())]
pub struct PluginError {
    pub operation: Operation,
    pub cause: String,
    pub is_throttled: bool,
}

enum Form {
    Executable(PathBuf),
    Grpc(Channel),
    FenceAgent { program: PathBuf, nodes: BTreeMap<String, Settings> },
}

pub struct Plugin {
    form: Form,
    settings: Settings,
    secrets: Settings,
    time_limit: Duration,
}

impl Plugin {
    /// Starts nothing and connects to nothing yet. Names of files are relative to `dir`.
    pub fn new(spec: &ProviderSpec, secrets: Settings, dir: &Path) -> anyhow::Result<Self> {
        let form = match (&spec.executable, &spec.grpc, &spec.fence_agent) {
            (Some(file), None, None) => Form::Executable(dir.join(file)),
            (None, Some(address), None) => Form::Grpc(grpc::channel(address, &secrets, dir)?),
            (None, None, Some(agent)) => {
                Form::FenceAgent { program: fence_agent::find(&agent.name, dir), nodes: agent.nodes.clone() }
            }
            _ => anyhow::bail!("a provider needs exactly one of executable, grpc and fenceAgent"),
        };
        Ok(Self { form, settings: spec.settings.clone(), secrets, time_limit: Duration::from_secs(spec.timeout_seconds.into()) })
    }

    pub fn has_secrets(&self, secrets: &Settings) -> bool {
        self.secrets == *secrets
    }

    /// Adds the settings and the secrets to `request`. Settings that it has already stay.
    pub async fn call(&self, operation: Operation, mut request: Request) -> Result<Answer, PluginError> {
        request.settings = self.settings.clone().into_iter().chain(request.settings).collect();
        request.secrets.clone_from(&self.secrets);
        let calling = async {
            match &self.form {
                Form::Executable(program) => process::call(program, operation, &request).await,
                Form::Grpc(channel) => grpc::call(channel, operation, request.clone()).await,
                Form::FenceAgent { program, nodes } => fence_agent::call(program, nodes, operation, &request).await,
            }
        };
        let result = match timeout(self.time_limit, calling).await {
            Ok(result) => result,
            Err(_) => Err(anyhow::anyhow!("no response within {} s", self.time_limit.as_secs())),
        };
        let checked = result.and_then(|response| validation::check(&response).map(|()| response));
        checked.map_err(|error| PluginError {
            operation,
            cause: without_secrets(&format!("{error:#}"), &request),
            is_throttled: error.is::<Throttled>(),
        })
    }

    /// Operations that this version does not know are left out.
    pub async fn describe(&self) -> Result<BTreeSet<Operation>, PluginError> {
        let response = self.call(Operation::Describe, Request::default()).await?;
        Ok(response.operations.iter().filter_map(|name| Operation::named(name)).collect())
    }

    pub async fn list_machines(&self) -> Result<BTreeMap<String, Machine>, PluginError> {
        let response = self.call(Operation::ListMachines, Request::default()).await?;
        Ok(response.machines.into_iter().map(|machine| (machine.name.clone(), machine)).collect())
    }

    /// Returns whether the machine is off now.
    pub async fn power_off(&self, machine: Request) -> Result<bool, PluginError> {
        Ok(self.call(Operation::PowerOff, machine).await?.power == OFF)
    }

    pub async fn change_load_balancer(&self, operation: Operation, balancer: LoadBalancer) -> Result<Vec<Ingress>, PluginError> {
        Ok(self.call(operation, Request { load_balancer: Some(balancer), ..Request::default() }).await?.ingress)
    }
}

/// One line for conditions, events and logs. Of a long text it keeps the end, where programs print the cause.
fn without_secrets(text: &str, request: &Request) -> String {
    let secrets = request.secrets.values().chain(request.join.iter().map(|join| &join.token));
    let lines = secrets.flat_map(|secret| secret.lines()).map(str::trim).filter(|line| line.len() >= MIN_HIDDEN_CHARS);
    let mut hidden: Vec<String> = lines.flat_map(|line| [line.to_owned(), json_escaped(line)]).collect();
    // One secret may be a part of another.
    hidden.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    let text = hidden.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"));
    let words: Vec<&str> = text.split(|letter: char| letter.is_whitespace() || letter.is_control()).collect();
    let line = words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    match line.chars().count().checked_sub(MAX_MESSAGE_CHARS) {
        None | Some(0) => line,
        Some(excess) => "…".chars().chain(line.chars().skip(excess)).collect(),
    }
}

fn json_escaped(line: &str) -> String {
    serde_json::Value::from(line).to_string().trim_matches('"').to_owned()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::objects::FenceAgent;

    fn plugin(dir: &Path, script: &str, spec: ProviderSpec) -> Plugin {
        let path = dir.join("fence_test");
        std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
        let secrets = Settings::from([("password".to_owned(), "s3\"kret\n".to_owned())]);
        Plugin::new(&ProviderSpec { timeout_seconds: 2, ..spec }, secrets, dir).unwrap()
    }

    fn executable(dir: &Path, script: &str) -> Plugin {
        plugin(dir, script, ProviderSpec { executable: Some("fence_test".to_owned()), ..ProviderSpec::default() })
    }

    #[tokio::test]
    async fn a_failure_has_one_line_without_secrets() {
        let dir = tempfile::tempdir().unwrap();
        let cases = [
            ("cat >&2; exit 3", r#""password":"[hidden]\n""#),
            ("printf 'wrong password\\ns3\"kret' >&2; exit 1", "wrong password [hidden]"),
            ("echo hello", "is not a valid JSON response"),
            ("yes", "more than 16 MiB"),
            (r#"echo '{"machines": [{"name": "a"}, {"name": "a"}]}'"#, "two machines are called a"),
            (r#"echo '{"machines": [{"name": "a", "zone": "no zone"}]}'"#, "not a label value"),
            (r#"echo '{"machines": [{"name": "a", "power": "OFF"}]}'"#, "neither on nor off"),
            (r#"echo '{"machines": [{"name": "a", "addresses": [{"type": "InternalIP", "address": "x"}]}]}'"#, "not an address"),
        ];
        for (script, expected) in cases {
            let error = executable(dir.path(), script).list_machines().await.unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("kret") && !error.contains('\n'), "{script}: {error}");
        }
    }

    #[tokio::test]
    async fn a_plugin_that_hangs_is_killed_with_its_children() {
        let dir = tempfile::tempdir().unwrap();
        let pid_file = dir.path().join("pid");
        let script = format!("sleep 600 & echo $! > {}; wait", pid_file.display());
        assert_eq!(executable(dir.path(), &script).describe().await.unwrap_err().cause, "no response within 2 s");
        let status = format!("/proc/{}/status", std::fs::read_to_string(pid_file).unwrap().trim());
        while std::fs::read_to_string(&status).is_ok_and(|status| !status.contains("zombie")) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn a_fence_agent_must_also_report_that_the_power_is_off() {
        let dir = tempfile::tempdir().unwrap();
        let power_off = async |off_code: u8, status_code: u8, plug: &str| {
            let script = format!(
                "options=$(cat); echo \"$options\" | grep -qx plug=7 || exit 9; \
                 case $options in *action=off*) exit {off_code};; *) exit {status_code};; esac"
            );
            let nodes = BTreeMap::from([("a".to_owned(), Settings::from([("plug".to_owned(), plug.to_owned())]))]);
            let fence_agent = Some(FenceAgent { name: "fence_test".to_owned(), nodes });
            plugin(dir.path(), &script, ProviderSpec { fence_agent, ..ProviderSpec::default() })
                .power_off(Request::about("a"))
                .await
        };
        assert_eq!(power_off(0, 2, "7").await, Ok(true));
        assert_eq!(power_off(0, 0, "7").await, Ok(false));
        assert_eq!(power_off(1, 2, "7").await.unwrap_err().cause, "exit status: 1");
        assert_eq!(power_off(0, 1, "7").await.unwrap_err().cause, "exit status: 1");
        assert!(power_off(0, 2, "7\naction=on").await.unwrap_err().cause.contains("one line"));
    }
}

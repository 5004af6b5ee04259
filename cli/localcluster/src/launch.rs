//! Commands that run where a process of a cluster runs: in its network namespace, with a clean environment.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, anyhow};
use nix::{
    sched::{CloneFlags, unshare},
    unistd::sethostname,
};
use tokio::process::Child;

use crate::{namespaces, spec::ClusterSpec};

/// Settings that the processes of a local cluster inherit from `trireme up`. Their flags set everything else.
const INHERITED_SETTINGS: [&str; 14] = [
    "TRIREME_CLUSTER_DOMAIN",
    "TRIREME_CONSOLE_BUNDLE",
    "TRIREME_EVENT_TTL",
    "TRIREME_STORE_SIZE_LIMIT",
    "TRIREME_LOG_FORMAT",
    "TRIREME_SELF_FENCING",
    "TRIREME_LOG_LEVEL",
    "TRIREME_TRACING_ENDPOINT",
    "TRIREME_TRACING_RATIO",
    "TRIREME_INSECURE_REGISTRIES",
    "TRIREME_REGISTRY_MIRRORS",
    "TRIREME_REGISTRY_CONFIG_DIRS",
    "TRIREME_IMAGE_CREDENTIAL_PROVIDER_CONFIG",
    "TRIREME_IMAGE_CREDENTIAL_PROVIDER_BIN_DIR",
];

/// A command that runs `program`, in a network namespace (a file in `/run/netns`) if one is given. Of the variables `TRIREME_…`,
/// which are meant for this process, it inherits only `inherited_settings`.
pub fn command(program: &Path, namespace: Option<&Path>, inherited_settings: &[&str]) -> Command {
    let mut command = match namespace {
        None => Command::new(program),
        Some(namespace) => {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net={}", namespace.display())).arg("--").arg(program);
            command
        }
    };
    for (variable, _) in std::env::vars_os() {
        let name = variable.to_string_lossy();
        if name.starts_with("TRIREME_") && !inherited_settings.contains(&name.as_ref()) {
            command.env_remove(variable);
        }
    }
    command
}

/// A command that runs `program` where the process `name` of a local cluster runs.
pub(crate) fn command_for(spec: &ClusterSpec, program: &Path, name: &str) -> Command {
    command(program, namespaces::path(spec, name).as_deref(), &INHERITED_SETTINGS)
}

/// Starts the process `name` of a local cluster. With a network of its own, it also has its own host name.
pub(crate) fn spawn(spec: &ClusterSpec, name: &str, command: Command) -> Result<Child> {
    let mut command = tokio::process::Command::from(command);
    if namespaces::path(spec, name).is_none() {
        return Ok(command.spawn()?);
    }
    let runtime = tokio::runtime::Handle::current();
    // A process inherits the namespaces of the thread that starts it.
    let with_host_name = || {
        unshare(CloneFlags::CLONE_NEWUTS).and_then(|()| sethostname(name)).context("cannot set its host name")?;
        let _entered = runtime.enter();
        Ok(command.spawn()?)
    };
    std::thread::scope(|scope| scope.spawn(with_host_name).join()).map_err(|_| anyhow!("the thread has panicked"))?
}

/// The path of this program.
pub fn own_path() -> Result<PathBuf> {
    std::env::current_exe().context("this program's own path is not known")
}

//! Commands that run where a process of a cluster runs: in its network namespace, with a clean environment.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::{network, spec::ClusterSpec};

/// Settings that the processes of a local cluster inherit from `trireme up`. Their flags set everything else.
const INHERITED_SETTINGS: [&str; 6] = [
    "TRIREME_LOG_FORMAT",
    "TRIREME_LOG_LEVEL",
    "TRIREME_INSECURE_REGISTRIES",
    "TRIREME_REGISTRY_MIRRORS",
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
    command(program, network::namespace_path(spec, name).as_deref(), &INHERITED_SETTINGS)
}

/// The path of this program.
pub fn own_path() -> Result<PathBuf> {
    std::env::current_exe().context("this program's own path is not known")
}

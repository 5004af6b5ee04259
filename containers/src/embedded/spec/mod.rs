//! Builds the OCI runtime configuration of a container (`config.json` of the runtime specification 1.0) with the defaults of the
//! CRI runtimes. No I/O.

mod capabilities;
mod devices;
mod error;
mod inputs;
mod mounts;
mod resources;

use std::path::Path;

use serde_json::{Value, json};

use self::{
    capabilities::{capabilities, oom_score_adjustment},
    mounts::mounts,
    resources::resources,
};
pub use self::{
    capabilities::{capability_number, verify},
    error::ConfigurationError,
    inputs::{Device, HostInfo, SandboxFiles},
    mounts::root_flags,
};
use super::{
    state::{ContainerRecord, SandboxRecord, ShimRecord},
    users::Credentials,
};
use crate::{protected_paths, runtime::MountPropagation};

const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

const DEFAULT_TERMINAL: &str = "TERM=xterm";

/// Builds the content of `config.json`.
pub fn configuration(
    sandbox: &SandboxRecord,
    shim: &ShimRecord,
    container: &ContainerRecord,
    credentials: &Credentials,
    files: &SandboxFiles,
    host: &HostInfo,
) -> Result<Value, ConfigurationError> {
    let security = &container.config.security;
    let mut configuration = json!({
        "ociVersion": "1.0.2",
        "process": process(sandbox, container, credentials, host)?,
        "root": { "path": "rootfs", "readonly": security.read_only_root_filesystem },
        "mounts": mounts(container, files, host),
        "linux": {
            "cgroupsPath": container.cgroup,
            "namespaces": namespaces(sandbox, shim, host.unified_cgroups && !security.privileged),
            "resources": resources(&container.config.resources, security, host),
        },
    });
    if security.privileged {
        let devices: Vec<Value> = host
            .devices
            .iter()
            .map(|device| {
                json!({
                    "path": device.path, "type": device.kind.to_string(), "major": device.major, "minor": device.minor,
                    "fileMode": device.mode, "uid": device.user, "gid": device.group,
                })
            })
            .collect();
        configuration["linux"]["devices"] = json!(devices);
    }
    if let Some(ids) = sandbox.config.user_namespace {
        let mappings = json!([{ "containerID": 0, "hostID": ids.first, "size": ids.length }]);
        configuration["linux"]["uidMappings"] = mappings.clone();
        configuration["linux"]["gidMappings"] = mappings;
    }
    // Other OCI runtimes cut every mount off from the node unless the root says otherwise.
    if has_propagation(container, MountPropagation::Bidirectional) {
        configuration["linux"]["rootfsPropagation"] = json!("rshared");
    } else if has_propagation(container, MountPropagation::HostToContainer) {
        configuration["linux"]["rootfsPropagation"] = json!("rslave");
    }
    if security.protects_paths() {
        configuration["linux"]["maskedPaths"] = json!(host.masked_paths);
        configuration["linux"]["readonlyPaths"] = json!(protected_paths::READ_ONLY);
    }
    devices::apply(&mut configuration, &container.device_edits, host)?;
    Ok(configuration)
}

fn has_propagation(container: &ContainerRecord, wanted: MountPropagation) -> bool {
    container.config.mounts.iter().any(|mount| mount.propagation == wanted)
}

/// The process of a command that runs in the container later: the container's own process with other arguments.
pub fn exec_process(configuration: &Value, command: &[String], has_terminal: bool) -> Value {
    let mut process = configuration["process"].clone();
    process["args"] = json!(command);
    process["terminal"] = json!(has_terminal);
    if has_terminal && let Some(environment) = process["env"].as_array_mut() {
        let is_set = environment.iter().filter_map(Value::as_str).any(|variable| variable.starts_with("TERM="));
        if !is_set {
            environment.push(json!(DEFAULT_TERMINAL));
        }
    }
    process
}

/// The command line. The pod's `command` replaces the image's entrypoint and command; the pod's `args` replace the image's
/// command.
fn arguments(container: &ContainerRecord) -> Result<Vec<String>, ConfigurationError> {
    let command = &container.config.command;
    let args = &container.config.args;
    let defaults = &container.defaults;
    // Builders write one empty word to remove the entrypoint of the base image.
    let entrypoint = defaults.entrypoint.clone().filter(|words| *words != [""]).unwrap_or_default();
    let mut arguments = if command.is_empty() { entrypoint } else { command.clone() };
    if !args.is_empty() {
        arguments.extend(args.iter().cloned());
    } else if command.is_empty() {
        arguments.extend(defaults.cmd.iter().flatten().cloned());
    }
    if arguments.first().is_none_or(String::is_empty) {
        return Err(ConfigurationError::NoCommand);
    }
    Ok(arguments)
}

/// The image's variables, overridden by the pod's, and those by its devices'. `HOME` is never missing or empty. As in runc, its
/// default comes last.
fn environment(sandbox: &SandboxRecord, container: &ContainerRecord, home: &str) -> Vec<String> {
    let mut environment: Vec<String> = Vec::new();
    set_variable(&mut environment, DEFAULT_PATH.to_owned());
    if container.config.tty {
        set_variable(&mut environment, DEFAULT_TERMINAL.to_owned());
    }
    set_variable(&mut environment, format!("HOSTNAME={}", sandbox.config.hostname));
    for variable in container.defaults.env.iter().flatten() {
        set_variable(&mut environment, variable.clone());
    }
    for (name, value) in &container.config.environment {
        set_variable(&mut environment, format!("{name}={value}"));
    }
    for variable in &container.device_edits.environment {
        set_variable(&mut environment, variable.clone());
    }
    environment.retain(|variable| variable != "HOME=" && variable.contains('='));
    if !environment.iter().any(|variable| variable.starts_with("HOME=")) {
        environment.push(format!("HOME={}", if home.is_empty() { "/" } else { home }));
    }
    environment
}

/// Adds `NAME=value`, or replaces the variable with the same name.
fn set_variable(environment: &mut Vec<String>, variable: String) {
    let name_length = variable.find('=').map_or(variable.len(), |equals| equals + 1);
    match environment.iter_mut().find(|known| known.get(..name_length) == variable.get(..name_length)) {
        Some(known) => *known = variable,
        None => environment.push(variable),
    }
}

fn process(
    sandbox: &SandboxRecord,
    container: &ContainerRecord,
    credentials: &Credentials,
    host: &HostInfo,
) -> Result<Value, ConfigurationError> {
    let config = &container.config;
    let working_directory =
        config.working_directory.clone().or_else(|| container.defaults.working_dir.clone()).unwrap_or_default();
    let capabilities = capabilities(&config.security, host)?;
    let mut process = json!({
        "terminal": config.tty,
        "user": {
            "uid": credentials.user,
            "gid": credentials.group,
            "additionalGids": credentials.additional_groups,
        },
        "args": arguments(container)?,
        "env": environment(sandbox, container, &credentials.home),
        "cwd": Path::new("/").join(working_directory),
        "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
        "oomScoreAdj": oom_score_adjustment(config.resources.oom_score_adj, host.capabilities),
    });
    if config.security.no_new_privileges {
        process["noNewPrivileges"] = json!(true);
    }
    if let Some(profile) = &container.app_armor_profile {
        process["apparmorProfile"] = json!(profile);
    }
    Ok(process)
}

/// A privileged container sees the machine's cgroups, which monitoring and network agents rely on.
fn namespaces(sandbox: &SandboxRecord, shim: &ShimRecord, has_own_cgroups: bool) -> Vec<Value> {
    let mut namespaces = vec![json!({ "type": "mount" })];
    if !sandbox.config.host_network {
        namespaces.push(shim_namespace(shim, "network", "net"));
        namespaces.push(shim_namespace(shim, "uts", "uts"));
    }
    if !sandbox.config.host_ipc {
        namespaces.push(shim_namespace(shim, "ipc", "ipc"));
    }
    match shim.pause {
        Some(pause) => namespaces.push(json!({ "type": "pid", "path": format!("/proc/{pause}/ns/pid") })),
        None if sandbox.config.host_pid => {}
        None => namespaces.push(json!({ "type": "pid" })),
    }
    if let Some(path) = &shim.user_namespace {
        namespaces.push(json!({ "type": "user", "path": path }));
    }
    if has_own_cgroups {
        namespaces.push(json!({ "type": "cgroup" }));
    }
    namespaces
}

fn shim_namespace(shim: &ShimRecord, kind: &str, file: &str) -> Value {
    json!({ "type": kind, "path": format!("/proc/{}/ns/{file}", shim.process) })
}

#[cfg(test)]
mod tests;

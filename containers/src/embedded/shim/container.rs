//! Starts containers and commands, the built-in way or with the pod's handler, and cleans up after containers.

use std::{fs, io};

use nix::{
    errno::Errno,
    mount::{MntFlags, umount2},
    sys::signal::{Signal, kill},
    unistd::{Pid, Uid},
};
use serde::Deserialize;
use serde_json::Value;

use super::{
    super::{
        cgroup,
        failure::{LaunchContext, LaunchError},
        launch::{self, config::Configuration},
        spec,
        state::{ContainerRecord, ShimRecord},
    },
    configure,
    container_files::ContainerFiles,
    devices,
    handler::Handler,
    pod::Pod,
    stdio::{Stdio, Streams},
};
use crate::runtime::{ContainerUser, StreamOptions};

/// A started process, with the outer ends of its streams.
pub struct StartedProcess {
    pub process: i32,
    pub streams: Streams,
    pub user: ContainerUser,
}

/// Mounts the container's root, writes the container's configuration, and starts the container. `shim` names the process
/// namespace that it joins.
pub fn start(pod: &Pod, shim: &ShimRecord, record: &ContainerRecord) -> Result<StartedProcess, LaunchError> {
    let bundle = pod.dir.container(&record.id);
    let mut files = ContainerFiles::new(pod, &record.id);
    let written = prepare(pod, shim, record, &mut files)?;
    fs::write(bundle.configuration(), written.to_string()).step("write config.json")?;
    let configuration = parse(&written)?;
    let options = StreamOptions { stdin: record.config.stdin, stdout: true, stderr: true, tty: record.config.tty };
    with_streams(&configuration, options, |stdio| match Handler::of(pod, &record.id) {
        Some(handler) => {
            let process = handler.create(stdio.take_pipes())?;
            // A handler may have another formula for weights, and would not set the defaults of cgroup v2.
            set_limits(record)?;
            handler.start()?;
            Ok(process)
        }
        None => {
            cgroup::create(&record.cgroup).step("create the container's cgroup")?;
            set_limits(record)?;
            cgroup::restrict_devices(&record.cgroup, &configuration.linux.resources.devices).step("restrict the devices")?;
            launch::start(&configuration, &bundle, stdio.take_inner().step("connect the standard streams")?)
        }
    })
}

fn set_limits(record: &ContainerRecord) -> Result<(), LaunchError> {
    cgroup::set_container_limits(&record.cgroup, &record.config.resources).step("set the container's limits")
}

/// No descriptor of a directory of the machine stays open, as the container's process would inherit it until it executes.
fn prepare(pod: &Pod, shim: &ShimRecord, record: &ContainerRecord, files: &mut ContainerFiles<'_>) -> Result<Value, LaunchError> {
    let root = files.mount_root(record).step("mount rootfs")?;
    let mut prepared = record.clone();
    prepared.config.mounts = files.mounts(record, &root)?;
    for mount in &mut prepared.device_edits.mounts {
        files.prepare_device_mount(mount)?;
    }
    for device in &record.config.devices {
        prepared.device_edits.nodes.push(devices::of_volume(device)?);
    }
    configure::configuration(pod, shim, &prepared, &root)
}

/// Starts a command in the running container whose first process is `first`.
pub fn exec(pod: &Pod, id: &str, first: i32, command: &[String], options: StreamOptions) -> Result<StartedProcess, LaunchError> {
    let text = fs::read(pod.dir.container(id).configuration()).step("read config.json")?;
    let mut written: Value = serde_json::from_slice(&text).step("read config.json")?;
    written["process"] = spec::exec_process(&written, command, options.tty);
    let configuration = parse(&written)?;
    with_streams(&configuration, options, |stdio| match Handler::of(pod, id) {
        Some(handler) => handler.exec(&written["process"], stdio.take_pipes()),
        None => launch::exec(&configuration, first, stdio.take_inner().step("connect the standard streams")?),
    })
}

fn parse(written: &Value) -> Result<Configuration, LaunchError> {
    Configuration::deserialize(written).step("read the container's configuration")
}

fn with_streams(
    configuration: &Configuration,
    options: StreamOptions,
    start: impl FnOnce(&mut Stdio) -> Result<Pid, LaunchError>,
) -> Result<StartedProcess, LaunchError> {
    let user = &configuration.process.user;
    let owner = Uid::from_raw(configuration.id_on_machine(user.uid));
    let mut stdio = Stdio::new(options, owner).step("create the standard streams")?;
    let process = start(&mut stdio).map_err(|failure| LaunchError::StartProcess(Box::new(failure)))?;
    let streams = stdio.into_streams().step("receive the terminal").inspect_err(|_| {
        let _ = kill(process, Signal::SIGKILL);
    })?;
    let user = ContainerUser { user: user.uid, group: user.gid, groups: user.additional_gids.clone() };
    Ok(StartedProcess { process: process.as_raw(), streams, user })
}

/// Removes what a container leaves behind: processes, the handler's state, the cgroup and the mounted root.
pub fn clean_up(pod: &Pod, record: &ContainerRecord) -> io::Result<()> {
    cgroup::kill_all(&record.cgroup)?;
    if let Some(handler) = Handler::of(pod, &record.id) {
        handler.delete();
    }
    cgroup::remove(&record.cgroup)?;
    match umount2(&pod.dir.container(&record.id).root(), MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

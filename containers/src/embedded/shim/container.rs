//! Starts containers and commands with libcontainer, and cleans up after containers.

use std::{
    fs, io,
    path::{Component, Path, PathBuf},
};

use libcontainer::{container::builder::ContainerBuilder, error::LibcontainerError, syscall::syscall::SyscallType};
use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2},
    mount::{MntFlags, mount, umount2},
    sys::{
        signal::{Signal, kill},
        stat::{Mode, mkdirat},
    },
    unistd::{Pid, Uid, chdir},
};
use seccompiler::BpfProgram;
use serde_json::Value;

use super::{
    super::{
        cgroup, seccomp,
        spec::{self, Device, HostInfo, SandboxFiles},
        state::{ContainerFolder, ContainerRecord, SandboxFolder, SandboxRecord, ShimRecord},
        users::Accounts,
    },
    block_devices,
    executor::CommandExecutor,
    setup::lower_oom_score,
    stdio::{Stdio, Streams},
};
use crate::{
    protected_paths,
    runtime::{SeccompProfile, StreamOptions},
};

/// A started process, with the outer ends of its streams.
pub struct StartedProcess {
    pub process: i32,
    pub streams: Streams,
}

/// Mounts the container's root, writes the container's configuration, and starts the container.
pub fn start(
    folder: &SandboxFolder,
    sandbox: &SandboxRecord,
    shim: &ShimRecord,
    record: &ContainerRecord,
) -> Result<StartedProcess, String> {
    let bundle = folder.container(&record.id);
    mount_root(&bundle, record).map_err(|error| format!("failed to mount rootfs: {error}"))?;
    let configuration = configure(folder, sandbox, shim, record, &bundle)?;
    let text = serde_json::to_vec(&configuration).map_err(|error| error.to_string())?;
    fs::write(bundle.0.join("config.json"), text).map_err(|error| format!("failed to write config.json: {error}"))?;
    let filters = system_call_filters(&bundle, record, &configuration)?;
    let directory = configuration["process"]["cwd"].as_str().unwrap_or("/");
    create_folder_in_root(&bundle.root(), Path::new(directory))
        .map_err(|error| format!("failed to create the working directory {directory}: {error}"))?;

    let config = &record.config;
    let options = StreamOptions { stdin: config.stdin, stdout: true, stderr: true, tty: config.tty };
    let build = || {
        let mut stdio = Stdio::new(options, user_of(&configuration)).map_err(LibcontainerError::OtherIO)?;
        let mut container = builder(folder, &record.id, filters, &mut stdio)?
            .validate_id()?
            .as_init(&bundle.0)
            .with_systemd(false)
            .with_detach(true)
            .build()?;
        let streams = stdio.into_streams().map_err(LibcontainerError::OtherIO)?;
        container.start()?;
        Ok((container, streams))
    };
    let result = build().map_err(|error: LibcontainerError| start_message(&error));
    lower_oom_score();
    let (container, streams) = result?;
    let process = container.pid().ok_or("the container has no process")?.as_raw();
    Ok(StartedProcess { process, streams })
}

/// Starts a command in a running container.
pub fn exec(
    folder: &SandboxFolder,
    record: &ContainerRecord,
    command: &[String],
    options: StreamOptions,
) -> Result<StartedProcess, String> {
    let bundle = folder.container(&record.id);
    let text = fs::read(bundle.0.join("config.json")).map_err(|error| format!("failed to read config.json: {error}"))?;
    let configuration: Value = serde_json::from_slice(&text).map_err(|error| error.to_string())?;
    let process_file = bundle.0.join("exec.json");
    fs::write(&process_file, spec::exec_process(&configuration, command, options.tty).to_string())
        .map_err(|error| format!("failed to write exec.json: {error}"))?;
    let filters = system_call_filters(&bundle, record, &configuration)?;
    let mut stdio = Stdio::new(options, user_of(&configuration)).map_err(|error| error.to_string())?;
    let build = || {
        builder(folder, &record.id, filters, &mut stdio)?.as_tenant().with_process(Some(process_file)).with_detach(true).build()
    };
    let result = build().map_err(|error| start_message(&error));
    lower_oom_score();
    let removed = remove_exec_sockets(&folder.libcontainer().join(&record.id));
    let process = result?.as_raw();
    let streams = removed.and_then(|()| stdio.into_streams()).map_err(|error| {
        let _ = kill(Pid::from_raw(process), Signal::SIGKILL);
        error.to_string()
    })?;
    Ok(StartedProcess { process, streams })
}

/// Removes the sockets that libcontainer leaves behind for each command.
fn remove_exec_sockets(state: &Path) -> io::Result<()> {
    for entry in fs::read_dir(state)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("tenant-") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Removes what a container leaves behind: processes, cgroup, libcontainer's state and the mounted root.
pub fn clean_up(folder: &SandboxFolder, id: &str, cgroup: &Path) -> io::Result<()> {
    cgroup::kill_all(cgroup)?;
    cgroup::remove(cgroup)?;
    match fs::remove_dir_all(folder.libcontainer().join(id)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    match umount2(&folder.container(id).root(), MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL | Errno::ENOENT) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The user of the configuration's process.
fn user_of(configuration: &Value) -> Uid {
    let user = configuration["process"]["user"]["uid"].as_u64().and_then(|user| u32::try_from(user).ok());
    Uid::from_raw(user.unwrap_or(0))
}

fn builder(
    folder: &SandboxFolder,
    id: &str,
    filters: Vec<BpfProgram>,
    stdio: &mut Stdio,
) -> Result<ContainerBuilder, LibcontainerError> {
    let builder = ContainerBuilder::new(id.to_owned(), SyscallType::default())
        .with_root_path(folder.libcontainer())?
        .with_executor(CommandExecutor { filters });
    stdio.connect(builder).map_err(LibcontainerError::OtherIO)
}

fn configure(
    folder: &SandboxFolder,
    sandbox: &SandboxRecord,
    shim: &ShimRecord,
    record: &ContainerRecord,
    bundle: &ContainerFolder,
) -> Result<Value, String> {
    let accounts = Accounts::read(&bundle.root()).map_err(|error| format!("failed to read the image's users: {error}"))?;
    let image_user = record.defaults.user.as_deref().unwrap_or_default();
    let credentials = accounts.resolve(&record.config.security, image_user)?;
    let existing = |path: PathBuf| path.exists().then_some(path);
    let shared_memory = if sandbox.config.host_ipc { PathBuf::from("/dev/shm") } else { folder.shared_memory() };
    let files =
        SandboxFiles { resolv_conf: existing(folder.resolv_conf()), hostname: existing(folder.hostname()), shared_memory };
    let devices = if record.config.security.privileged { devices(Path::new("/dev")) } else { Vec::new() };
    let host = HostInfo {
        unified_cgroups: cgroup::is_unified(),
        cgroup_controllers: cgroup::readable_controllers(),
        limits_swap: cgroup::limits_swap(),
        devices,
        capabilities: own_capabilities(),
        masked_paths: protected_paths::masked(),
    };
    let mut configuration = spec::configuration(sandbox, shim, record, &credentials, &files, &host)?;
    record.config.devices.iter().try_for_each(|device| block_devices::add(&mut configuration, device, &host))?;
    Ok(configuration)
}

/// The system call filters for each process of the container.
fn system_call_filters(
    bundle: &ContainerFolder,
    record: &ContainerRecord,
    configuration: &Value,
) -> Result<Vec<BpfProgram>, String> {
    let profile = match record.config.security.effective_seccomp() {
        SeccompProfile::Unconfined => return Ok(Vec::new()),
        SeccompProfile::RuntimeDefault => {
            let capabilities = configuration["process"]["capabilities"]["bounding"].as_array();
            seccomp::default_profile(&capabilities.into_iter().flatten().filter_map(Value::as_str).collect())?
        }
        SeccompProfile::Localhost(_) => {
            let text = fs::read(bundle.seccomp()).map_err(|error| format!("failed to read the seccomp profile: {error}"))?;
            seccomp::parse(&text)?
        }
    };
    seccomp::compile(&profile)
}

/// The capabilities of this process, one bit each (proc_pid_status(5), `CapPrm`).
fn own_capabilities() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("CapPrm:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0)
}

/// Mounts the image's layers with a writable layer on top. The options of a mount must fit into one page, so the layers' names
/// are short and relative to the current folder.
fn mount_root(bundle: &ContainerFolder, record: &ContainerRecord) -> io::Result<()> {
    let [upper, work, empty] = [bundle.writable_layer(), bundle.0.join("work"), bundle.0.join("empty")];
    for folder in [&bundle.root(), &upper, &work, &empty] {
        fs::create_dir_all(folder)?;
    }
    let lower = if record.layers.is_empty() { empty.display().to_string() } else { record.layers.join(":") };
    let options = format!("lowerdir={lower},upperdir={},workdir={}", upper.display(), work.display());
    let previous = std::env::current_dir()?;
    if !record.layers.is_empty() {
        chdir(&record.layers_folder)?;
    }
    let flags = spec::root_flags(record.config.security.privileged, cgroup::is_unified());
    let mount_with = |options: &str| mount(Some("overlay"), &bundle.root(), Some("overlay"), flags, Some(options));
    // Without `volatile`, the end of each container writes out everything that any process has written to the node's disk. The
    // writable layer is never mounted again, so it need not survive a crash. Linux knows the option since 5.10.
    let result = match mount_with(&format!("{options},volatile")) {
        Err(Errno::EINVAL) => mount_with(&options),
        result => result,
    };
    chdir(&previous)?;
    Ok(result?)
}

/// Creates the folder and its parents. Links are resolved inside the root.
fn create_folder_in_root(root: &Path, path: &Path) -> io::Result<()> {
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let root = open(root, flags, Mode::empty())?;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    let mut walked = PathBuf::from(".");
    let mut folder = openat2(&root, &walked, how)?;
    for component in path.components() {
        let Component::Normal(name) = component else { continue };
        walked.push(name);
        folder = match openat2(&root, &walked, how) {
            Ok(found) => found,
            Err(Errno::ENOENT) => {
                mkdirat(&folder, name, Mode::from_bits_truncate(0o755))?;
                openat2(&root, &walked, how)?
            }
            Err(error) => return Err(error.into()),
        };
    }
    Ok(())
}

/// The machine's device nodes, without those that each container gets anyway.
fn devices(folder: &Path) -> Vec<Device> {
    use std::os::unix::fs::{FileTypeExt, MetadataExt};
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.is_dir() && !["pts", "shm", "fd", "mqueue", ".lxc", ".udev"].iter().any(|own| name == *own) {
            found.extend(devices(&path));
            continue;
        }
        let kind = metadata.file_type();
        let letter = match (kind.is_char_device(), kind.is_block_device()) {
            (true, _) => 'c',
            (_, true) => 'b',
            _ => continue,
        };
        if ["console", "ptmx", "tty", "null", "zero", "full", "random", "urandom"].iter().any(|own| name == *own) {
            continue;
        }
        let number = metadata.rdev();
        found.push(Device {
            path,
            kind: letter,
            major: nix::sys::stat::major(number),
            minor: nix::sys::stat::minor(number),
            mode: metadata.mode() & 0o7777,
            user: metadata.uid(),
            group: metadata.gid(),
        });
    }
    found
}

/// Joins the error and its causes. The last cause says what is wrong in the pod.
fn start_message(error: &dyn std::error::Error) -> String {
    let mut messages = vec![error.to_string()];
    let mut cause = error.source();
    while let Some(error) = cause {
        messages.push(error.to_string());
        cause = error.source();
    }
    messages.dedup();
    format!("unable to start container process: {}", messages.join(": "))
}

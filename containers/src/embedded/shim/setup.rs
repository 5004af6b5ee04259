//! The start of a shim: it leaves the agent's session, cgroup and namespaces, and creates the pod's. Containers inherit from the
//! shim, so it also drops what it has inherited from the agent and its shell.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::{
        fs::{PermissionsExt, chown},
        net::UnixListener,
    },
    path::Path,
};

use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, unshare},
    sys::{
        prctl,
        resource::{Resource, getrlimit, setrlimit},
        stat::{Mode, umask},
    },
    unistd::{chdir, close, daemon, dup2_stdout},
};

use super::{
    super::{
        cgroup,
        state::{self, SandboxDir, SandboxRecord, ShimRecord},
    },
    namespaces, pause,
    pod::Pod,
};
use crate::files::descriptor_for_others;

const SHARED_MEMORY_OPTIONS: &str = "mode=1777,size=67108864";
const HYBRID_CONTROLLERS: &str = "/sys/fs/cgroup/unified/cgroup.controllers";
const OOM_SCORE_ADJUSTMENT: &str = "-998";
/// Enough for databases and proxies. With many more, programs that close every possible descriptor take minutes to start.
const OPEN_FILES: u64 = 1 << 20;

/// Detaches this process from the agent and makes it the sandbox.
pub fn become_sandbox(dir: SandboxDir) -> io::Result<(Pod, UnixListener)> {
    forget_inherited()?;
    let sandbox: SandboxRecord =
        state::load(&dir.record())?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no sandbox record"))?;
    chdir(&dir.0)?;
    daemon(true, true)?;
    prctl::set_child_subreaper(true)?;
    prctl::set_name(c"trireme-shim")?;
    cgroup::enter_where_possible(&sandbox.shim_cgroup.clone().unwrap_or_else(|| sandbox.cgroup.join("shim")))?;
    // The kernel kills other processes first when memory is short. It refuses that without CAP_SYS_RESOURCE.
    drop(fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJUSTMENT));

    let config = &sandbox.config;
    let node_mounts = File::open("/proc/self/ns/mnt")?;
    // The containers' roots are mounted only in this namespace. They disappear when this process exits.
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
    if let Some(own) = &config.volumes_directory {
        hide_volumes_of_other_pods(own, &dir.0.join("volumes"))?;
    }
    if sandbox.handler_program.is_some() && Path::new(HYBRID_CONTROLLERS).exists() {
        // crun refuses a hybrid machine with any controller in v2, as it would not set that one's limits. The shim sets them.
        mount(Some("/dev/null"), HYBRID_CONTROLLERS, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    }
    let users = namespaces::enter(config).map_err(io::Error::other)?;
    if !config.host_ipc {
        let mount_point = dir.shared_memory();
        fs::create_dir_all(&mount_point)?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("shm"), &mount_point, Some("tmpfs"), flags, Some(SHARED_MEMORY_OPTIONS))?;
    }
    let pause = if config.share_process_namespace && !config.host_pid { Some(pause::start(&dir.0)?) } else { None };

    match fs::remove_file(dir.socket()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    // Relative to the current directory: the whole path may be too long for a socket's address.
    let listener = UnixListener::bind("shim.sock")?;
    listener.set_nonblocking(true)?;
    let process = i32::try_from(std::process::id()).map_err(io::Error::other)?;
    let shim =
        ShimRecord { process, pause, user_namespace: users.as_ref().map(descriptor_for_others), applies_device_edits: true };
    state::save(&dir.shim_record(), &shim)?;
    let pod = Pod { dir, sandbox, shim, node_mounts, users };
    hand_over_files(&pod)?;
    Ok((pod, listener))
}

fn forget_inherited() -> io::Result<()> {
    umask(Mode::from_bits_truncate(0o022));
    if setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES, OPEN_FILES).is_err() {
        // Raising the hard limit needs CAP_SYS_RESOURCE.
        let most = getrlimit(Resource::RLIMIT_NOFILE)?.1.min(OPEN_FILES);
        setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    }
    let open: Vec<i32> =
        fs::read_dir("/proc/self/fd")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > libc::STDERR_FILENO) {
        // The descriptor that was used to list the directory is already closed.
        let _ = close(descriptor);
    }
    Ok(())
}

/// Gives the files that all containers mount to the pod's root, readable for every user whatever the agent's umask is.
fn hand_over_files(pod: &Pod) -> io::Result<()> {
    let root = Some(pod.id_on_machine(0));
    for file in [pod.dir.hostname(), pod.dir.resolv_conf()].into_iter().filter(|file| file.exists()) {
        fs::set_permissions(&file, Permissions::from_mode(0o644))?;
        chown(&file, root, root)?;
    }
    if pod.sandbox.config.host_ipc { Ok(()) } else { chown(pod.dir.shared_memory(), root, root) }
}

/// Removes the present and future mounts of other pods from this process's mount namespace. Otherwise each shim would keep the
/// volumes of all pods mounted. `aside` is an unused path.
fn hide_volumes_of_other_pods(own: &Path, aside: &Path) -> io::Result<()> {
    let Some(all) = own.parent() else { return Ok(()) };
    fs::create_dir_all(own)?;
    fs::create_dir_all(aside)?;
    // The copy still receives what the agent mounts below `own`, and nothing else (mount_namespaces(7), "Shared subtrees").
    mount(Some(own), aside, None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>)?;
    match umount2(all, MntFlags::MNT_DETACH) {
        Ok(()) | Err(Errno::EINVAL) => {}
        Err(error) => return Err(error.into()),
    }
    mount(Some("pods"), all, Some("tmpfs"), MsFlags::empty(), Some("size=64k,mode=750"))?;
    fs::create_dir(own)?;
    Ok(mount(Some(aside), own, None::<&str>, MsFlags::MS_MOVE, None::<&str>)?)
}

/// Closes the pipe to the agent, which waits for its end.
pub fn close_stdout() -> io::Result<()> {
    let null = fs::File::options().write(true).open("/dev/null")?;
    Ok(dup2_stdout(&null)?)
}

//! The built-in way to start a container or a command from its OCI configuration: a child of the shim enters the cgroup and the
//! namespaces, builds the root, gives up its privileges and executes the command.
//!
//! **Invariant:** nothing of the image runs or is loaded before the command is executed. So no function of the C library that
//! reads `/etc/nsswitch.conf` may be called here.

mod command;
pub mod config;
mod devices;
mod hooks;
mod privileges;
mod root;
mod streams;

use std::{
    fs::{self, File},
    path::Path,
};

use nix::{
    sched::{CloneFlags, setns, unshare},
    sys::prctl,
    unistd::{Pid, fchdir, setsid},
};

pub use self::streams::InnerStreams;
use self::{
    command::Command,
    config::{Configuration, NamespaceKind},
};
use super::{
    cgroup,
    child::{self, Report},
    failure::{LaunchContext, LaunchError},
    file_owner::creating_files_as,
    in_root::{FileKind, Root},
    kernel,
    state::ContainerDir,
};

/// Starts the first process of a container. Its root is mounted in the bundle, and its cgroup exists.
pub fn start(configuration: &Configuration, bundle: &ContainerDir, streams: InnerStreams) -> Result<Pid, LaunchError> {
    let command = Command::new(configuration)?;

    let processes = match open_existing_namespace(configuration, NamespaceKind::Pid)? {
        Some(namespace) => Processes::Of(namespace),
        None if configuration.has_namespace(NamespaceKind::Pid) => Processes::New,
        None => Processes::OfMachine,
    };
    let users = open_existing_namespace(configuration, NamespaceKind::User)?;
    fork_among(&processes, |report| {
        cgroup::enter(&configuration.linux.cgroups_path).step("enter the container's cgroup")?;
        prepare_process(configuration)?;
        // The shim is in the pod's other namespaces already.
        let mut own = CloneFlags::CLONE_NEWNS;
        own.set(CloneFlags::CLONE_NEWCGROUP, configuration.has_namespace(NamespaceKind::Cgroup));
        unshare(own).step("create the container's namespaces")?;
        let owner = configuration.id_on_machine(0);
        let root = creating_files_as(owner, || {
            let root = root::build(configuration, &bundle.root())?;
            let directory = &configuration.process.cwd;
            root.create(directory, FileKind::Directory).step(format_args!("create the working directory {directory:?}"))?;
            streams.connect(configuration, &root, streams::Console::Mount)?;
            Ok(root)
        })?;
        hooks::run_all(&configuration.hooks.create_container, bundle)?;
        // After the hooks, which would inherit the profile.
        apply_app_armor(configuration)?;
        creating_files_as(owner, || root::seal_and_enter(configuration, root))?;
        enter_working_directory(configuration)?;
        if let Some(users) = &users {
            setns(users, CloneFlags::CLONE_NEWUSER).step("enter the pod's user namespace")?;
            // A copy that the pod's root owns. The kernel locks the mounts in it, so they cannot be made writable or be removed.
            unshare(CloneFlags::CLONE_NEWNS).step("create the container's mount namespace")?;
        }
        command.execute(report)
    })
}

/// Opens the namespace that the container joins. `None` if the configuration names no path for this kind.
fn open_existing_namespace(configuration: &Configuration, kind: NamespaceKind) -> Result<Option<File>, LaunchError> {
    let namespaces = &configuration.linux.namespaces;
    let path = namespaces.iter().find(|namespace| namespace.kind == kind).and_then(|namespace| namespace.path.as_deref());
    path.map(open_namespace).transpose()
}

/// Starts another process in the container whose first process is `first`.
pub fn exec(configuration: &Configuration, first: i32, streams: InnerStreams) -> Result<Pid, LaunchError> {
    let command = Command::new(configuration)?;

    let mounts = open_namespace_of(first, "mnt")?;
    let cgroups =
        if configuration.has_namespace(NamespaceKind::Cgroup) { Some(open_namespace_of(first, "cgroup")?) } else { None };
    let users = if configuration.has_namespace(NamespaceKind::User) { Some(open_namespace_of(first, "user")?) } else { None };
    fork_among(&Processes::Of(open_namespace_of(first, "pid")?), |report| {
        cgroup::enter_beside(&configuration.linux.cgroups_path, first).step("enter the container's cgroup")?;
        prepare_process(configuration)?;
        apply_app_armor(configuration)?;
        if let Some(cgroups) = &cgroups {
            setns(cgroups, CloneFlags::CLONE_NEWCGROUP).step("enter the container's cgroup namespace")?;
        }
        setns(&mounts, CloneFlags::CLONE_NEWNS).step("enter the container's mount namespace")?;
        streams.connect(configuration, &own_root()?, streams::Console::Keep)?;
        enter_working_directory(configuration)?;
        if let Some(users) = &users {
            setns(users, CloneFlags::CLONE_NEWUSER).step("enter the pod's user namespace")?;
        }
        command.execute(report)
    })
}

/// The process namespace of a child.
enum Processes {
    New,
    Of(File),
    OfMachine,
}

fn fork_among(processes: &Processes, work: impl FnOnce(&mut Report) -> Result<(), LaunchError>) -> Result<Pid, LaunchError> {
    let own = open_namespace(Path::new("/proc/self/ns/pid"))?;
    // The container's processes see the child from its first moment. They must not reach its files through `/proc`.
    prctl::set_dumpable(false).step("make the process non-dumpable")?;
    let chosen = match processes {
        Processes::New => unshare(CloneFlags::CLONE_NEWPID),
        Processes::Of(namespace) => setns(namespace, CloneFlags::CLONE_NEWPID),
        Processes::OfMachine => Ok(()),
    };
    let child = chosen.step("enter the container's PID namespace").and_then(|()| child::fork(work));
    setns(&own, CloneFlags::CLONE_NEWPID).step("return to the shim's PID namespace")?;
    prctl::set_dumpable(true).step("make the shim dumpable again")?;
    child?.succeeded()
}

fn open_namespace(path: &Path) -> Result<File, LaunchError> {
    File::open(path).step(format_args!("open the namespace {}", path.display()))
}

/// Writes to `/proc`, so it must come before the container's root is entered: a container can mount anything over its own
/// `/proc`.
fn prepare_process(configuration: &Configuration) -> Result<(), LaunchError> {
    fs::write("/proc/self/oom_score_adj", configuration.process.oom_score_adj.to_string()).step("set the out-of-memory score")?;
    setsid().step("start a session")?;
    // A kernel may have no keyrings.
    drop(kernel::join_new_session_keyring());
    Ok(())
}

/// Takes effect with the next program. Writes to `/proc`, like [`prepare_process`].
fn apply_app_armor(configuration: &Configuration) -> Result<(), LaunchError> {
    let Some(profile) = &configuration.process.apparmor_profile else { return Ok(()) };
    // Linux has the first file since 5.8.
    let file = ["/proc/self/attr/apparmor/exec", "/proc/self/attr/exec"].into_iter().find(|file| Path::new(file).exists());
    fs::write(file.unwrap_or_default(), format!("exec {profile}")).step(format_args!("apply the AppArmor profile {profile}"))
}

fn own_root() -> Result<Root, LaunchError> {
    Root::new(Path::new("/")).step("open the container's root")
}

/// Does not follow the links of `/proc`, which may lead out of the container (CVE-2024-21626).
fn enter_working_directory(configuration: &Configuration) -> Result<(), LaunchError> {
    let directory = &configuration.process.cwd;
    own_root()?.find(directory).and_then(fchdir).step(format_args!("enter the working directory {directory:?}"))
}

fn open_namespace_of(process: i32, name: &str) -> Result<File, LaunchError> {
    open_namespace(Path::new(&format!("/proc/{process}/ns/{name}")))
}

//! Builds a container's view of the files, in its own mount namespace, and makes it the root of the process.

use std::{io, os::fd::OwnedFd, path::Path};

use nix::{
    errno::Errno,
    fcntl::OFlag,
    mount::{MntFlags, MsFlags, umount2},
    sys::stat::fstat,
    unistd::{chdir, fchdir, pivot_root, symlinkat},
};

use super::{
    config::{Configuration, Mount, NamespaceKind},
    devices,
};
use crate::{
    embedded::{
        cgroup,
        failure::{LaunchContext, LaunchError},
        in_root::{FileKind, Root},
        mount::{self, Options},
    },
    files::descriptor,
};

/// Makes all mounts and devices of the configuration.
pub fn build(configuration: &Configuration, dir: &Path) -> Result<Root, LaunchError> {
    // The sources are copied first: a copy shares its later mounts with the node only as long as its source does.
    let mut trees = Vec::new();
    for wanted in &configuration.mounts {
        let copy = if wanted.options.iter().any(|option| option == "rbind") { mount::copy_tree } else { mount::copy_mount };
        let tree = (wanted.kind == "bind").then(|| mount::open_path(&wanted.source).and_then(|source| copy(&source)));
        trees.push(tree.transpose().step(describe(wanted))?);
    }
    mount::change(Path::new("/"), MsFlags::MS_REC | MsFlags::MS_SLAVE).step("separate the container's mounts")?;
    let root = Root::new(dir).step("open the container's root")?;
    for (wanted, tree) in configuration.mounts.iter().zip(trees) {
        let options = Options::parse(&wanted.options);
        let mounted = match tree {
            Some(tree) => attach_tree(&root, &tree, &wanted.destination, &options),
            None if wanted.kind == "cgroup" => mount_cgroups(configuration, &root, &wanted.destination, options.flags),
            None => mount_file_system(configuration, &root, wanted, &options),
        };
        mounted.step(describe(wanted))?;
    }
    devices::create(configuration, &root)?;
    Ok(root)
}

/// Hides and write-protects what the configuration says, and leaves the machine's files behind.
pub fn seal_and_enter(configuration: &Configuration, root: Root) -> Result<(), LaunchError> {
    for path in &configuration.linux.readonly_paths {
        if_exists(&root, path, |target| mount::bind(target, target, MsFlags::MS_RDONLY))
            .step(format_args!("make {path:?} read-only"))?;
    }
    let null = mount::open_path(Path::new("/dev/null")).step("open /dev/null")?;
    for path in &configuration.linux.masked_paths {
        if_exists(&root, path, |target| mask(target, &null)).step(format_args!("hide {path:?}"))?;
    }
    if configuration.root.readonly {
        mount::add_flags(&root.0, MsFlags::MS_RDONLY).step("make the root read-only")?;
    }
    pivot_into(&root).step("enter the container's root")
}

fn pivot_into(root: &Root) -> nix::Result<()> {
    fchdir(&root.0)?;
    // The old root lies on top of the new one afterwards (pivot_root(2), "Notes").
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    chdir("/")
}

/// Hides a directory under an empty file system, and a file under `/dev/null`.
fn mask(target: &OwnedFd, null: &OwnedFd) -> io::Result<()> {
    match FileKind::of(target)? {
        FileKind::Directory => mount::new_file_system("tmpfs", target, MsFlags::MS_RDONLY, ""),
        FileKind::File => mount::bind(null, target, MsFlags::empty()),
    }
}

fn describe(wanted: &Mount) -> String {
    format!("mount {:?} at {:?}", wanted.source, wanted.destination)
}

fn if_exists(root: &Root, path: &Path, change: impl FnOnce(&OwnedFd) -> io::Result<()>) -> io::Result<()> {
    match root.find(path) {
        Ok(found) => change(&found),
        Err(Errno::ENOENT | Errno::ENOTDIR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn mount_point(root: &Root, path: &Path, kind: FileKind) -> io::Result<OwnedFd> {
    let target = root.create(path, kind)?;
    if device_and_inode(&target)? == device_and_inode(&root.0)? {
        return Err(io::Error::other("nothing can be mounted over the container's root"));
    }
    match (kind, FileKind::of(&target)?) {
        (FileKind::File, FileKind::Directory) => {
            Err(io::Error::other("not a directory: a file cannot be mounted over a directory"))
        }
        (FileKind::Directory, FileKind::File) => {
            Err(io::Error::other("not a directory: a directory cannot be mounted over a file"))
        }
        _ => Ok(target),
    }
}

fn device_and_inode(file: &OwnedFd) -> nix::Result<(libc::dev_t, libc::ino_t)> {
    fstat(file).map(|status| (status.st_dev, status.st_ino))
}

fn attach_tree(root: &Root, tree: &OwnedFd, destination: &Path, options: &Options) -> io::Result<()> {
    mount::attach(tree, &mount_point(root, destination, FileKind::of(tree)?)?)?;
    mount::change(&descriptor(tree), MsFlags::MS_REC | options.propagation)?;
    mount::add_flags(tree, options.flags)
}

fn mount_file_system(configuration: &Configuration, root: &Root, wanted: &Mount, options: &Options) -> io::Result<()> {
    let target = mount_point(root, &wanted.destination, FileKind::Directory)?;
    // A volume could redirect a link later, and the paths that are hidden would no longer be the real ones (CVE-2019-19921).
    let has_masks = wanted.kind == "proc" || wanted.kind == "sysfs";
    if has_masks && root.open(&wanted.destination, OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_DIRECTORY).is_err() {
        return Err(io::Error::other("the path is a symbolic link in the image, but must be a directory"));
    }
    let data: Vec<String> = options.data.iter().map(|option| with_group_on_machine(configuration, option)).collect();
    mount::new_file_system(&wanted.kind, &target, options.flags, &data.join(","))
}

/// Translates the group in a mount option `gid=…` from the pod's user namespace to the machine's.
fn with_group_on_machine(configuration: &Configuration, option: &str) -> String {
    match option.strip_prefix("gid=").and_then(|group| group.parse().ok()) {
        Some(group) => format!("gid={}", configuration.id_on_machine(group)),
        None => option.to_owned(),
    }
}

/// Shows the container its own cgroups. Java, Go and others size their heaps and thread pools by them.
fn mount_cgroups(configuration: &Configuration, root: &Root, destination: &Path, flags: MsFlags) -> io::Result<()> {
    let target = mount_point(root, destination, FileKind::Directory)?;
    if configuration.has_namespace(NamespaceKind::Cgroup) {
        return mount::new_file_system("cgroup2", &target, flags, "");
    }
    if cgroup::is_unified() {
        // A new mount outside a cgroup namespace would reset the options of the machine's hierarchy.
        let tree = mount::copy_tree(&mount::open_path(Path::new(cgroup::MOUNT_POINT))?)?;
        return attach_tree(root, &tree, destination, &Options { flags, ..Options::parse(&[]) });
    }
    mount::new_file_system("tmpfs", &target, flags - MsFlags::MS_RDONLY, "mode=755")?;
    let hierarchies = root.find(destination)?;
    // A program that found the v2 hierarchy of a hybrid machine would look for its limits there.
    for (name, own) in cgroup::v1_dirs(&configuration.linux.cgroups_path)? {
        mount::bind(&mount::open_path(&own)?, &root.create(&destination.join(&name), FileKind::Directory)?, flags)?;
        // A hierarchy `cpu,cpuacct` is also found as `cpu`.
        for controller in name.split(',').filter(|controller| *controller != name) {
            symlinkat(name.as_str(), &hierarchies, controller)?;
        }
    }
    mount::add_flags(&hierarchies, flags)
}

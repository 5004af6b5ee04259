//! Prepares the files of a container before any OCI runtime sees them: its root, and the volumes that need more than a bind
//! mount. So they work the same with every handler.

use std::{
    fs::{self, File},
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::fs::chown,
    },
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    mount::{MntFlags, MsFlags, umount2},
    sched::{CloneFlags, setns},
    unistd::chdir,
};

use super::{
    super::{
        cgroup,
        edits::DeviceMount,
        failure::{LaunchContext, LaunchError},
        file_owner::creating_files_as,
        in_root::{FileKind, Root},
        kernel, mount, spec,
        state::{ContainerDir, ContainerRecord},
    },
    pod::Pod,
};
use crate::{
    overlay::{mount_layers, path_option},
    runtime::{Mount, MountPropagation},
};

/// Holds prepared mounts in the shim's namespace until the container has copied them.
pub struct ContainerFiles<'a> {
    pod: &'a Pod,
    bundle: ContainerDir,
    /// How many mounts are in [`ContainerFiles::dir`]. It is a tmpfs from the first one on.
    staged: usize,
}

impl<'a> ContainerFiles<'a> {
    pub fn new(pod: &'a Pod, container: &str) -> ContainerFiles<'a> {
        ContainerFiles { pod, bundle: pod.dir.container(container), staged: 0 }
    }

    /// Mounts the image's layers with a writable layer on top.
    pub fn mount_root(&mut self, record: &ContainerRecord) -> io::Result<Root> {
        let root = self.bundle.root();
        let [upper, work, empty] = [self.bundle.writable_layer(), self.bundle.0.join("work"), self.bundle.0.join("empty")];
        for dir in [&root, &upper, &work, &empty] {
            fs::create_dir_all(dir)?;
        }
        let owner = Some(self.pod.id_on_machine(0));
        chown(&upper, owner, owner)?;
        let mut layers_dir = record.layers_dir.clone();
        if let Some(users) = &self.pod.users {
            let tree = mount::copy_tree(&mount::open_path(&layers_dir)?)?;
            kernel::map_owners(tree.as_fd(), users.as_fd())?;
            layers_dir = self.stage(&tree)?;
        }
        let mut layers: Vec<PathBuf> = record.layers.iter().map(|layer| layers_dir.join(layer)).collect();
        if layers.is_empty() {
            layers.push(empty);
        }
        let flags = spec::root_flags(record.config.security.privileged, cgroup::filters_devices());
        // Without `volatile`, the end of each container writes out everything that any process has written to the node's disk.
        // The writable layer is never mounted again, so it need not survive a crash. Linux knows the option since 5.10.
        let options = [path_option("upperdir", &upper), path_option("workdir", &work), "volatile".to_owned()];
        match mount_layers(&layers, &options, &root, flags) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => mount_layers(&layers, &options[..2], &root, flags),
            mounted => mounted,
        }?;
        Ok(Root::new(&root)?)
    }

    /// The pod's mounts and the image's volumes, with sources that a plain bind mount can take.
    pub fn mounts(&mut self, record: &ContainerRecord, root: &Root) -> Result<Vec<Mount>, LaunchError> {
        let mut mounts = Vec::new();
        for wanted in &record.config.mounts {
            let container_path = Path::new("/").join(&wanted.container_path);
            let host_path = self.source(wanted).step(format_args!("mount {:?} at {container_path:?}", wanted.host_path))?;
            mounts.push(Mount { host_path, container_path, ..wanted.clone() });
        }
        for path in record.defaults.volumes.iter().flat_map(|volumes| volumes.keys()) {
            let container_path = Path::new("/").join(path);
            if container_path.parent().is_some() && !mounts.iter().any(|mount| mount.container_path == container_path) {
                let host_path = self.image_volume(root, &container_path)?;
                mounts.push(Mount { host_path, container_path, ..Mount::default() });
            }
        }
        Ok(mounts)
    }

    /// Gives a device's bind mount a source that a plain bind mount can take.
    pub fn prepare_device_mount(&mut self, mount: &mut DeviceMount) -> Result<(), LaunchError> {
        if mount.kind != "bind" {
            return Ok(());
        }
        let propagation = match (has_option(mount, "rshared"), has_option(mount, "rslave")) {
            (true, _) => MountPropagation::Bidirectional,
            (false, true) => MountPropagation::HostToContainer,
            (false, false) => MountPropagation::Private,
        };
        let wanted = Mount {
            host_path: mount.source.clone(),
            propagation,
            recursive_read_only: has_option(mount, "rro"),
            ..Mount::default()
        };
        // Unlike the directory of a volume, a missing file of a driver is not created.
        let source = fs::metadata(&mount.source).and_then(|_| self.source(&wanted));
        mount.source = source.step(format_args!("mount {:?} at {:?}", mount.source, mount.destination))?;
        mount.options.retain(|option| option != "rro");
        if wanted.recursive_read_only {
            mount.options.push("ro".to_owned());
        }
        Ok(())
    }

    /// A `VOLUME` of the image is a second mount of the root's own directory. So it has the image's files without a copy, and
    /// stays writable when the root is not.
    fn image_volume(&mut self, root: &Root, path: &Path) -> Result<PathBuf, LaunchError> {
        let action = format!("create the image's volume {path:?}");
        let dir = creating_files_as(self.pod.id_on_machine(0), || root.create(path, FileKind::Directory).step(&action))?;
        mount::copy_tree(&dir).and_then(|tree| self.stage(&tree)).step(action)
    }

    fn source(&mut self, wanted: &Mount) -> io::Result<PathBuf> {
        let path = &wanted.host_path;
        // As in containerd, for a hostPath without a type.
        if !path.try_exists()? {
            fs::create_dir_all(path)?;
        }
        let is_private = wanted.propagation == MountPropagation::Private;
        if is_private && !wanted.recursive_read_only && self.pod.users.is_none() {
            return Ok(path.clone());
        }
        let tree = if is_private { mount::copy_tree(&mount::open_path(path)?)? } else { self.copy_from_node(path)? };
        if wanted.recursive_read_only {
            kernel::make_tree_read_only(tree.as_fd())?;
        }
        if let Some(users) = &self.pod.users {
            kernel::map_owners(tree.as_fd(), users.as_fd()).map_err(|error| {
                io::Error::other(format!("hostUsers: false requires a file system with idmapped mounts: {error}"))
            })?;
        }
        self.stage(&tree)
    }

    /// A copy that shares its later mounts with the node, in both directions.
    fn copy_from_node(&self, path: &Path) -> io::Result<OwnedFd> {
        let own = File::open("/proc/self/ns/mnt")?;
        setns(&self.pod.node_mounts, CloneFlags::CLONE_NEWNS)?;
        let tree = share(path).and_then(|()| mount::copy_tree(&mount::open_path(path)?));
        setns(&own, CloneFlags::CLONE_NEWNS)?;
        chdir(&self.pod.dir.0)?;
        tree
    }

    fn dir(&self) -> PathBuf {
        self.bundle.0.join("mounts")
    }

    /// Gives a detached tree a path.
    fn stage(&mut self, tree: &OwnedFd) -> io::Result<PathBuf> {
        let dir = self.dir();
        if self.staged == 0 {
            fs::create_dir_all(&dir)?;
            mount::new_file_system("tmpfs", &mount::open_path(&dir)?, MsFlags::empty(), "mode=711")?;
        }
        self.staged += 1;
        let name = self.staged.to_string();
        mount::attach(tree, &Root::new(&dir)?.create(Path::new(&name), FileKind::of(tree)?)?)?;
        Ok(dir.join(name))
    }
}

fn has_option(mount: &DeviceMount, wanted: &str) -> bool {
    mount.options.iter().any(|option| option == wanted)
}

impl Drop for ContainerFiles<'_> {
    fn drop(&mut self) {
        // Unmounting a shared tree would unmount on the node too. What stays here goes when the shim exits.
        if self.staged > 0 && mount::change(&self.dir(), MsFlags::MS_REC | MsFlags::MS_PRIVATE).is_ok() {
            let _ = umount2(&self.dir(), MntFlags::MNT_DETACH);
        }
    }
}

/// Makes the mount that holds the path shared. systemd does that for all mounts at boot, but other machines leave them private.
fn share(path: &Path) -> io::Result<()> {
    for dir in path.canonicalize()?.ancestors() {
        match mount::change(dir, MsFlags::MS_SHARED) {
            // Not a mount point.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            shared => return shared,
        }
    }
    Err(Errno::EINVAL.into())
}

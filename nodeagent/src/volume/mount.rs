//! Mounts directories and devices with the `mountOptions` of a PersistentVolume.

use std::{fs, io, path::Path};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sys::statvfs::{FsFlags, statvfs},
};
use trireme_containers::mounts::is_mount_point;

/// The options of mount(8) that are flags. Those without a flag name the default.
const FLAGS: &[(&[&str], MsFlags)] = &[
    (&["ro"], MsFlags::MS_RDONLY),
    (&["nosuid"], MsFlags::MS_NOSUID),
    (&["nodev"], MsFlags::MS_NODEV),
    (&["noexec"], MsFlags::MS_NOEXEC),
    (&["noatime"], MsFlags::MS_NOATIME),
    (&["nodiratime"], MsFlags::MS_NODIRATIME),
    (&["relatime"], MsFlags::MS_RELATIME),
    (&["strictatime"], MsFlags::MS_STRICTATIME),
    (&["defaults", "rw", "suid", "dev", "exec", "atime", "diratime", "bind"], MsFlags::empty()),
];

/// A bind mount must keep these restrictions of its source.
const INHERITED: [(FsFlags, MsFlags); 4] = [
    (FsFlags::ST_RDONLY, MsFlags::MS_RDONLY),
    (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
    (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
    (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
];

pub struct MountOptions {
    pub flags: MsFlags,
    /// For the file system of a device. They have no effect on a directory, as with mount(8).
    others: Vec<String>,
}

impl MountOptions {
    pub fn parse(options: &[String]) -> Self {
        let mut parsed = Self { flags: MsFlags::empty(), others: Vec::new() };
        for option in options.iter().flat_map(|options| options.split(',')) {
            match FLAGS.iter().find(|(names, _)| names.contains(&option)) {
                Some((_, flag)) => parsed.flags |= *flag,
                None => parsed.others.push(option.to_owned()),
            }
        }
        parsed
    }
}

/// Binds a directory, without the mounts in it.
pub fn dir(source: &Path, target: &Path, options: &MountOptions) -> io::Result<()> {
    staged(target, options.flags, |stage| Ok(bind(source, stage)?))
}

/// Mounts the file system of a device. The kernel shares it between all mounts of the device, of which some may be read-only.
pub fn device(source: &Path, file_system: &str, target: &Path, options: &MountOptions) -> io::Result<()> {
    let data = options.others.join(",");
    let attach = |stage: &Path, flags| mount(Some(source), stage, Some(file_system), flags, Some(data.as_str()));
    // The second attempt is for a device that cannot be written.
    staged(target, options.flags, |stage| Ok(attach(stage, MsFlags::empty()).or_else(|_| attach(stage, options.flags))?))
}

/// Prepares a mount next to `target` and then binds it there. A new mount propagates to the namespace of the pod's sandbox, but
/// later changes of its flags do not.
pub fn staged(target: &Path, flags: MsFlags, attach: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    // No volume's name starts with a dot.
    let stage = target.with_file_name(format!(".{}", target.file_name().unwrap_or_default().display()));
    unmount(&stage)?;
    fs::create_dir_all(&stage)?;
    fs::create_dir_all(target)?;
    let change = |flags| mount(None::<&str>, &stage, None::<&str>, flags, None::<&str>);
    let mounted = attach(&stage).and_then(|()| {
        // Otherwise the pod's tear-down would also unmount what the machine mounts below the source.
        change(MsFlags::MS_SLAVE)?;
        let before = statvfs(&stage)?.flags();
        let inherited: MsFlags = INHERITED.iter().filter(|(flag, _)| before.contains(*flag)).map(|(_, flag)| *flag).collect();
        change(MsFlags::MS_REMOUNT | MsFlags::MS_BIND | flags | inherited)?;
        Ok(bind(&stage, target)?)
    });
    unmount(&stage)?;
    fs::remove_dir(&stage)?;
    mounted
}

pub fn bind(source: &Path, target: &Path) -> nix::Result<()> {
    mount(Some(source), target, None::<&str>, MsFlags::MS_BIND, None::<&str>)
}

/// Succeeds if nothing is mounted.
pub fn unmount(target: &Path) -> io::Result<()> {
    while is_mount_point(target)? {
        umount2(target, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?;
    }
    Ok(())
}

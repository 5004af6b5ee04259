//! Fills a container's `/dev`. What a volume has put there already stays.

use std::{io, path::Path};

use nix::{
    errno::Errno,
    fcntl::AtFlags,
    sys::stat::{Mode, SFlag, makedev, mknodat, umask},
    unistd::{Gid, Uid, fchownat, symlinkat},
};

use super::config::{Configuration, Device};
use crate::embedded::{
    failure::{LaunchContext, LaunchError},
    in_root::{FileKind, Root},
};

/// The character devices that every container has, with their numbers (runtime specification, "Default Devices").
const USUAL: [(&str, u64, u64); 6] =
    [("null", 1, 3), ("zero", 1, 5), ("full", 1, 7), ("random", 1, 8), ("urandom", 1, 9), ("tty", 5, 0)];
const LINKS: [(&str, &str); 6] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("core", "/proc/kcore"),
    ("ptmx", "pts/ptmx"),
];

/// Whether the pod brings its own `/dev`, usually the machine's. Nothing is added to it.
pub fn is_a_volume(configuration: &Configuration) -> bool {
    configuration.mounts.iter().any(|mount| mount.kind == "bind" && mount.destination == Path::new("/dev"))
}

pub fn create(configuration: &Configuration, root: &Root) -> Result<(), LaunchError> {
    let has_own_dir = !is_a_volume(configuration);
    let usual = USUAL.map(|(name, major, minor)| Device {
        path: Path::new("/dev").join(name),
        kind: 'c',
        major,
        minor,
        file_mode: 0o666,
        uid: 0,
        gid: 0,
    });
    for device in configuration.linux.devices.iter().chain(&usual) {
        if has_own_dir || !device.path.starts_with("/dev") {
            create_node(configuration, root, device).step(format_args!("create the device {:?}", device.path))?;
        }
    }
    if has_own_dir {
        let dir = root.find(Path::new("/dev")).step("open /dev")?;
        for (name, target) in LINKS {
            match symlinkat(target, &dir, name) {
                Err(Errno::EEXIST) => {}
                linked => linked.step(format_args!("create the link /dev/{name}"))?,
            }
        }
    }
    Ok(())
}

fn create_node(configuration: &Configuration, root: &Root, device: &Device) -> io::Result<()> {
    let parent = device.path.parent().ok_or(Errno::EINVAL)?;
    let name = device.path.file_name().ok_or(Errno::EINVAL)?;
    let dir = root.create(parent, FileKind::Directory)?;
    let kind = if device.kind == 'b' { SFlag::S_IFBLK } else { SFlag::S_IFCHR };
    let mask = umask(Mode::empty());
    let made = mknodat(&dir, name, kind, Mode::from_bits_truncate(device.file_mode), makedev(device.major, device.minor));
    umask(mask);
    match made {
        Err(Errno::EEXIST) => return Ok(()),
        made => made?,
    }
    let user = Uid::from_raw(configuration.id_on_machine(device.uid));
    let group = Gid::from_raw(configuration.id_on_machine(device.gid));
    Ok(fchownat(&dir, name, Some(user), Some(group), AtFlags::AT_SYMLINK_NOFOLLOW)?)
}

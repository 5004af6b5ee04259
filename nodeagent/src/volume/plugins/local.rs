//! `local` PersistentVolumes with a file system: a folder or a disk of the node.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileTypeExt,
    path::Path,
    process::{Command, Output},
};

use nix::mount::MsFlags;
use parking_lot::Mutex;
use trireme_containers::mounts::is_mount_point;

use crate::volume::{
    mount::{self, MountOptions},
    plugin::{Source, VolumeContext, VolumePlugin},
    record::{Location, Medium, VolumeRecord},
};

/// blkid's exit code for a device on which it recognizes nothing.
const NOTHING_FOUND: i32 = 2;
/// Two pods must not both find a disk empty.
static FORMATTING: Mutex<()> = Mutex::new(());

pub struct Local;

impl VolumePlugin for Local {
    fn name(&self) -> &'static str {
        "local-volume"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: Source<'_>) -> Option<Location> {
        source.persistent()?.local.as_ref()?;
        let read_only = options(source).flags.contains(MsFlags::MS_RDONLY);
        Some(Location { path: context.directory(self.name(), source), read_only, medium: Some(Medium::Persistent) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: Source<'_>, record: &VolumeRecord) -> io::Result<()> {
        let claim = source.claim.ok_or(io::ErrorKind::InvalidInput)?;
        let local = claim.spec.local.as_ref().ok_or(io::ErrorKind::InvalidInput)?;
        let Location { path: target, read_only, .. } = &record.location;
        if !context.is_real() {
            return fs::create_dir_all(target);
        }
        if !is_mount_point(target)? {
            let file_system = local.fs_type.as_deref().filter(|name| !name.is_empty());
            attach(Path::new(&local.path), file_system, target, &options(source))
                .map_err(|error| io::Error::other(format!("failed to mount {:?}: {error}", local.path)))?;
        }
        // As in the kubelet, files do not change their group while another pod uses them.
        if let Some(group) = context.fs_group().filter(|_| !record.is_ready && !read_only)
            && !VolumeRecord::any_of_volume(context.data_dir, &claim.volume_name, |_, other| is_writable(other))?
        {
            group.allow_writing(target)?;
        }
        Ok(())
    }
}

fn is_writable(record: &VolumeRecord) -> bool {
    record.is_ready && !record.location.read_only
}

fn options(source: Source<'_>) -> MountOptions {
    let mut options = MountOptions::parse(source.persistent().and_then(|spec| spec.mount_options.as_deref()).unwrap_or_default());
    if source.is_read_only_claim() {
        options.flags |= MsFlags::MS_RDONLY;
    }
    options
}

fn attach(path: &Path, wanted: Option<&str>, target: &Path, options: &MountOptions) -> io::Result<()> {
    let path = Path::new("/").join(path);
    let kind = fs::metadata(&path)?.file_type();
    if kind.is_dir() {
        return mount::folder(&path, target, options);
    }
    if !kind.is_block_device() {
        return Err(io::Error::other("only directory and block device are supported"));
    }
    let _lock = FORMATTING.lock();
    let file_system = match (probe(&path)?, wanted) {
        (Some(found), Some(wanted)) if found != wanted => {
            return Err(io::Error::other(format!("the disk contains {found}, not {wanted}")));
        }
        (Some(found), _) => found,
        (None, _) if options.flags.contains(MsFlags::MS_RDONLY) => {
            return Err(io::Error::other("cannot mount an unformatted disk read-only"));
        }
        (None, wanted) => format(&path, wanted.unwrap_or("ext4"))?,
    };
    mount::device(&path, &file_system, target, options)
}

/// The type of the file system. `None` only if the disk has no known content at all.
fn probe(device: &Path) -> io::Result<Option<String>> {
    // blkid also reports a disk that it cannot read as empty.
    File::open(device)?.read_exact(&mut vec![0; 1 << 20])?;
    let output = run("blkid", &["--probe", "--output", "export"], device)?;
    if output.status.code() == Some(NOTHING_FOUND) && output.stderr.is_empty() {
        return Ok(None);
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
    match (value("TYPE="), value("PTTYPE=")) {
        _ if !output.status.success() => Err(failure("blkid", &output)),
        (_, Some(_)) => Err(io::Error::other("the disk has partitions")),
        (found, None) => Ok(found.map(str::to_owned)),
    }
}

fn format(device: &Path, file_system: &str) -> io::Result<String> {
    if !file_system.chars().all(|character| character.is_ascii_alphanumeric()) {
        return Err(io::Error::other(format!("{file_system:?} is not a type of file system")));
    }
    let program = format!("mkfs.{file_system}");
    // No blocks are reserved for root.
    let output = run(&program, if file_system.starts_with("ext") { &["-m0"] } else { &[] }, device)?;
    if output.status.success() { Ok(file_system.to_owned()) } else { Err(failure(&program, &output)) }
}

fn run(program: &str, arguments: &[&str], device: &Path) -> io::Result<Output> {
    let output = Command::new(program).args(arguments).arg(device).output();
    output.map_err(|error| io::Error::other(format!("failed to run {program}: {error}")))
}

fn failure(program: &str, output: &Output) -> io::Error {
    io::Error::other(format!("{program} failed with {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim()))
}

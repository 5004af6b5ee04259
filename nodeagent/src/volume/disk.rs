//! Mounts the file system of a disk, formats a disk that is empty, and grows a file system. All calls block.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    process::Command,
};

use nix::mount::MsFlags;

use super::mount::{self, MountOptions};

/// blkid's exit code for a device on which it recognizes nothing.
const NOTHING_FOUND: i32 = 2;

/// The caller makes sure that no other pod does the same with this disk: two must not both find it empty.
pub fn mount(device: &Path, wanted: Option<&str>, target: &Path, options: &MountOptions) -> io::Result<()> {
    let file_system = match (probe(device)?, wanted.filter(|name| !name.is_empty())) {
        (Some(found), Some(wanted)) if found != wanted => {
            return Err(io::Error::other(format!("the disk contains {found}, not {wanted}")));
        }
        (Some(found), _) => found,
        (None, _) if options.flags.contains(MsFlags::MS_RDONLY) => {
            return Err(io::Error::other("cannot mount an unformatted disk read-only"));
        }
        (None, wanted) => format(device, wanted.unwrap_or("ext4"))?,
    };
    mount::device(device, &file_system, target, options)
}

/// Grows a mounted file system to the size of its disk.
pub fn grow(device: &Path, mount_point: &Path) -> io::Result<()> {
    let grown = match probe(device)?.unwrap_or_default().as_str() {
        "ext3" | "ext4" => run("resize2fs", &[], &[device], &[]),
        "xfs" => run("xfs_growfs", &["-d"], &[mount_point], &[]),
        "btrfs" => run("btrfs", &["filesystem", "resize", "max"], &[mount_point], &[]),
        other => Err(io::Error::other(format!("a file system of type {other:?} cannot be grown"))),
    };
    grown.map(drop)
}

/// The type of the file system. `None` only if the disk has no known content at all.
fn probe(device: &Path) -> io::Result<Option<String>> {
    // blkid also reports a disk that it cannot read as empty.
    File::open(device)?.read_exact(&mut vec![0; 1 << 20])?;
    let text = run("blkid", &["--probe", "--output", "export"], &[device], &[NOTHING_FOUND])?;
    let value = |key| text.lines().find_map(|line| line.strip_prefix(key));
    match value("PTTYPE=") {
        Some(_) => Err(io::Error::other("the disk has partitions")),
        None => Ok(value("TYPE=").map(str::to_owned)),
    }
}

fn format(device: &Path, file_system: &str) -> io::Result<String> {
    if !file_system.chars().all(|character| character.is_ascii_alphanumeric()) {
        return Err(io::Error::other(format!("{file_system:?} is not a type of file system")));
    }
    // No blocks are reserved for root.
    run(&format!("mkfs.{file_system}"), if file_system.starts_with("ext") { &["-m0"] } else { &[] }, &[device], &[])?;
    Ok(file_system.to_owned())
}

/// Returns the output of a program. The exit codes in `harmless` count as success if it has no problem.
pub fn run(program: &str, options: &[&str], paths: &[&Path], harmless: &[i32]) -> io::Result<String> {
    let output = Command::new(program).args(options).args(paths).output();
    let output = output.map_err(|error| io::Error::other(format!("failed to run {program}: {error}")))?;
    let is_harmless = output.status.code().is_some_and(|code| harmless.contains(&code)) && output.stderr.is_empty();
    if output.status.success() || is_harmless {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(io::Error::other(format!("{program} failed with {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim())))
}

//! `fsGroup` and `fsGroupChangePolicy`: gives a pod's group access to its volumes (`pkg/volume/volume_linux.go`).

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
};

use k8s_openapi::api::core::v1::Pod;
use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat2},
    unistd::{Gid, fchownat},
};
use trireme_containers::files::descriptor;

/// With the setgid bit, so that new files belong to the group, too.
const DIR_ONLY_BITS: u32 = 0o2110;
const DIR_BITS: u32 = DIR_ONLY_BITS | 0o660;
/// Each level holds two descriptors. Files below this depth keep their group.
const MAX_DEPTH: usize = 128;

#[derive(Clone, Copy, Debug)]
pub struct FsGroup {
    group: u32,
    policy: ChangePolicy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangePolicy {
    Always,
    OnRootMismatch,
}

impl FsGroup {
    pub fn of(pod: &Pod) -> Option<Self> {
        let context = pod.spec.as_ref()?.security_context.as_ref()?;
        let policy = match context.fs_group_change_policy.as_deref() {
            Some("OnRootMismatch") => ChangePolicy::OnRootMismatch,
            _ => ChangePolicy::Always,
        };
        Some(Self { group: u32::try_from(context.fs_group?).ok()?, policy })
    }

    pub fn id(self) -> u32 {
        self.group
    }

    /// Lets the group read the files that the agent has written.
    pub fn allow_reading(self, dir: &Path) -> io::Result<()> {
        self.change_all(&File::open(dir)?, 0o440)
    }

    /// Lets the group read and write all files of a persistent volume.
    pub fn allow_writing(self, volume: &Path) -> io::Result<()> {
        self.change_unless_root_matches(volume)
            .map_err(|error| io::Error::other(format!("failed to apply fsGroup to {}: {error}", volume.display())))
    }

    fn change_unless_root_matches(self, volume: &Path) -> io::Result<()> {
        let root = File::open(volume)?;
        if self.policy == ChangePolicy::OnRootMismatch && self.has_access(&root.metadata()?, DIR_BITS) {
            return Ok(());
        }
        self.change_all(&root, 0o660)
    }

    fn has_access(self, metadata: &fs::Metadata, bits: u32) -> bool {
        metadata.gid() == self.group && metadata.mode() & bits == bits
    }

    /// As in the kubelet, a file that refuses its new group or mode does not keep the pod from starting. Many shares refuse both.
    fn change_all(self, root: &File, file_bits: u32) -> io::Result<()> {
        let mut refusals = Refusals::default();
        self.change(root, file_bits, 0, &mut refusals)?;
        if let Some((file, error)) = refusals.first {
            let file = file.display();
            tracing::warn!(group = self.group, refusals = refusals.count, %file, %error, "failed to apply fsGroup to some files");
        }
        Ok(())
    }

    /// Uses only descriptors, as a pod may replace a name by a link at any time. Changes a directory after its content, so that a
    /// root that matches proves a complete pass.
    fn change(self, file: &File, file_bits: u32, depth: usize, refusals: &mut Refusals) -> io::Result<()> {
        let metadata = file.metadata()?;
        if metadata.is_dir() && depth < MAX_DEPTH {
            let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_NO_XDEV);
            for entry in fs::read_dir(descriptor(file))? {
                match openat2(file, entry?.file_name().as_os_str(), how) {
                    Err(Errno::ENOENT | Errno::EXDEV) => {}
                    child => self.change(&child?.into(), file_bits, depth + 1, refusals)?,
                }
            }
        }
        let bits = if metadata.is_dir() { DIR_ONLY_BITS | file_bits } else { file_bits };
        if self.has_access(&metadata, bits) {
            return Ok(());
        }
        if let Err(error) = fchownat(file, "", None, Some(Gid::from_raw(self.group)), AtFlags::AT_EMPTY_PATH) {
            refusals.note(file, error.into());
        }
        if !metadata.is_symlink()
            && let Err(error) = fs::set_permissions(descriptor(file), fs::Permissions::from_mode(metadata.mode() | bits))
        {
            refusals.note(file, error);
        }
        Ok(())
    }
}

/// The failed calls of one pass. A volume can have millions of files, so only the first is logged.
#[derive(Default)]
struct Refusals {
    count: u64,
    first: Option<(PathBuf, io::Error)>,
}

impl Refusals {
    fn note(&mut self, file: &File, error: io::Error) {
        self.count += 1;
        self.first.get_or_insert_with(|| (fs::read_link(descriptor(file)).unwrap_or_default(), error));
    }
}

/// The mode and the group of a new volume's directory.
#[derive(Clone, Copy, Debug)]
pub struct Access {
    pub mode: u32,
    pub group: Option<u32>,
}

impl Access {
    pub fn new(mode: u32, fs_group: Option<FsGroup>) -> Self {
        Self { mode: if fs_group.is_some() { mode | DIR_BITS } else { mode }, group: fs_group.map(|owner| owner.group) }
    }

    /// The directory only gets its name when its owner and mode are set, so that an existing one is complete.
    pub fn create_dir(self, target: &Path) -> io::Result<()> {
        if target.try_exists()? {
            return Ok(());
        }
        // Volume names have no dots, so no volume has this path.
        let unfinished = target.with_extension("new");
        fs::create_dir_all(&unfinished)?;
        chown(&unfinished, None, self.group)?;
        fs::set_permissions(&unfinished, fs::Permissions::from_mode(self.mode))?;
        fs::rename(&unfinished, target)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    use super::*;
    use crate::volume::mount::{self, MountOptions};

    #[test]
    #[ignore = "needs root to change owners"]
    fn a_file_that_refuses_its_group_or_its_mode_gets_the_other() {
        for (missing, expected) in [(CapabilitySet::CHOWN, (0o660, 0)), (CapabilitySet::FOWNER, (0o600, 7))] {
            let volume = tempfile::tempdir().unwrap();
            let file = volume.path().join("file");
            File::create(&file).unwrap().set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
            chown(&file, Some(1000), None).unwrap();

            let all = capabilities(None).unwrap();
            let mut fewer = all;
            fewer.effective.remove(missing);
            set_capabilities(None, fewer).unwrap();
            let outcome = FsGroup { group: 7, policy: ChangePolicy::Always }.allow_writing(volume.path());
            set_capabilities(None, all).unwrap();

            outcome.unwrap();
            let found = fs::metadata(&file).unwrap();
            assert_eq!((found.mode() & 0o777, found.gid()), expected, "{missing:?}");
        }
    }

    #[test]
    #[ignore = "needs root to mount"]
    fn the_group_gets_the_volume_and_nothing_else() {
        let temporary = tempfile::tempdir().unwrap();
        let path = |name: &str| temporary.path().join(name);
        let private_file = |name| {
            fs::create_dir_all(path(name).parent().unwrap()).unwrap();
            File::create(path(name)).unwrap().set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
        };
        let access = |name| fs::metadata(path(name)).map(|found| (found.mode() & 0o7770, found.gid())).unwrap();
        let apply = |group, policy| FsGroup { group, policy }.allow_writing(&path("volume")).unwrap();
        private_file("volume/folder/file");
        private_file("outside/file");
        symlink(path("outside"), path("volume/to-folder")).unwrap();
        symlink(path("outside/file"), path("volume/to-file")).unwrap();
        mount::dir(&path("outside"), &path("volume/mounted"), &MountOptions::parse(&[])).unwrap();
        apply(7, ChangePolicy::OnRootMismatch);
        mount::unmount(&path("volume/mounted")).unwrap();
        assert_eq!(["volume/folder", "volume/folder/file", "outside/file"].map(access), [(0o2770, 7), (0o660, 7), (0o600, 0)]);
        assert_eq!(access("outside").1, 0);
        for (group, policy, mode) in
            [(7, ChangePolicy::OnRootMismatch, 0o600), (7, ChangePolicy::Always, 0o660), (8, ChangePolicy::OnRootMismatch, 0o660)]
        {
            private_file("volume/key");
            apply(group, policy);
            assert_eq!(access("volume/key"), (mode, group), "{policy:?}");
        }
    }
}

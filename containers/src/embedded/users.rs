//! The user and the groups of a container's process, from the pod's security settings and the image's `User`. Names are looked up
//! in the image's `/etc/passwd` and `/etc/group`.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read},
    path::Path,
};

use super::in_root::Root;
use crate::{
    files::descriptor,
    runtime::{ContainerSecurity, Mount},
};

/// Why the user or a group of a container cannot be resolved.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    #[error("unable to find user {name}: no matching entries in passwd file")]
    UnknownUser { name: String },
    #[error("unable to find group {name}: no matching entries in group file")]
    UnknownGroup { name: String },
    #[error("{number} is not a user or group number")]
    InvalidId { number: i64 },
    #[error("container has runAsNonRoot and image will run as root")]
    RunsAsRoot,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    pub user: u32,
    pub group: u32,
    pub additional_groups: BTreeSet<u32>,
    /// Empty if the image does not know the user.
    pub home: String,
}

/// The content of the image's `passwd` and `group` files. Empty where the image has no such file.
#[derive(Clone, Debug, Default)]
pub struct Accounts {
    pub passwd: String,
    pub group: String,
}

/// The rest of a larger file is ignored: the image is not trusted.
const MAX_FILE_BYTES: u64 = 4 << 20;

impl Accounts {
    /// Reads the files from an image's root. Links cannot lead out of it.
    pub fn read(root: &Root) -> io::Result<Accounts> {
        Ok(Accounts { passwd: read_inside(root, Path::new("etc/passwd"))?, group: read_inside(root, Path::new("etc/group"))? })
    }

    /// The user's home directory by the `/etc/passwd` that one of these volumes puts over the image's, if one does. Pods with an
    /// arbitrary user bring such a file.
    pub fn home_in_volumes(mounts: &[Mount], user: u32) -> Option<String> {
        let covering =
            mounts.iter().filter_map(|mount| Some((mount, Path::new("/etc/passwd").strip_prefix(&mount.container_path).ok()?)));
        let (mount, rest) = covering.min_by_key(|(_, rest)| rest.components().count())?;
        let passwd = match rest.as_os_str().is_empty() {
            true => read_inside(&Root::new(Path::new("/")).ok()?, &mount.host_path),
            false => read_inside(&Root::new(&mount.host_path).ok()?, rest),
        };
        Some(Accounts { passwd: passwd.ok()?, group: String::new() }.user(&user.to_string()).ok()?.home)
    }

    /// Resolves as the CRI runtimes do: the pod's numbers override the image's names, and the image's group only counts together
    /// with the image's user.
    pub fn resolve(&self, security: &ContainerSecurity, image_user: &str) -> Result<Credentials, CredentialsError> {
        let (user_text, group_text) = match security.run_as_user {
            Some(user) => (user.to_string(), None),
            None => match image_user.split_once(':') {
                Some((user, group)) => (user.to_owned(), Some(group.to_owned()).filter(|group| !group.is_empty())),
                None => (image_user.to_owned(), None),
            },
        };
        let account = self.user(&user_text)?;
        let group = match (security.run_as_group, group_text) {
            (Some(group), _) => parse_id(group)?,
            (None, Some(group)) => self.group(&group)?,
            (None, None) => account.group,
        };
        if security.run_as_non_root && account.number == 0 {
            return Err(CredentialsError::RunsAsRoot);
        }
        let mut additional_groups = match &account.name {
            Some(name) if !security.strict_groups => self.groups_of(name),
            _ => BTreeSet::new(),
        };
        for supplemental in &security.supplemental_groups {
            additional_groups.insert(parse_id(*supplemental)?);
        }
        additional_groups.insert(group);
        Ok(Credentials { user: account.number, group, additional_groups, home: account.home })
    }

    fn user(&self, text: &str) -> Result<Account, CredentialsError> {
        let number = if text.is_empty() { Some(0) } else { text.parse::<u32>().ok() };
        for line in self.passwd.lines() {
            let fields: Vec<&str> = line.split(':').collect();
            let [name, _, user, group, ..] = fields.as_slice() else { continue };
            let (Ok(user), Ok(group)) = (user.parse::<u32>(), group.parse::<u32>()) else { continue };
            if *name == text || number == Some(user) {
                let home = fields.get(5).copied().unwrap_or_default().to_owned();
                return Ok(Account { number: user, group, name: Some((*name).to_owned()), home });
            }
        }
        match number {
            Some(number) => Ok(Account { number, group: 0, name: None, home: String::new() }),
            None => Err(CredentialsError::UnknownUser { name: text.to_owned() }),
        }
    }

    fn group(&self, text: &str) -> Result<u32, CredentialsError> {
        for line in self.group.lines() {
            let mut fields = line.split(':');
            if fields.next() == Some(text)
                && let Some(number) = fields.nth(1).and_then(|number| number.parse().ok())
            {
                return Ok(number);
            }
        }
        text.parse().map_err(|_| CredentialsError::UnknownGroup { name: text.to_owned() })
    }

    fn groups_of(&self, user: &str) -> BTreeSet<u32> {
        let mut groups = BTreeSet::new();
        for line in self.group.lines() {
            let fields: Vec<&str> = line.split(':').collect();
            if let [_, _, number, members] = fields.as_slice()
                && members.split(',').any(|member| member == user)
                && let Ok(number) = number.parse()
            {
                groups.insert(number);
            }
        }
        groups
    }
}

struct Account {
    number: u32,
    group: u32,
    name: Option<String>,
    home: String,
}

fn parse_id(number: i64) -> Result<u32, CredentialsError> {
    u32::try_from(number).map_err(|_| CredentialsError::InvalidId { number })
}

fn read_inside(root: &Root, path: &Path) -> io::Result<String> {
    // It is opened for reading only if it is a plain file: opening a device can have effects.
    let file = match root.find(path) {
        Ok(file) => File::from(file),
        Err(nix::errno::Errno::ENOENT | nix::errno::Errno::ENOTDIR) => return Ok(String::new()),
        Err(error) => return Err(error.into()),
    };
    if !file.metadata()?.is_file() {
        return Ok(String::new());
    }
    let mut bytes = Vec::new();
    File::open(descriptor(&file))?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accounts() -> Accounts {
        Accounts {
            passwd: "root:x:0:0:root:/root:/bin/sh\nworker:x:1000:1001::/:\nbroken\n".to_owned(),
            group: "root:x:0:\nextra:x:2000:worker,root\nlast:x:3000:\n".to_owned(),
        }
    }

    #[test]
    fn users_are_resolved_as_in_the_cri_runtimes() {
        let pod = |user, group| ContainerSecurity { run_as_user: user, run_as_group: group, ..ContainerSecurity::default() };
        for (security, image_user, expected) in [
            (pod(None, None), "", (0, 0, vec![0, 2000])),
            (pod(None, None), "worker", (1000, 1001, vec![1001, 2000])),
            (pod(None, None), "worker:last", (1000, 3000, vec![2000, 3000])),
            (pod(None, None), "1000:77", (1000, 77, vec![77, 2000])),
            (pod(None, None), "555", (555, 0, vec![0])),
            (pod(Some(555), None), "worker:last", (555, 0, vec![0])),
            (pod(Some(1000), Some(42)), "root", (1000, 42, vec![42, 2000])),
        ] {
            let found = accounts().resolve(&security, image_user).unwrap();
            let groups: Vec<u32> = found.additional_groups.into_iter().collect();
            assert_eq!((found.user, found.group, groups), expected, "{security:?} {image_user}");
        }
    }

    #[test]
    fn strict_groups_ignore_those_of_the_image() {
        let strict = ContainerSecurity { strict_groups: true, supplemental_groups: vec![5], ..ContainerSecurity::default() };
        assert_eq!(accounts().resolve(&strict, "worker").unwrap().additional_groups, BTreeSet::from([5, 1001]));
    }

    #[test]
    fn unknown_names_and_forbidden_root_are_refused() {
        let default = ContainerSecurity::default();
        assert!(accounts().resolve(&default, "nobody").unwrap_err().to_string().contains("no matching entries in passwd file"));
        assert!(
            accounts().resolve(&default, "worker:nogroup").unwrap_err().to_string().contains("no matching entries in group file")
        );
        let non_root = ContainerSecurity { run_as_non_root: true, ..ContainerSecurity::default() };
        assert_eq!(accounts().resolve(&non_root, ""), Err(CredentialsError::RunsAsRoot));
        assert!(accounts().resolve(&non_root, "worker").is_ok());
    }
}

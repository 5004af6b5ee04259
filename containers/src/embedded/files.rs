//! The agent's data directory, and the `resolv.conf` of a sandbox.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use crate::{
    files::write_atomically,
    runtime::{DnsConfig, RuntimeError},
};

const FORMAT: &str = "2";
/// Its records lack some fields, whose defaults mean the same. An agent of that format would ignore a pod's user namespace and
/// handler, so it must not open the directory again.
const PREVIOUS_FORMAT: &str = "1";

/// The content of a pod's `/etc/resolv.conf`.
pub fn resolv_conf(dns: &DnsConfig) -> String {
    let mut text = String::new();
    if !dns.searches.is_empty() {
        text.push_str(&format!("search {}\n", dns.searches.join(" ")));
    }
    for server in &dns.servers {
        text.push_str(&format!("nameserver {server}\n"));
    }
    if !dns.options.is_empty() {
        text.push_str(&format!("options {}\n", dns.options.join(" ")));
    }
    text
}

/// Only root may list the directory. Others may still open files whose path they know.
pub fn restrict(dir: &Path) -> Result<(), RuntimeError> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o711)).map_err(RuntimeError::io_at("restrict", dir))
}

/// Reserves the directory for this process, as long as the returned file is open.
pub fn lock_dir(dir: &Path) -> Result<File, RuntimeError> {
    let path = dir.join("lock");
    let lock =
        File::options().create(true).truncate(false).write(true).open(&path).map_err(RuntimeError::io_at("open", &path))?;
    lock.try_lock().map_err(|_| RuntimeError::Unavailable(format!("{} is in use by another process", dir.display())))?;
    Ok(lock)
}

/// Refuses a directory in an unknown format. A new directory, and one of the previous format, get this version's.
pub fn check_format(dir: &Path) -> Result<(), RuntimeError> {
    let path = dir.join("format");
    match fs::read_to_string(&path) {
        Ok(found) if found.trim() == FORMAT => Ok(()),
        Ok(found) if found.trim() == PREVIOUS_FORMAT => write_format(&path),
        Ok(found) => Err(RuntimeError::Unavailable(format!(
            "{} has format {}; this version supports format {FORMAT}",
            dir.display(),
            found.trim()
        ))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => write_format(&path),
        Err(error) => Err(RuntimeError::io_at("read", &path)(error)),
    }
}

fn write_format(path: &Path) -> Result<(), RuntimeError> {
    write_atomically(path, FORMAT.as_bytes()).map_err(RuntimeError::io_at("write", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_previous_format_is_raised_and_a_later_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("format");
        for (before, is_opened, after) in [("1", true, "2"), ("3", false, "3")] {
            fs::write(&file, before).unwrap();
            assert_eq!(check_format(dir.path()).is_ok(), is_opened);
            assert_eq!(fs::read_to_string(&file).unwrap(), after);
        }
    }

    #[test]
    fn resolv_conf_has_the_order_of_the_cri_runtimes() {
        let dns = DnsConfig {
            servers: vec!["10.0.0.10".to_owned()],
            searches: vec!["a.svc".to_owned(), "svc".to_owned()],
            options: vec!["ndots:5".to_owned()],
        };
        assert_eq!(resolv_conf(&dns), "search a.svc svc\nnameserver 10.0.0.10\noptions ndots:5\n");
    }
}

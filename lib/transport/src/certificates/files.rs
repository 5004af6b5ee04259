//! Keys and certificates on disk.
//!
//! A certificate and its key are two files, which cannot be replaced in one step. So during a replacement, the key file contains
//! the old key and the new one, and readers use the one that matches the certificate. **Invariant**: at every moment, and after a
//! crash at any moment, the key file contains the key of the current certificate.

use std::{
    fs::{self, File, OpenOptions},
    io::Write,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use nix::fcntl::{Flock, FlockArg};
use rustls::sign::CertifiedKey;
use trireme_x509::private_key::{self, KeyError};

/// How often, and with which pause, to read a certificate and a key that do not match.
const READ_ATTEMPTS: u32 = 3;
const READ_PAUSE: Duration = Duration::from_millis(20);

/// A certificate with its key, both in PEM.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Credentials {
    pub certificate: String,
    pub key: String,
}

/// The files that a process needs for TLS: the CA's certificate, its own certificate, and its key.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct TlsPaths {
    pub ca: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The files of the administrator's certificate in a local cluster.
pub fn admin_paths(dir: &Path) -> TlsPaths {
    TlsPaths::in_dir(dir, "admin")
}

impl TlsPaths {
    /// `<name>.crt` and `<name>.key` beside `ca.crt`.
    pub fn in_dir(dir: &Path, name: &str) -> Self {
        let files = KeyDir::new(dir);
        Self { ca: files.certificate("ca"), certificate: files.certificate(name), key: files.key(name) }
    }
}

/// A directory of `<name>.crt` and `<name>.key` files.
pub struct KeyDir {
    dir: PathBuf,
}

impl KeyDir {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    pub fn certificate(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.crt"))
    }

    pub fn key(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.key"))
    }

    /// Writes both files, or replaces them.
    pub fn write(&self, name: &str, credentials: &Credentials) -> Result<()> {
        create_private_dir(&self.dir)?;
        // If the existing files do not match, there is no key to keep.
        let before = self.read(name).map(|before| before.key).unwrap_or_default();
        write_private(&self.key(name), [before, credentials.key.clone()].concat().as_bytes())?;
        // Other programs use the first key in the file, which is still the old one. So only between the two renames do they read
        // files that do not match.
        let certificate = self.certificate(name);
        let key = self.key(name);
        replace(&[(&certificate, credentials.certificate.as_bytes()), (&key, credentials.key.as_bytes())])
    }

    /// Reads a certificate and its key.
    pub fn read(&self, name: &str) -> Result<Credentials> {
        read_credentials(&self.certificate(name), &self.key(name))
    }

    /// The names of the certificates in the directory, without the CA's.
    pub fn names(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.dir).with_context(|| format!("cannot read {}", self.dir.display()))?;
        let mut names = Vec::new();
        for entry in entries {
            let path = entry.with_context(|| format!("cannot read {}", self.dir.display()))?.path();
            let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
            if path.extension().is_some_and(|extension| extension == "crt")
                && let Some(name) = stem.filter(|name| name != "ca")
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Locks the directory, so that only one process renews its certificates at a time. Blocks.
    pub fn lock(&self) -> Result<Flock<File>> {
        let path = self.dir.join(".lock");
        let mut options = OpenOptions::new();
        let file = options.create(true).truncate(false).write(true).mode(0o600).open(&path);
        let file = file.with_context(|| format!("cannot open {}", path.display()))?;
        Flock::lock(file, FlockArg::LockExclusive)
            .map_err(|(_, error)| error)
            .with_context(|| format!("cannot lock {}", path.display()))
    }
}

/// Reads a certificate and the key that matches it. Blocks.
pub fn read_credentials(certificate_path: &Path, key_path: &Path) -> Result<Credentials> {
    let mut attempts = READ_ATTEMPTS;
    loop {
        if let Some(credentials) = read_matching(certificate_path, key_path)? {
            return Ok(credentials);
        }
        attempts -= 1;
        if attempts == 0 {
            bail!("{} and {} do not match", certificate_path.display(), key_path.display());
        }
        // The files may have been replaced between the two reads.
        std::thread::sleep(READ_PAUSE);
    }
}

fn read_matching(certificate_path: &Path, key_path: &Path) -> Result<Option<Credentials>> {
    let read = |path: &Path| trireme_text::read_file(path).with_context(|| format!("cannot read {}", path.display()));
    let certificate = read(certificate_path)?;
    let keys = key_blocks(&read(key_path)?);
    if keys.is_empty() {
        bail!("cannot read a key from {}", key_path.display());
    }
    for key in keys {
        let credentials = Credentials { certificate: certificate.clone(), key };
        let pair = certified(&credentials)
            .with_context(|| format!("cannot use {} and {}", certificate_path.display(), key_path.display()))?;
        if pair.is_some() {
            return Ok(Some(credentials));
        }
    }
    Ok(None)
}

/// Converts a certificate and its key for TLS. `None` if they do not match.
pub fn certified(credentials: &Credentials) -> Result<Option<Arc<CertifiedKey>>> {
    match private_key::with_chain(&credentials.certificate, &credentials.key) {
        Ok(pair) => Ok(Some(Arc::new(pair))),
        Err(KeyError::Mismatch) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Splits a PEM text into its private keys.
fn key_blocks(text: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut current: Option<String> = None;
    for line in text.lines() {
        if line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY-----") {
            current = Some(String::new());
        }
        if let Some(block) = &mut current {
            block.push_str(line);
            block.push('\n');
        }
        if line.starts_with("-----END ") {
            blocks.extend(current.take());
        }
    }
    blocks
}

/// Creates a directory that only its owner can access.
pub fn create_private_dir(dir: &Path) -> Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .with_context(|| format!("cannot create the directory {}", dir.display()))
}

/// Writes a file that only its owner can read, durably and atomically.
pub fn write_private(path: &Path, content: &[u8]) -> Result<()> {
    replace(&[(path, content)])
}

/// The temporary file for the new content of a file.
pub fn partial(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".partial");
    PathBuf::from(name)
}

/// As [`write_private`], for several files in one directory. When all new files are complete, they replace the old ones in this
/// order. File systems keep the order after a crash.
fn replace(files: &[(&Path, &[u8])]) -> Result<()> {
    for (path, content) in files {
        write_partial(path, content).with_context(|| cannot_write(path))?;
    }
    for (path, _) in files {
        fs::rename(partial(path), path).with_context(|| cannot_write(path))?;
    }
    for (path, _) in files {
        sync_parent(path).with_context(|| cannot_write(path))?;
    }
    Ok(())
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", path.display())
}

fn write_partial(path: &Path, content: &[u8]) -> std::io::Result<()> {
    let partial = partial(path);
    if let Err(error) = fs::remove_file(&partial)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        return Err(error);
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
    file.write_all(content)?;
    file.sync_all()
}

fn sync_parent(path: &Path) -> std::io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::certificates::{CertificateAuthority, Lifetime, Subject};

    fn now() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }

    fn ca(dir: &Path) -> CertificateAuthority {
        CertificateAuthority::open(dir, now()).unwrap()
    }

    #[test]
    fn an_interrupted_replacement_leaves_a_matching_key() {
        let dir = tempfile::tempdir().unwrap();
        let ca = ca(dir.path());
        let files = KeyDir::new(dir.path());
        let [old, new] = [(); 2].map(|()| ca.issue(&Subject::admin(), Lifetime::days(30), now()).unwrap());
        files.write("admin", &old).unwrap();
        // The intermediate states of a replacement, in order.
        write_private(&files.key("admin"), [old.key.clone(), new.key.clone()].concat().as_bytes()).unwrap();
        assert_eq!(files.read("admin").unwrap().key, old.key);
        write_private(&files.certificate("admin"), new.certificate.as_bytes()).unwrap();
        assert_eq!(files.read("admin").unwrap().key, new.key);
        // The next replacement cleans up.
        files.write("admin", &new).unwrap();
        assert_eq!(fs::read_to_string(files.key("admin")).unwrap(), new.key);
    }

    #[test]
    fn no_file_is_replaced_before_all_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let [one, other] = ["a.crt", "a.key"].map(|name| dir.path().join(name));
        let texts = || [&one, &other].map(|path| fs::read_to_string(path).unwrap());
        replace(&[(&one, b"1"), (&other, b"1")]).unwrap();
        fs::create_dir(partial(&other)).unwrap();
        let error = format!("{:#}", replace(&[(&one, b"2"), (&other, b"2")]).unwrap_err());
        assert!(error.contains("cannot write") && error.contains("a.key"), "{error}");
        assert_eq!(texts(), ["1", "1"]);
        // The leftover temporary file does not prevent the next replacement.
        fs::remove_dir(partial(&other)).unwrap();
        replace(&[(&one, b"3"), (&other, b"3")]).unwrap();
        assert_eq!(texts(), ["3", "3"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }

    #[test]
    fn a_key_that_does_not_match_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let ca = ca(dir.path());
        let files = KeyDir::new(dir.path());
        files.write("a", &ca.issue(&Subject::admin(), Lifetime::days(30), now()).unwrap()).unwrap();
        files.write("b", &ca.issue(&Subject::admin(), Lifetime::days(30), now()).unwrap()).unwrap();
        let mixed = read_credentials(&files.certificate("a"), &files.key("b"));
        assert!(format!("{:#}", mixed.err().unwrap()).contains("do not match"));
        fs::write(files.key("b"), "no key").unwrap();
        assert!(format!("{:#}", files.read("b").err().unwrap()).contains("cannot read a key"));
        assert_eq!(files.names().unwrap(), ["a", "b"]);
    }
}

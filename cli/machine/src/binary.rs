//! The binary that the services run, and those beside it during an upgrade.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::Path,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use axum::body::Body;
use ring::digest::{self, SHA256};
use semver::Version;
use tokio::{
    process::Command,
    sync::OnceCell,
    time::{sleep, timeout},
};
use tokio_util::io::ReaderStream;
use trireme_localcluster::launch;
use trireme_transport::certificates::partial;

pub const INSTALLED: &str = "/usr/local/bin/trireme";
/// Has arrived, and does not run yet.
pub const NEXT: &str = "/usr/local/bin/.trireme-next";
/// Ran before the last upgrade.
pub const PREVIOUS: &str = "/usr/local/bin/.trireme-previous";
/// Exists while `upgrade` reads the version of a file that is not executable.
pub const EXAMINED: &str = "/usr/local/bin/.trireme-examined";
/// The binary of this process, also after its file was replaced.
pub const OWN: &str = "/proc/self/exe";

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The values of `e_machine` in an ELF header, with Rust's names of the processors.
const PROCESSORS: [(u16, &str); 2] = [(62, "x86_64"), (183, "aarch64")];
const CHUNK_BYTES: usize = 256 << 10;
const RUN_TIMEOUT: Duration = Duration::from_secs(120);
/// A new file cannot be run while a child of another thread still has it open for writing.
const BUSY_ATTEMPTS: u32 = 20;
const BUSY_PAUSE: Duration = Duration::from_millis(50);

/// Whether a new binary has arrived, and has not yet proved that it works on this machine.
pub fn is_upgrade_pending() -> bool {
    Path::new(NEXT).exists()
}

/// The SHA-256 of a file, in hexadecimal.
pub async fn digest(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref().to_owned();
    let hashing = move || File::open(&path).and_then(hash).with_context(|| format!("cannot read {}", path.display()));
    trireme_system::spawn_blocking(hashing).await?
}

/// The digest of the binary of this process.
pub async fn own_digest() -> Result<&'static String> {
    static DIGEST: OnceCell<String> = OnceCell::const_new();
    DIGEST.get_or_try_init(|| digest(OWN)).await
}

/// Whether `version` is an earlier release than `other`. False if either is no version.
pub fn is_older(version: &str, other: &str) -> bool {
    matches!((Version::parse(version), Version::parse(other)), (Ok(version), Ok(other)) if version < other)
}

/// The version in what `trireme version` prints.
pub fn parse_version(printed: &str) -> Result<&str> {
    printed.strip_prefix("trireme ").and_then(|rest| rest.split_whitespace().next()).context("the new binary is not trireme")
}

/// The version of a binary for this machine's processor. A file that was downloaded is often not executable.
pub async fn version_of(file: &Path) -> Result<String> {
    let file = std::path::absolute(file)?.display().to_string();
    if let Ok(printed) = run(&file, &["version"]).await {
        return parse_version(&printed).map(str::to_owned);
    }
    copy(&file, EXAMINED)?;
    let printed = run(EXAMINED, &["version"]).await;
    fs::remove_file(EXAMINED)?;
    parse_version(&printed?).map(str::to_owned)
}

/// With ring, whose assembly is fast also where the processor has no instructions for SHA. A status request waits for this.
fn hash(mut file: File) -> io::Result<String> {
    let mut context = digest::Context::new(&SHA256);
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = file.read(&mut buffer)? {
        context.update(&buffer[..length]);
    }
    Ok(context.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
}

/// The content of a binary, for a request or a response.
pub async fn as_body(path: impl AsRef<Path>) -> Result<Body> {
    let path = path.as_ref();
    let file = tokio::fs::File::open(path).await.with_context(|| format!("cannot read {}", path.display()))?;
    Ok(Body::from_stream(ReaderStream::with_capacity(file, CHUNK_BYTES)))
}

/// The processor that a binary is for, as in [`std::env::consts::ARCH`].
pub fn processor(path: &Path) -> Result<&'static str> {
    let mut header = Vec::new();
    let read = File::open(path).and_then(|file| file.take(20).read_to_end(&mut header));
    read.with_context(|| format!("cannot read {}", path.display()))?;
    let [0x7f, b'E', b'L', b'F', .., low, high] = header[..] else {
        bail!("{} is not a binary for Linux; unpack the package, and specify the file `trireme` in it", path.display())
    };
    let found = PROCESSORS.iter().find(|(number, _)| *number == u16::from_le_bytes([low, high]));
    found
        .map(|(_, name)| *name)
        .with_context(|| format!("{} is for a CPU architecture other than x86-64 and arm64", path.display()))
}

/// Copies a binary durably. `to` is complete at every moment, and processes that run it are not disturbed.
pub fn copy(from: &str, to: &str) -> Result<()> {
    let temporary = partial(Path::new(to));
    let dir = temporary.parent().unwrap_or(Path::new("/"));
    copy_atomically(from, to, &temporary, dir)
        .inspect_err(|_| drop(fs::remove_file(&temporary)))
        .with_context(|| format!("cannot write {to}"))
}

/// Runs a command of a trireme binary, and returns what it prints. The error is the first line of its problem.
pub async fn run(program: &str, arguments: &[&str]) -> Result<String> {
    let mut command = Command::from(launch::command(Path::new(program), None, &[]));
    command.args(arguments).kill_on_drop(true);
    let mut attempts = BUSY_ATTEMPTS;
    let output = loop {
        match timeout(RUN_TIMEOUT, command.output()).await.with_context(|| format!("`trireme {}` hangs", arguments[0]))? {
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy && attempts > 0 => attempts -= 1,
            output => break output.context("the binary does not start")?,
        }
        sleep(BUSY_PAUSE).await;
    };
    let problem = String::from_utf8_lossy(&output.stderr);
    let problem = problem.lines().next().map(|line| line.trim_start_matches("trireme: ").trim_start_matches("error: "));
    ensure!(output.status.success(), "{}", problem.map_or_else(|| output.status.to_string(), str::to_owned));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Copies through `temporary`, which must be in `dir` like `to`, so that a crash leaves either the old or the new binary.
fn copy_atomically(from: &str, to: &str, temporary: &Path, dir: &Path) -> std::io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::copy(from, temporary)?;
    fs::set_permissions(temporary, fs::Permissions::from_mode(0o755))?;
    File::open(temporary)?.sync_all()?;
    fs::rename(temporary, to)?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_digest_is_the_sha_256_of_the_whole_file() {
        use sha2::{Digest, Sha256};

        let file = tempfile::NamedTempFile::new().unwrap();
        let content = "0123456".repeat(30_000);
        fs::write(file.path(), &content).unwrap();
        assert_eq!(digest(file.path()).await.unwrap(), format!("{:x}", Sha256::digest(content)));
    }

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert_eq!(parse_version("trireme 0.10.0 (Kubernetes API 1.36)").unwrap(), "0.10.0");
        assert!(is_older("0.9.1", "0.10.0") && is_older("1.0.0-rc.1", "1.0.0"));
        assert!(!is_older("0.10.0", "0.9.1") && !is_older("0.4.0", "0.4.0"));
    }

    #[test]
    fn the_processor_is_read_from_the_header() {
        assert_eq!(processor(Path::new(OWN)).unwrap(), std::env::consts::ARCH);
        let file = tempfile::NamedTempFile::new().unwrap();
        let with = |content: &[u8]| fs::write(file.path(), content).map(|()| processor(file.path())).unwrap();
        assert_eq!(with(&[&b"\x7fELF"[..], &[0; 14], &[183, 0, 9]].concat()).unwrap(), "aarch64");
        assert!(with(&[&b"\x7fELF"[..], &[0; 14], &[243, 0]].concat()).unwrap_err().to_string().contains("other than"));
        for content in [&b""[..], b"!<arch>\ndebian-binary   "] {
            assert!(with(content).unwrap_err().to_string().contains("unpack the package"));
        }
    }
}

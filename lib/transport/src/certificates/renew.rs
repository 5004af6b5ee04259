//! Renews certificates before they expire. This needs the CA's key.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use trireme_primitives::clock::Clock;

use super::{
    ca::CertificateAuthority,
    certificate::Certificate,
    files::KeyDir,
    lifetime::Lifetime,
    subject::{NODE_CLIENT, Subject},
};

/// The limits for the pause between two checks.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Which certificates to renew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    All,
    /// Only certificates in the last third of their lifetime.
    Due,
}

/// The result of a renewal.
#[derive(Debug, Default)]
pub struct Renewed {
    /// The renewed certificates.
    pub files: Vec<PathBuf>,
    /// The errors of certificates that could not be renewed.
    pub failures: Vec<String>,
    /// The seconds until the next certificate is due.
    pub next_due_seconds: Option<u64>,
}

impl Renewed {
    /// How long to wait until the next check.
    pub fn pause(&self) -> Duration {
        let due = Duration::from_secs(self.next_due_seconds.unwrap_or(u64::MAX));
        due.clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }

    fn add_due(&mut self, seconds: u64) {
        self.next_due_seconds = Some(self.next_due_seconds.map_or(seconds, |known| known.min(seconds)));
    }
}

/// Renews certificates of one CA.
pub struct Renewal<'a> {
    pub ca: &'a CertificateAuthority,
    pub which: Which,
    /// By default, each certificate keeps its lifetime.
    pub lifetime: Option<Lifetime>,
    pub now: Timestamp,
}

impl Renewal<'_> {
    /// Renews the certificates `names` in `dir`, with the same names and addresses. After a failure, continues with the next
    /// certificate.
    pub fn dir(&self, dir: &Path, names: &[String], renewed: &mut Renewed) {
        let files = KeyDir::new(dir);
        for name in names {
            if let Err(error) = self.certificate(&files, name, renewed) {
                renewed.failures.push(format!("failed to renew {}: {error:#}", files.certificate(name).display()));
            }
        }
    }

    fn certificate(&self, files: &KeyDir, name: &str, renewed: &mut Renewed) -> Result<()> {
        let own = Certificate::parse(self.ca.certificate())?;
        let path = files.certificate(name);
        let text = trireme_text::read_file(&path).context("it cannot be read")?;
        let certificate = Certificate::parse(&text)?;
        ensure!(certificate.is_signed_by(&own), "another CA issued it");
        // This certificate must not have the group `system:masters`, which release 0.1.0 gives it.
        let subject = if name == NODE_CLIENT { Subject::node_client() } else { certificate.subject.clone() };
        // A certificate that expires with its CA cannot be extended.
        let is_due = certificate.is_due(self.now) && certificate.not_after < own.not_after || subject != certificate.subject;
        if self.which == Which::Due && !is_due {
            renewed.add_due(certificate.lifetime().until_due(certificate.left_seconds(self.now)).max(1));
            return Ok(());
        }
        let lifetime = self.lifetime.unwrap_or_else(|| certificate.lifetime());
        files.write(name, &self.ca.issue(&subject, lifetime, self.now)?)?;
        renewed.files.push(path);
        renewed.add_due(lifetime.as_duration().as_secs() * 2 / 3);
        Ok(())
    }
}

/// How often a renewal has failed in this process.
pub static FAILURES: AtomicI64 = AtomicI64::new(0);

/// Renews the certificates in `dir` when they are due, until `shutdown`. The CA is in `authority_dir`.
pub async fn renew_when_due(authority_dir: PathBuf, dir: PathBuf, clock: Arc<dyn Clock>, shutdown: CancellationToken) {
    loop {
        let from = authority_dir.clone();
        let dir = dir.clone();
        let now = clock.now();
        let pause = renew_and_log(move || renew_due(&from, &dir, now)).await;
        if shutdown.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}

fn renew_due(authority_dir: &Path, dir: &Path, now: Timestamp) -> Result<Renewed> {
    let _lock = KeyDir::new(authority_dir).lock()?;
    let ca = CertificateAuthority::load(authority_dir)?;
    let mut renewed = Renewed::default();
    let renewal = Renewal { ca: &ca, which: Which::Due, lifetime: None, now };
    renewal.dir(dir, &KeyDir::new(dir).names()?, &mut renewed);
    Ok(renewed)
}

/// Runs `renew` and logs the result. Returns how long to wait until the next renewal.
pub async fn renew_and_log(renew: impl FnOnce() -> Result<Renewed> + Send + 'static) -> Duration {
    let renewing = trireme_system::spawn_blocking(renew).await;
    let renewed = renewing.map_err(anyhow::Error::from).and_then(|renewed| renewed).unwrap_or_else(|error| {
        error!("failed to renew certificates; retrying: {error:#}");
        FAILURES.fetch_add(1, Ordering::Relaxed);
        Renewed::default()
    });
    for path in &renewed.files {
        info!(path = %path.display(), "renewed a certificate");
    }
    for failure in &renewed.failures {
        warn!("{failure}");
        FAILURES.fetch_add(1, Ordering::Relaxed);
    }
    renewed.pause()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_certificates_are_renewed_with_the_same_names_and_lifetime() {
        let dir = tempfile::tempdir().unwrap();
        let at = |text: &str| -> Timestamp { text.parse().unwrap() };
        let now = at("2026-01-01T00:00:00Z");
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let files = KeyDir::new(dir.path());
        let subject = Subject::node("n1", vec!["10.0.0.1".parse().unwrap()]);
        files.write("short", &ca.issue(&subject, Lifetime::days(3), now).unwrap()).unwrap();
        files.write("long", &ca.issue(&subject, Lifetime::days(300), now).unwrap()).unwrap();
        let names = files.names().unwrap();
        let renew = |which, lifetime, now| {
            let mut renewed = Renewed::default();
            Renewal { ca: &ca, which, lifetime, now }.dir(dir.path(), &names, &mut renewed);
            assert_eq!(renewed.failures, Vec::<String>::new());
            renewed
        };

        let none = renew(Which::Due, None, now);
        assert!(none.files.is_empty());
        assert_eq!(none.next_due_seconds, Some(2 * 24 * 3600));
        assert_eq!(none.pause(), MAX_CHECK_INTERVAL);

        let later = at("2026-01-03T12:00:00Z");
        let before = files.read("short").unwrap();
        assert_eq!(renew(Which::Due, None, later).files, [files.certificate("short")]);
        let after = files.read("short").unwrap();
        assert_ne!(after.key, before.key);
        let read = Certificate::parse(&after.certificate).unwrap();
        assert_eq!((read.subject.clone(), read.left_seconds(later)), (subject, 3 * 24 * 3600));

        assert_eq!(renew(Which::All, Some(Lifetime::days(7)), later).files.len(), 2);
        let all =
            files.names().unwrap().into_iter().map(|name| Certificate::parse(&files.read(&name).unwrap().certificate).unwrap());
        assert!(all.into_iter().all(|certificate| certificate.left_seconds(later) == 7 * 24 * 3600));
    }

    #[test]
    fn renewing_an_old_node_client_certificate_removes_its_permissions_at_the_api() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let files = KeyDir::new(dir.path());
        files.write(NODE_CLIENT, &ca.issue(&Subject::admin(), Lifetime::days(30), now).unwrap()).unwrap();
        let mut renewed = Renewed::default();
        let renewal = Renewal { ca: &ca, which: Which::Due, lifetime: None, now };
        renewal.dir(dir.path(), &[NODE_CLIENT.to_owned()], &mut renewed);
        let certificate = Certificate::parse(&files.read(NODE_CLIENT).unwrap().certificate).unwrap();
        assert_eq!(certificate.subject, Subject::node_client());
        assert!(!certificate.subject.organizations.contains(&"system:masters".to_owned()));
        renewal.dir(dir.path(), &[NODE_CLIENT.to_owned()], &mut renewed);
        assert_eq!(renewed.files.len(), 1, "the second renewal changes nothing");
    }

    #[test]
    fn certificates_of_another_ca_are_not_renewed() {
        let dir = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let foreign = CertificateAuthority::open(other.path(), now).unwrap();
        let files = KeyDir::new(dir.path());
        files.write("api", &foreign.issue(&Subject::admin(), Lifetime::days(1), now).unwrap()).unwrap();
        let before = files.read("api").unwrap();
        let mut renewed = Renewed::default();
        let renewal = Renewal { ca: &ca, which: Which::All, lifetime: None, now };
        renewal.dir(dir.path(), &["api".to_owned()], &mut renewed);
        assert!(renewed.failures[0].ends_with("api.crt: another CA issued it"), "{:?}", renewed.failures);
        assert_eq!(files.read("api").unwrap().certificate, before.certificate);
    }
}

//! Issues the certificates of masters, nodes and the administrator.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use anyhow::Result;
use jiff::Timestamp;

use super::{
    ca::CertificateAuthority,
    certificate::Certificate,
    files::{KeyDir, write_private},
    lifetime::Lifetime,
    subject::{NODE_CLIENT, Subject},
};

/// What happened to a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateChange {
    Unchanged,
    Issued,
    /// It replaced a certificate that could no longer be used, for this reason.
    Reissued(&'static str),
}

/// A certificate file, and what happened to it.
pub type FileChange = (PathBuf, CertificateChange);

/// Issues certificates of one CA.
pub struct CertificateIssuer<'a> {
    pub ca: &'a CertificateAuthority,
    pub lifetime: Lifetime,
    pub now: Timestamp,
}

impl CertificateIssuer<'_> {
    /// Issues a certificate for `subject`, unless `files` already contains a valid one.
    fn ensure(&self, files: &KeyDir, name: &str, subject: &Subject) -> Result<FileChange> {
        let path = files.certificate(name);
        let reason = if path.exists() { self.reissue_reason(files, name, subject) } else { None };
        if reason.is_none() && path.exists() {
            return Ok((path, CertificateChange::Unchanged));
        }
        files.write(name, &self.ca.issue(subject, self.lifetime, self.now)?)?;
        Ok((path, reason.map_or(CertificateChange::Issued, CertificateChange::Reissued)))
    }

    /// Why the existing certificate must be replaced.
    fn reissue_reason(&self, files: &KeyDir, name: &str, subject: &Subject) -> Option<&'static str> {
        let Ok(credentials) = files.read(name) else { return Some("it could not be read, or its key did not match") };
        let Ok(certificate) = Certificate::parse(&credentials.certificate) else { return Some("it could not be read") };
        let Ok(own) = Certificate::parse(self.ca.certificate()) else { return Some("it could not be read") };
        if !certificate.is_signed_by(&own) {
            Some("another CA had issued it")
        } else if certificate.subject != *subject {
            Some("its names or addresses have changed")
        } else if certificate.not_valid_yet(self.now).is_some() {
            Some("by this machine's clock it was not valid yet")
        } else if certificate.is_due(self.now) {
            Some("it had expired or was about to expire")
        } else {
            None
        }
    }

    fn copy_ca_certificate(&self, files: &KeyDir) -> Result<()> {
        write_private(&files.certificate("ca"), self.ca.certificate().as_bytes())
    }

    /// Issues the certificates of a master that do not exist or are not valid: `api`, `peer` and `node-client`. Also copies the
    /// CA's certificate to `dir`.
    pub fn master(
        &self,
        dir: &Path,
        name: &str,
        cluster_id: &str,
        addresses: &[IpAddr],
        dns_names: &[String],
    ) -> Result<Vec<FileChange>> {
        let files = KeyDir::new(dir);
        let changes = vec![
            self.ensure(&files, "api", &Subject::api(name, addresses.to_vec(), dns_names))?,
            self.ensure(&files, "peer", &Subject::peer(name, cluster_id, addresses.to_vec()))?,
            self.ensure(&files, NODE_CLIENT, &Subject::node_client())?,
        ];
        self.copy_ca_certificate(&files)?;
        Ok(changes)
    }

    /// As [`CertificateIssuer::master`], for the certificate `node` of a node.
    pub fn node(&self, dir: &Path, name: &str, addresses: &[IpAddr]) -> Result<Vec<FileChange>> {
        let files = KeyDir::new(dir);
        let changes = vec![self.ensure(&files, "node", &Subject::node(name, addresses.to_vec()))?];
        self.copy_ca_certificate(&files)?;
        Ok(changes)
    }

    /// As [`CertificateIssuer::master`], for the certificate `etcd-client` of a program that uses the keys under `prefix`.
    pub fn etcd_client(&self, dir: &Path, name: &str, prefix: &str) -> Result<FileChange> {
        let files = KeyDir::new(dir);
        let change = self.ensure(&files, "etcd-client", &Subject::etcd_client(name, prefix))?;
        self.copy_ca_certificate(&files)?;
        Ok(change)
    }

    /// As [`CertificateIssuer::master`], for the certificate `admin` of the administrator. `dir` is the CA's.
    pub fn admin(&self, dir: &Path) -> Result<FileChange> {
        self.ensure(&KeyDir::new(dir), "admin", &Subject::admin())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn now() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }

    #[test]
    fn valid_certificates_are_kept_and_others_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now()).unwrap();
        let files = KeyDir::new(dir.path());
        let subject = |address: &str| Subject::node("n1", vec![address.parse().unwrap()]);
        let ensure_by = |ca: &CertificateAuthority, subject: &Subject, now: Timestamp| {
            let issuer = CertificateIssuer { ca, lifetime: Lifetime::days(30), now };
            issuer.ensure(&files, "node", subject).unwrap().1
        };
        let ensure = |subject: &Subject, now: Timestamp| ensure_by(&ca, subject, now);
        assert_eq!(ensure(&subject("10.0.0.1"), now()), CertificateChange::Issued);
        let first = files.read("node").unwrap();
        assert_eq!(ensure(&subject("10.0.0.1"), now()), CertificateChange::Unchanged);
        assert_eq!(files.read("node").unwrap().certificate, first.certificate);

        let is_reissued = |change: CertificateChange| matches!(change, CertificateChange::Reissued(_));
        assert!(is_reissued(ensure(&subject("10.0.0.2"), now())), "another address");
        let late = "2026-01-25T00:00:00Z".parse().unwrap();
        assert!(is_reissued(ensure(&subject("10.0.0.2"), late)), "it expires in a few days");
        fs::write(files.key("node"), &first.key).unwrap();
        assert!(is_reissued(ensure(&subject("10.0.0.2"), late)), "the key belongs to another certificate");
        let other = tempfile::tempdir().unwrap();
        let other = CertificateAuthority::open(other.path(), now()).unwrap();
        assert!(is_reissued(ensure_by(&other, &subject("10.0.0.2"), late)), "another CA");
        assert!(files.read("node").is_ok());
    }

    #[test]
    fn certificates_from_a_clock_that_was_ahead_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let issue = |now: Timestamp| {
            let ca = CertificateAuthority::open(dir.path(), now).unwrap();
            CertificateIssuer { ca: &ca, lifetime: Lifetime::days(30), now }.admin(dir.path()).unwrap();
            ["ca", "admin"].map(|name| Certificate::parse(&KeyDir::new(dir.path()).read(name).unwrap().certificate).unwrap())
        };
        let [old_ca, old_admin] = issue(now() + jiff::SignedDuration::from_hours(12));
        assert!(old_admin.not_valid_yet(now()).unwrap().contains("check the clock"));
        let [ca, admin] = issue(now());
        assert_eq!((ca.not_valid_yet(now()), admin.not_valid_yet(now())), (None, None));
        assert!(admin.is_signed_by(&old_ca) && old_admin.is_signed_by(&ca));
        assert!(ca.not_after > old_ca.not_after - jiff::SignedDuration::from_hours(2));
    }
}

//! Parses certificates.

use anyhow::{Context, Result, bail};
use jiff::Timestamp;
use rustls_pki_types::{CertificateDer, pem::PemObject};
use sha2::{Digest, Sha256};
use trireme_x509::pem;

use super::{lifetime::Lifetime, subject::Subject};

/// The fields of a certificate.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub subject: Subject,
    /// The subject as text, such as `CN=node-1`.
    pub subject_text: String,
    pub issuer_text: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// The SHA-256 of its public key (SubjectPublicKeyInfo), in hexadecimal.
    pub key_digest: String,
    parsed: trireme_x509::Certificate,
}

impl Certificate {
    /// Parses the first certificate in a PEM text.
    pub fn parse(pem: &str) -> Result<Self> {
        let Some(der) = CertificateDer::pem_slice_iter(pem.as_bytes()).next() else { bail!("it contains no certificate") };
        Self::from_der(der.context("it is not PEM")?)
    }

    /// Parses all certificates in a PEM text. While the CA is replaced, `ca.crt` has two.
    pub fn parse_all(pem: &str) -> Result<Vec<Self>> {
        CertificateDer::pem_slice_iter(pem.as_bytes()).map(|der| Self::from_der(der.context("it is not PEM")?)).collect()
    }

    fn from_der(der: CertificateDer<'static>) -> Result<Self> {
        let parsed = trireme_x509::Certificate::from_der(&der).context("it is not an X.509 certificate")?;
        let names = parsed.names().cloned().unwrap_or_default();
        Ok(Self {
            subject: Subject {
                common_name: parsed.subject.common_name().to_owned(),
                organizations: parsed.subject.organizations().map(str::to_owned).collect(),
                dns_names: names.dns,
                addresses: names.addresses,
            },
            subject_text: parsed.subject.to_string(),
            issuer_text: parsed.issuer.to_string(),
            not_before: parsed.not_before,
            not_after: parsed.not_after,
            key_digest: format!("{:x}", Sha256::digest(&parsed.encoded_key)),
            parsed,
        })
    }

    pub fn to_pem(&self) -> String {
        pem::encode(pem::CERTIFICATE, &self.parsed.der)
    }

    /// The seconds until the certificate expires; negative if it has expired.
    pub fn left_seconds(&self, now: Timestamp) -> i64 {
        self.not_after.as_second() - now.as_second()
    }

    /// The lifetime that the certificate was issued with.
    pub fn lifetime(&self) -> Lifetime {
        Lifetime::of_span(u64::try_from(self.not_after.as_second() - self.not_before.as_second()).unwrap_or(0))
    }

    /// The reason to show if its validity starts after `now`.
    pub fn not_valid_yet(&self, now: Timestamp) -> Option<String> {
        (now < self.not_before)
            .then(|| format!("it is valid from {}, but this machine's clock says {now:.0}; check the clock", self.not_before))
    }

    /// Whether it should be renewed now.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.lifetime().is_due(self.left_seconds(now))
    }

    /// Whether `ca` has signed the certificate, even if it has expired.
    pub fn is_signed_by(&self, ca: &Certificate) -> bool {
        self.parsed.check_issuer(&ca.parsed).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::CertificateAuthority;

    #[test]
    fn parsing_returns_the_issued_fields() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let subject =
            Subject::api("m1", vec!["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()], &["lb.example".to_owned()]);
        let credentials = ca.issue(&subject, Lifetime::days(90), now).unwrap();
        let read = Certificate::parse(&credentials.certificate).unwrap();
        assert_eq!(read.subject, subject);
        assert_eq!(read.lifetime(), Lifetime::days(90));
        assert_eq!(read.left_seconds(now), 90 * 24 * 3600);
        assert!(!read.is_due(now));
        assert!(read.is_due("2026-03-03T00:00:00Z".parse().unwrap()));

        let own = Certificate::parse(ca.certificate()).unwrap();
        assert!(read.is_signed_by(&own));
        let other = tempfile::tempdir().unwrap();
        let other = CertificateAuthority::open(other.path(), now).unwrap();
        assert!(!read.is_signed_by(&Certificate::parse(other.certificate()).unwrap()), "another CA with the same name");
        assert_eq!(Certificate::parse("nothing").err().unwrap().to_string(), "it contains no certificate");
    }

    #[test]
    fn a_certificate_expires_no_later_than_its_ca() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let end = Certificate::parse(ca.certificate()).unwrap().not_after;
        let late: Timestamp = "2035-06-01T00:00:00Z".parse().unwrap();
        let credentials = ca.issue(&Subject::admin(), Lifetime::days(365), late).unwrap();
        assert_eq!(Certificate::parse(&credentials.certificate).unwrap().not_after, end);
    }
}

//! The cluster's certificate authority.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
    SanType, SerialNumber,
};

use super::{
    certificate::Certificate,
    files::{Credentials, KeyDir, write_private},
    lifetime::Lifetime,
    request::VerifiedRequest,
    signing::CertificateSigner,
    subject::Subject,
};

const CA_NAME: &str = "trireme-ca";
/// The lifetime of the CA's own certificate.
const CA_LIFETIME: Lifetime = Lifetime::days(3650);
/// As in Kubernetes, a requested certificate is valid from this long before it is signed.
const BACKDATE: SignedDuration = SignedDuration::from_mins(5);

/// The cluster's certificate authority.
pub struct CertificateAuthority {
    certificate: String,
    signer: CertificateSigner,
}

impl CertificateAuthority {
    /// Loads the CA in `dir` (`ca.crt`, `ca.key`), or creates the missing files. If an earlier call was interrupted,
    /// the key may exist without a certificate. A certificate that is not valid yet is replaced by one for the same key, which
    /// verifies all that the old one did.
    pub fn open(dir: &Path, now: Timestamp) -> Result<Self> {
        let files = KeyDir::new(dir);
        if !files.certificate("ca").exists() {
            let key = if files.key("ca").exists() { Self::load_key(dir)? } else { KeyPair::generate()? };
            let certificate = Self::certify(CA_NAME, &key, now, now)?;
            files.write("ca", &Credentials { certificate, key: key.serialize_pem() })?;
        }
        let path = files.certificate("ca");
        let current = Certificate::parse(Self::load(dir)?.certificate())?;
        if let Some(why) = current.not_valid_yet(now) {
            ensure!(current.subject_text == format!("CN={CA_NAME}"), "cannot use {}: {why}", path.display());
            write_private(&path, Self::certify(CA_NAME, &Self::load_key(dir)?, now, current.not_before)?.as_bytes())?;
        }
        Self::load(dir)
    }

    /// Loads the CA in `dir`.
    pub fn load(dir: &Path) -> Result<Self> {
        let credentials = KeyDir::new(dir).read("ca")?;
        Self::new(&credentials).with_context(|| format!("cannot sign with {}", dir.join("ca.crt").display()))
    }

    /// The key must belong to the first certificate.
    pub fn new(credentials: &Credentials) -> Result<Self> {
        Ok(Self { certificate: credentials.certificate.clone(), signer: CertificateSigner::new(credentials)? })
    }

    fn load_key(dir: &Path) -> Result<KeyPair> {
        let path = KeyDir::new(dir).key("ca");
        let text = trireme_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))?;
        KeyPair::from_pem(&text).with_context(|| format!("{} contains no usable key", path.display()))
    }

    /// Creates the CA's self-signed certificate, PEM. Its lifetime counts from `latest_now`, in case `now` is the wrong one.
    pub(super) fn certify(common_name: &str, key: &KeyPair, now: Timestamp, latest_now: Timestamp) -> Result<String> {
        let mut params = CertificateParams::default();
        let mut name = DistinguishedName::new();
        name.push(DnType::CommonName, common_name);
        params.distinguished_name = name;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
        set_validity(&mut params, now, CA_LIFETIME, None)?;
        params.not_after += time::Duration::seconds(latest_now.as_second() - now.as_second());
        Ok(params.self_signed(key)?.pem())
    }

    /// The content of `ca.crt`: the CA's certificate, and then those of other trusted CAs.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// Creates a key and a certificate for `subject`, for servers and clients. The certificate expires no later than the
    /// CA's.
    pub fn issue(&self, subject: &Subject, lifetime: Lifetime, now: Timestamp) -> Result<Credentials> {
        let mut params = CertificateParams::new(subject.dns_names.clone())?;
        params.subject_alt_names.extend(subject.addresses.iter().copied().map(SanType::IpAddress));
        let mut name = DistinguishedName::new();
        name.push(DnType::CommonName, subject.common_name.as_str());
        for organization in &subject.organizations {
            name.push(DnType::OrganizationName, organization.as_str());
        }
        params.distinguished_name = name;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, now, lifetime, Some(Certificate::parse(&self.certificate)?.not_after))?;
        let key = KeyPair::generate()?;
        Ok(Credentials { certificate: self.signer.sign(&params, &key)?, key: key.serialize_pem() })
    }

    /// Creates a certificate for the key of a request, PEM. `usages` are named as in a CertificateSigningRequest.
    pub fn sign(&self, request: &VerifiedRequest, usages: &[&str], lifetime: Lifetime, now: Timestamp) -> Result<String> {
        let mut params = CertificateParams::default();
        for usage in usages {
            match *usage {
                "digital signature" => params.key_usages.push(KeyUsagePurpose::DigitalSignature),
                "key encipherment" => params.key_usages.push(KeyUsagePurpose::KeyEncipherment),
                "client auth" => params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth),
                "server auth" => params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth),
                other => bail!("the usage {other:?} is not supported"),
            }
        }
        // Without any, the certificate would be valid for everything.
        ensure!(params.extended_key_usages.len() == 1, "a certificate is either for a client or for a server");
        params.subject_alt_names = request.encoded_names()?;
        let latest = Certificate::parse(&self.certificate)?.not_after;
        ensure!(now < latest, "the CA certificate expired at {latest}");
        set_validity(&mut params, now, lifetime, Some(latest))?;
        params.not_before = time::OffsetDateTime::from_unix_timestamp(now.checked_sub(BACKDATE)?.as_second())?;
        self.signer.sign_for_key(params, request.encoded_subject(), &request.key)
    }
}

pub(super) fn set_validity(
    params: &mut CertificateParams,
    now: Timestamp,
    lifetime: Lifetime,
    latest: Option<Timestamp>,
) -> Result<()> {
    let not_before = now.checked_sub(lifetime.skew())?;
    let not_after = now.checked_add(lifetime.as_duration())?;
    let not_after = latest.map_or(not_after, |latest| not_after.min(latest));
    params.not_before = time::OffsetDateTime::from_unix_timestamp(not_before.as_second())?;
    params.not_after = time::OffsetDateTime::from_unix_timestamp(not_after.as_second())?;
    params.serial_number = Some(SerialNumber::from_slice(uuid::Uuid::new_v4().as_bytes()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_is_created_once_and_issues_valid_certificates() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let authority = CertificateAuthority::open(dir.path(), now).unwrap();
        let again = CertificateAuthority::open(dir.path(), now).unwrap();
        assert_eq!(authority.certificate(), again.certificate());

        let subject = Subject::node("node-1", vec!["10.0.0.1".parse().unwrap()]);
        let credentials = again.issue(&subject, Lifetime::default(), now).unwrap();
        let (_, pem) = x509_parser::pem::parse_x509_pem(credentials.certificate.as_bytes()).unwrap();
        let certificate = pem.parse_x509().unwrap();
        let (_, ca_pem) = x509_parser::pem::parse_x509_pem(authority.certificate().as_bytes()).unwrap();
        let ca = ca_pem.parse_x509().unwrap();
        assert_eq!(certificate.issuer(), ca.subject());
        assert_eq!(certificate.subject().to_string(), "CN=system:node:node-1, O=system:nodes");
        assert!(certificate.validity().is_valid_at(x509_parser::time::ASN1Time::from_timestamp(now.as_second()).unwrap()));
    }

    #[test]
    fn the_ca_of_kubeadm_k3s_or_a_company_issues_certificates_that_openssl_accepts() {
        for (key, subject) in [
            ("genrsa -traditional -out ca.key 2048", "/CN=kubernetes"),
            ("ecparam -genkey -name prime256v1 -out ca.key", "/CN=k3s-server-ca@1700000000"),
            ("ecparam -genkey -name secp384r1 -noout -out ca.key", "/DC=com/DC=example/OU=a/OU=b/CN=ca"),
            ("genpkey -algorithm ed25519 -out ca.key", "/CN=edwards"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let openssl = |arguments: &str| {
                let output =
                    std::process::Command::new("openssl").args(arguments.split(' ')).current_dir(&directory).output().unwrap();
                assert!(output.status.success(), "{subject}: {}", String::from_utf8_lossy(&output.stderr));
            };
            openssl(key);
            openssl(&format!("req -x509 -key ca.key -subj {subject} -out ca.crt"));
            let ca = CertificateAuthority::load(directory.path()).unwrap();
            let now = Certificate::parse(ca.certificate()).unwrap().not_before;
            KeyDir::new(directory.path())
                .write("admin", &ca.issue(&Subject::admin(), Lifetime::default(), now).unwrap())
                .unwrap();
            openssl("verify -CAfile ca.crt admin.crt");
        }
    }

    #[test]
    fn only_the_owner_can_read_a_key() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        CertificateAuthority::open(dir.path(), "2026-01-01T00:00:00Z".parse().unwrap()).unwrap();
        let mode = std::fs::metadata(dir.path().join("ca.key")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn a_missing_ca_certificate_is_created_for_the_existing_key() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        CertificateAuthority::open(dir.path(), now).unwrap();
        let key = std::fs::read(dir.path().join("ca.key")).unwrap();
        std::fs::remove_file(dir.path().join("ca.crt")).unwrap();
        CertificateAuthority::open(dir.path(), now).unwrap().issue(&Subject::admin(), Lifetime::default(), now).unwrap();
        assert_eq!(std::fs::read(dir.path().join("ca.key")).unwrap(), key, "the key is kept");
    }

    #[test]
    fn a_ca_without_a_key_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let now = "2026-01-01T00:00:00Z".parse().unwrap();
        CertificateAuthority::open(dir.path(), now).unwrap();
        std::fs::remove_file(dir.path().join("ca.key")).unwrap();
        let Err(error) = CertificateAuthority::open(dir.path(), now) else { panic!("a CA without a key was accepted") };
        assert!(format!("{error:#}").contains("ca.key"), "{error:#}");
    }
}

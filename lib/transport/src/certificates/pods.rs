//! The CA that certifies pods to each other. It is not the cluster's CA, so that no pod's certificate means anything to a master
//! or a node. No I/O.

use anyhow::{Result, ensure};
use jiff::{SignedDuration, Timestamp};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose, SanType};
use trireme_x509::PublicKey;

use super::{
    Certificate, CertificateAuthority, Credentials, Lifetime,
    ca::set_validity,
    request::{COMMON_NAME, encode_subject},
    signing::CertificateSigner,
};

const CA_NAME: &str = "trireme-pod-ca";
/// For clocks that are behind. The API server refuses a certificate that starts five minutes before its own time.
const BACKDATE: SignedDuration = SignedDuration::from_mins(2);

pub struct PodCa {
    signer: CertificateSigner,
    not_after: Timestamp,
}

pub struct PodIdentity<'a> {
    pub namespace: &'a str,
    pub service_account: &'a str,
    /// `HOSTNAME.SUBDOMAIN`, for a pod that has both.
    pub host: Option<String>,
    pub cluster_domain: &'a str,
}

pub struct IssuedCertificate {
    pub pem: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

impl PodIdentity<'_> {
    /// The creator of a pod can give it the labels of any Service in its namespace. So the certificate is valid for all of them,
    /// including those that are created after the pod.
    fn alternative_names(&self) -> Result<Vec<SanType>> {
        let Self { namespace, service_account, cluster_domain, .. } = self;
        let mut names = vec![SanType::URI(format!("spiffe://{cluster_domain}/ns/{namespace}/sa/{service_account}").parse()?)];
        for host in ["*"].into_iter().chain(self.host.as_deref()) {
            names.push(SanType::DnsName(format!("{host}.{namespace}.svc").parse()?));
            names.push(SanType::DnsName(format!("{host}.{namespace}.svc.{cluster_domain}").parse()?));
        }
        Ok(names)
    }
}

impl PodCa {
    pub fn generate(now: Timestamp) -> Result<Credentials> {
        let key = KeyPair::generate()?;
        Ok(Credentials { certificate: CertificateAuthority::certify(CA_NAME, &key, now, now)?, key: key.serialize_pem() })
    }

    /// The errors are meant for the administrator who has supplied the CA.
    pub fn load(ca: &Credentials) -> Result<Self> {
        Ok(Self { signer: CertificateSigner::new(ca)?, not_after: Certificate::parse(&ca.certificate)?.not_after })
    }

    /// `key` is the pod's SubjectPublicKeyInfo. The certificate is valid for a server and for a client.
    pub fn issue(
        &self,
        pod: &PodIdentity<'_>,
        key: &[u8],
        lifetime: SignedDuration,
        now: Timestamp,
    ) -> Result<IssuedCertificate> {
        let not_before = Timestamp::from_second(now.as_second())?.checked_sub(BACKDATE)?;
        let not_after = not_before.checked_add(lifetime)?;
        ensure!(not_after <= self.not_after, "the CA certificate expires at {}", self.not_after);
        let mut params = CertificateParams::default();
        set_validity(&mut params, now, Lifetime::default(), Some(not_after))?;
        params.not_before = time::OffsetDateTime::from_unix_timestamp(not_before.as_second())?;
        params.subject_alt_names = pod.alternative_names()?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if PublicKey::from_der(key)?.rsa_bits().is_some() {
            params.key_usages.push(KeyUsagePurpose::KeyEncipherment);
        }
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let user = format!("system:serviceaccount:{}:{}", pod.namespace, pod.service_account);
        let pem = self.signer.sign_for_key(params, encode_subject(&[(COMMON_NAME, user)]), key)?;
        Ok(IssuedCertificate { pem, not_before, not_after })
    }
}

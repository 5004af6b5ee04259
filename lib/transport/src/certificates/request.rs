//! Requests for certificates (PKCS #10), from callers that keep their key.

use std::net::IpAddr;

use anyhow::{Context, Result, bail, ensure};
use rcgen::{SanType, SubjectPublicKeyInfo};
use x509_parser::{
    prelude::{FromDer, GeneralName, ParsedExtension, X509CertificationRequest, X509Name},
    public_key::PublicKey,
};
use yasna::models::ObjectIdentifier;

use super::certificate::ip_address;

/// TLS libraries refuse larger certificates.
const REQUEST_LIMIT_BYTES: usize = 32 * 1024;
const SHORTEST_RSA_KEY_BYTES: usize = 256;
const UNVERIFIED: &str = "the signature of the request cannot be verified; use an RSA key of 2048 to 8192 bits, an Ed25519 key, \
                          or a P-256 or P-384 key with SHA-256 or SHA-384";

/// Attributes of a subject, by the last number of their identifier 2.5.4.n. As in Kubernetes, a certificate gets no others.
const COMMON_NAME: u8 = 3;
const ORGANIZATION: u8 = 10;
const COPIED_ATTRIBUTES: [u8; 9] = [COMMON_NAME, 5, 6, 7, 8, 9, ORGANIZATION, 11, 17];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlternativeName {
    Dns(String),
    Email(String),
    Ip(IpAddr),
    Uri(String),
}

/// A request with a valid signature. A certificate is encoded from these values, and copies no bytes of the subject and no
/// extension. So it cannot contain a name that the signer has not seen.
pub struct VerifiedRequest {
    attributes: Vec<(u8, String)>,
    pub alternative_names: Vec<AlternativeName>,
    pub(super) key: SubjectPublicKeyInfo,
}

impl VerifiedRequest {
    /// The errors are meant for the requester.
    pub fn from_der(der: &[u8]) -> Result<Self> {
        ensure!(der.len() <= REQUEST_LIMIT_BYTES, "the request is larger than {REQUEST_LIMIT_BYTES} bytes");
        let (_, request) = X509CertificationRequest::from_der(der).context("the request is malformed")?;
        let info = &request.certification_request_info;
        // With SHA-1, the signature of a short key can be verified.
        let is_short = matches!(info.subject_pki.parsed(), Ok(PublicKey::RSA(key)) if key.modulus.len() < SHORTEST_RSA_KEY_BYTES);
        ensure!(!is_short && request.verify_signature().is_ok(), UNVERIFIED);
        let names = request.requested_extensions().into_iter().flatten().find_map(|extension| match extension {
            ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names),
            _ => None,
        });
        let verified = Self {
            attributes: attributes(&info.subject)?,
            alternative_names: names.into_iter().flatten().filter_map(alternative_name).collect(),
            key: SubjectPublicKeyInfo::from_der(info.subject_pki.raw).context(UNVERIFIED)?,
        };
        // kubectl shows an approver the last one, and some servers use the first.
        ensure!(verified.values(COMMON_NAME).count() <= 1, "the subject has more than one common name");
        verified.encoded_names().context("a subjectAltName is not ASCII")?;
        Ok(verified)
    }

    pub fn common_name(&self) -> &str {
        self.values(COMMON_NAME).next().unwrap_or_default()
    }

    pub fn organizations(&self) -> impl Iterator<Item = &str> {
        self.values(ORGANIZATION)
    }

    fn values(&self, attribute: u8) -> impl Iterator<Item = &str> {
        self.attributes.iter().filter(move |(number, _)| *number == attribute).map(|(_, value)| value.as_str())
    }

    pub(super) fn encoded_names(&self) -> Result<Vec<SanType>> {
        let encode = |name: &AlternativeName| {
            Ok(match name {
                AlternativeName::Dns(name) => SanType::DnsName(name.parse()?),
                AlternativeName::Email(address) => SanType::Rfc822Name(address.parse()?),
                AlternativeName::Ip(address) => SanType::IpAddress(*address),
                AlternativeName::Uri(uri) => SanType::URI(uri.parse()?),
            })
        };
        self.alternative_names.iter().map(encode).collect()
    }

    pub(super) fn encoded_subject(&self) -> Vec<u8> {
        let encode = |(number, value): &(u8, String)| {
            let name = yasna::encode_der(&ObjectIdentifier::from_slice(&[2, 5, 4, u64::from(*number)]));
            // A country must be a PrintableString.
            let is_plain = value.bytes().all(|byte| byte.is_ascii_alphanumeric());
            let value =
                yasna::construct_der(
                    |der| if is_plain { der.write_printable_string(value) } else { der.write_utf8_string(value) },
                );
            yasna::construct_der(|der| der.write_set(|set| set.next().write_der(&der_sequence(&[name, value]))))
        };
        der_sequence(&self.attributes.iter().map(encode).collect::<Vec<_>>())
    }
}

pub(super) fn der_sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|der| der.write_sequence(|list| elements.iter().for_each(|element| list.next().write_der(element))))
}

fn attributes(subject: &X509Name<'_>) -> Result<Vec<(u8, String)>> {
    let mut copied = Vec::new();
    for attribute in subject.iter_attributes() {
        if let [0x55, 4, number] = attribute.attr_type().as_bytes()
            && COPIED_ATTRIBUTES.contains(number)
        {
            match attribute.as_str() {
                Ok(value) if !value.contains(char::is_control) => copied.push((*number, value.to_owned())),
                _ => bail!("the subject must be printable text in UTF-8"),
            }
        }
    }
    Ok(copied)
}

fn alternative_name(name: &GeneralName<'_>) -> Option<AlternativeName> {
    match *name {
        GeneralName::DNSName(name) => Some(AlternativeName::Dns(name.to_owned())),
        GeneralName::RFC822Name(address) => Some(AlternativeName::Email(address.to_owned())),
        GeneralName::IPAddress(bytes) => ip_address(bytes).map(AlternativeName::Ip),
        GeneralName::URI(uri) => Some(AlternativeName::Uri(uri.to_owned())),
        _ => None,
    }
}

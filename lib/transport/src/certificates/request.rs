//! Requests for certificates (PKCS #10), from callers that keep their key.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use rcgen::SanType;
use trireme_x509::{AlternativeNames, der, request::Request};
use yasna::models::ObjectIdentifier;

/// TLS libraries refuse larger certificates.
const REQUEST_LIMIT_BYTES: usize = 32 * 1024;

/// Attributes of a subject, by the last number of their identifier 2.5.4.n. As in Kubernetes, a certificate gets no others.
pub(super) const COMMON_NAME: u8 = 3;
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
    /// The SubjectPublicKeyInfo.
    pub(super) key: Vec<u8>,
}

impl VerifiedRequest {
    /// The errors are meant for the requester.
    pub fn from_der(der: &[u8]) -> Result<Self> {
        ensure!(der.len() <= REQUEST_LIMIT_BYTES, "the request is larger than {REQUEST_LIMIT_BYTES} bytes");
        let request = Request::from_der(der).context("the request is malformed")?;
        ensure!(request.has_valid_signature(), "the signature of the request is not valid");
        let verified = Self {
            attributes: attributes(&request.subject)?,
            alternative_names: alternative_names(request.names),
            key: request.encoded_key,
        };
        // kubectl shows an approver the last one, and some servers use the first.
        ensure!(verified.values(COMMON_NAME).count() <= 1, "the subject has more than one common name");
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
        encode_subject(&self.attributes)
    }
}

pub(super) fn encode_subject(attributes: &[(u8, String)]) -> Vec<u8> {
    let encode = |(number, value): &(u8, String)| {
        let name = yasna::encode_der(&ObjectIdentifier::from_slice(&[2, 5, 4, u64::from(*number)]));
        // A country must be a PrintableString.
        let is_plain = value.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let value =
            yasna::construct_der(|der| if is_plain { der.write_printable_string(value) } else { der.write_utf8_string(value) });
        yasna::construct_der(|der| der.write_set(|set| set.next().write_der(&der::sequence(&[name, value]))))
    };
    der::sequence(&attributes.iter().map(encode).collect::<Vec<_>>())
}

fn attributes(subject: &trireme_x509::Subject) -> Result<Vec<(u8, String)>> {
    let mut copied = Vec::new();
    for (identifier, value) in &subject.attributes {
        let number = identifier.strip_prefix("2.5.4.").and_then(|number| number.parse().ok());
        if let Some(number) = number.filter(|number| COPIED_ATTRIBUTES.contains(number)) {
            ensure!(!value.contains(char::is_control), "the subject must be printable text");
            copied.push((number, value.clone()));
        }
    }
    Ok(copied)
}

fn alternative_names(names: AlternativeNames) -> Vec<AlternativeName> {
    let mut all: Vec<_> = names.dns.into_iter().map(AlternativeName::Dns).collect();
    all.extend(names.emails.into_iter().map(AlternativeName::Email));
    all.extend(names.addresses.into_iter().map(AlternativeName::Ip));
    all.extend(names.uris.into_iter().map(AlternativeName::Uri));
    all
}

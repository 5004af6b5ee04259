//! One certificate: its fields, and the checks that need no chain.

use jiff::Timestamp;

use crate::{
    AlternativeNames, Malformed, PublicKey, Subject, VerifyError,
    extensions::Extensions,
    names,
    reader::{INTEGER, Reader, SEQUENCE, constructed, primitive},
    signed::Signed,
};

/// Versions count from zero.
const VERSION_3: u32 = 2;

#[derive(Clone, Debug)]
pub struct Certificate {
    pub der: Vec<u8>,
    pub subject: Subject,
    pub issuer: Subject,
    /// The content of the INTEGER.
    pub serial_number: Vec<u8>,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    pub key: PublicKey,
    /// The SubjectPublicKeyInfo.
    pub encoded_key: Vec<u8>,
    pub encoded_subject: Vec<u8>,
    pub encoded_issuer: Vec<u8>,
    pub(crate) extensions: Extensions,
    /// Earlier versions have no extensions.
    is_version_3: bool,
    signed: Signed,
}

impl Certificate {
    pub fn from_der(der: &[u8]) -> Result<Self, Malformed> {
        let signed = Signed::read(der).ok_or(Malformed("certificate"))?;
        let mut fields = Reader::of_sequence(&signed.content).ok_or(Malformed("certificate"))?;
        let version = read_version(&mut fields).ok_or(Malformed("version"))?;
        let serial_number = fields.unsigned(INTEGER).ok_or(Malformed("or negative serial number"))?.to_vec();
        if fields.any().is_none_or(|algorithm| algorithm.encoded != signed.encoded_algorithm) {
            return Err(Malformed("signature algorithm"));
        }
        let (encoded_issuer, issuer) = read_name(&mut fields).ok_or(Malformed("issuer"))?;
        let validity = fields.enter(SEQUENCE).and_then(|mut times| Some((times.time()?, times.time()?)));
        let (not_before, not_after) = validity.ok_or(Malformed("validity"))?;
        let (encoded_subject, subject) = read_name(&mut fields).ok_or(Malformed("subject"))?;
        let encoded_key = fields.any().ok_or(Malformed("public key"))?.encoded.to_vec();
        let is_version_3 = version == VERSION_3;
        let extensions = enter_extensions(fields).ok_or(Malformed("extensions"))?;
        Ok(Self {
            der: der.to_vec(),
            subject,
            issuer,
            serial_number,
            not_before,
            not_after,
            key: PublicKey::from_der(&encoded_key)?,
            encoded_key,
            encoded_subject,
            encoded_issuer,
            extensions: if is_version_3 { Extensions::read(extensions)? } else { Extensions::default() },
            is_version_3,
            signed,
        })
    }

    pub fn is_ca(&self) -> bool {
        self.extensions.is_ca == Some(true)
    }

    /// `None` without that extension.
    pub fn names(&self) -> Option<&AlternativeNames> {
        self.extensions.names.as_ref()
    }

    /// `host` is a DNS name or an IP address. The common name does not count.
    pub fn check_host(&self, host: &str) -> Result<(), VerifyError> {
        match self.names() {
            Some(names) if names.covers(host) => Ok(()),
            Some(names) => Err(names.mismatch(host)),
            None if names::matches_host(self.subject.common_name(), host) => Err(VerifyError::OnlyCommonName),
            None => Err(AlternativeNames::default().mismatch(host)),
        }
    }

    /// Checks that `issuer` has signed this certificate and may do so, whatever the time.
    pub fn check_issuer(&self, issuer: &Self) -> Result<(), VerifyError> {
        let why = match self.signed.scheme {
            _ if self.encoded_issuer != issuer.encoded_subject => return Err(VerifyError::UnknownIssuer),
            _ if issuer.is_version_3 && !issuer.is_ca() => "the issuer is not a CA",
            _ if issuer.extensions.forbids_signing => "the issuer's key usage does not allow it to sign certificates",
            None => "the signature algorithm is insecure or not supported",
            Some(scheme) if scheme.uses_sha1() => "the signature uses SHA-1, which is insecure",
            Some(_) if self.signed.is_signed_by(&issuer.key) => return Ok(()),
            Some(_) => "the signature is not that of the issuer's key",
        };
        Err(issuer.unusable(why))
    }

    pub(crate) fn unusable(&self, why: &'static str) -> VerifyError {
        VerifyError::UnusableIssuer { issuer: self.subject.common_name().to_owned(), why }
    }

    pub(crate) fn check_validity(&self, now: Timestamp) -> Result<(), VerifyError> {
        if self.extensions.has_unhandled_critical {
            Err(VerifyError::UnhandledExtension)
        } else if now < self.not_before {
            Err(VerifyError::NotValidYet { now, not_before: self.not_before })
        } else if now > self.not_after {
            Err(VerifyError::Expired { now, not_after: self.not_after })
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.encoded_issuer == self.encoded_subject
    }
}

/// The SubjectPublicKeyInfo, even of a certificate that is malformed in other ways. nginx and OpenSSL use some of those.
pub(crate) fn encoded_key(der: &[u8]) -> Option<&[u8]> {
    /// The serial number, the algorithm, the issuer, the validity and the subject.
    const FIELDS_BEFORE_KEY: usize = 5;
    let mut fields = Reader::of_sequence(der)?.enter(SEQUENCE)?;
    fields.enter_optional(constructed(0))?;
    Some(fields.each(Reader::any)?.get(FIELDS_BEFORE_KEY)?.encoded)
}

fn read_version(fields: &mut Reader<'_>) -> Option<u32> {
    if !fields.next_is(constructed(0)) {
        return Some(0);
    }
    fields.enter(constructed(0))?.number(INTEGER).filter(|version| *version <= VERSION_3)
}

pub(crate) fn read_name(fields: &mut Reader<'_>) -> Option<(Vec<u8>, Subject)> {
    let encoded = fields.any()?.encoded;
    Some((encoded.to_vec(), Subject::read(encoded)?))
}

/// `fields` are those after the key.
fn enter_extensions(mut fields: Reader<'_>) -> Option<Reader<'_>> {
    for unique_identifier in [primitive(1), primitive(2)] {
        fields.enter_optional(unique_identifier)?;
    }
    if fields.is_empty() { Some(fields) } else { fields.enter(constructed(3))?.enter(SEQUENCE) }
}

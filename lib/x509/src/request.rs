//! Requests for certificates (PKCS #10).

use rustls::{SignatureAlgorithm, sign::SigningKey};
use yasna::{Tag, models::ObjectIdentifier};

use crate::{
    AlternativeNames, Malformed, PublicKey, Scheme, Subject,
    certificate::read_name,
    der,
    extensions::requested_names,
    reader::{INTEGER, Reader, SEQUENCE, SET, constructed},
    scheme::{IDENTIFIERS, TLS_SCHEMES},
    signed::Signed,
};

const EXTENSION_REQUEST: &str = "1.2.840.113549.1.9.14";

pub struct Request {
    pub subject: Subject,
    pub names: AlternativeNames,
    pub key: PublicKey,
    /// The SubjectPublicKeyInfo.
    pub encoded_key: Vec<u8>,
    signed: Signed,
}

impl Request {
    pub fn from_der(der: &[u8]) -> Result<Self, Malformed> {
        Self::read(der).ok_or(Malformed("certificate request"))
    }

    fn read(der: &[u8]) -> Option<Self> {
        let signed = Signed::read(der)?;
        let mut fields = Reader::of_sequence(&signed.content)?;
        fields.number(INTEGER)?;
        let (_, subject) = read_name(&mut fields)?;
        let encoded_key = fields.any()?.encoded.to_vec();
        let mut extensions = Vec::new();
        for mut attribute in fields.enter(constructed(0))?.each(|attributes| attributes.enter(SEQUENCE))? {
            if attribute.oid()? == EXTENSION_REQUEST {
                extensions.extend(attribute.enter(SET)?.enter_optional(SEQUENCE)?.rest());
            }
        }
        let names = requested_names(Reader::new(&extensions))?;
        Some(Self { subject, names, key: PublicKey::from_der(&encoded_key).ok()?, encoded_key, signed })
    }

    /// Whether the requester has the key. SHA-1 is good enough for that.
    pub fn has_valid_signature(&self) -> bool {
        self.signed.is_signed_by(&self.key)
    }
}

/// A request without a subject and without extensions, which only proves that its sender has the key. `None` if signing fails.
pub fn stub(key: &dyn SigningKey) -> Option<Vec<u8>> {
    let without_pss = TLS_SCHEMES.iter().filter(|(_, scheme)| !matches!(scheme, Scheme::RsaPss(_)));
    let signer = key.choose_scheme(&without_pss.map(|(name, _)| *name).collect::<Vec<_>>())?;
    let (identifier, _) = IDENTIFIERS.iter().find(|(_, scheme)| Some(*scheme) == Scheme::of_tls(signer.scheme()))?;
    let mut algorithm = vec![yasna::encode_der(&identifier.parse::<ObjectIdentifier>().ok()?)];
    if key.algorithm() == SignatureAlgorithm::RSA {
        algorithm.push(yasna::construct_der(|writer| writer.write_null()));
    }
    let version = yasna::encode_der(&0_u16);
    let attributes = yasna::construct_der(|writer| writer.write_tagged_implicit(Tag::context(0), |set| set.write_set(|_| ())));
    let info = der::sequence(&[version, der::sequence(&[]), key.public_key()?.to_vec(), attributes]);
    let signature = der::bit_string(&signer.sign(&info).ok()?);
    Some(der::sequence(&[info, der::sequence(&algorithm), signature]))
}

//! What is known of the certificate of a client's connection, in the words of nginx's variables.

use std::fmt::Write;

use percent_encoding::utf8_percent_encode;
use trireme_x509::pem;
use x509_parser::{
    certificate::X509Certificate,
    objects::{oid_registry, oid2abbrev},
    prelude::FromDer,
    x509::{AttributeTypeAndValue, X509Name},
};

use crate::path::RESERVED;

#[derive(Debug)]
pub struct ClientCertificate {
    /// The digest of the validation that has judged it.
    pub validation: u64,
    pub verdict: Verdict,
    pub subject: String,
    pub issuer: String,
    /// PEM, percent-encoded.
    pub escaped: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Missing,
    Valid,
    Invalid(String),
}

impl ClientCertificate {
    pub(super) fn new(validation: u64, verdict: Verdict, der: Option<&[u8]>) -> ClientCertificate {
        let parsed = der.and_then(|der| X509Certificate::from_der(der).ok()).map(|(_, parsed)| parsed);
        ClientCertificate {
            validation,
            verdict,
            subject: parsed.as_ref().map(|parsed| distinguished_name(parsed.subject())).unwrap_or_default(),
            issuer: parsed.as_ref().map(|parsed| distinguished_name(parsed.issuer())).unwrap_or_default(),
            escaped: der.map(escaped_pem).unwrap_or_default(),
        }
    }

    pub fn verdict_text(&self) -> String {
        match &self.verdict {
            Verdict::Missing => "NONE".to_owned(),
            Verdict::Valid => "SUCCESS".to_owned(),
            Verdict::Invalid(why) => format!("FAILED:{why}"),
        }
    }
}

fn escaped_pem(der: &[u8]) -> String {
    utf8_percent_encode(&pem::encode(pem::CERTIFICATE, der), RESERVED).to_string()
}

/// RFC 2253, as OpenSSL writes it: the last part first.
fn distinguished_name(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = name.iter().map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+")).collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let number = attribute.attr_type().to_id_string();
    let name = match number.as_str() {
        "1.2.840.113549.1.9.1" => "emailAddress",
        "0.9.2342.19200300.100.1.1" => "UID",
        "2.5.4.4" => "SN",
        "2.5.4.42" => "GN",
        "2.5.4.9" => "street",
        _ => oid2abbrev(attribute.attr_type(), oid_registry()).unwrap_or(&number),
    };
    let mut text = format!("{name}=");
    let value = attribute.as_slice();
    for (position, byte) in value.iter().copied().enumerate() {
        let is_at_edge = (position == 0 && b" #".contains(&byte)) || (position + 1 == value.len() && byte == b' ');
        if !(b' '..=b'~').contains(&byte) {
            // Writing to a String cannot fail.
            let _ = write!(text, "\\{byte:02X}");
        } else if is_at_edge || b",+\"\\<>;".contains(&byte) {
            text.extend(['\\', char::from(byte)]);
        } else {
            text.push(char::from(byte));
        }
    }
    text
}

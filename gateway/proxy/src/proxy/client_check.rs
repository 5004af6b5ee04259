//! Lets a request in by the certificate of its connection, and tells the backend about it as ingress-nginx does.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use regex::bytes::Regex;
use trireme_gateway_rules::table::{ClientCheck, Demand};

use super::refusal::Refusal;
use crate::{
    filters::{
        headers::remove_all_spellings,
        templates::{Facts, Template},
    },
    tls::Verdict,
};

/// `server_name` is the name that the client has sent in the TLS handshake (SNI).
pub fn check(
    check: &ClientCheck,
    subject: Option<&Regex>,
    error_page: Option<&Template>,
    server_name: Option<&str>,
    facts: &Facts<'_>,
    headers: &mut HeaderMap,
) -> Result<(), Refusal> {
    let certificate = facts.certificate.filter(|certificate| certificate.validation == check.validation);
    if certificate.is_none() && server_name.is_some_and(|name| name != facts.hostname || facts.certificate.is_some()) {
        return Err(Refusal::because(
            StatusCode::MISDIRECTED_REQUEST,
            "the handshake has not asked for this host's client certificates",
        ));
    }
    let fault = match (certificate.map_or(&Verdict::Missing, |certificate| &certificate.verdict), check.demand) {
        (Verdict::Missing, Demand::Valid) => Some("the client has sent no certificate"),
        (Verdict::Invalid(why), Demand::Valid | Demand::ValidOrNone) => Some(why.as_str()),
        _ => None,
    };
    if let Some(fault) = fault {
        let refusal = match error_page {
            Some(page) => Refusal::redirect(StatusCode::FOUND, Some(page.url(facts))),
            None => StatusCode::BAD_REQUEST.into(),
        };
        return Err(Refusal { cause: Some(fault.to_owned()), ..refusal });
    }
    if subject.is_some_and(|subject| !certificate.is_some_and(|it| subject.is_match(it.subject.as_bytes()))) {
        return Err(Refusal::because(StatusCode::FORBIDDEN, "the client's certificate has another subject"));
    }
    let passed_certificate = if check.passes_certificate { certificate } else { None };
    for (name, value) in [
        ("ssl-client-verify", Some(certificate.map_or("NONE".to_owned(), |it| it.verdict_text()))),
        ("ssl-client-subject-dn", certificate.map(|it| it.subject.clone())),
        ("ssl-client-issuer-dn", certificate.map(|it| it.issuer.clone())),
        ("ssl-client-cert", passed_certificate.map(|it| it.escaped.clone())),
    ] {
        let name = HeaderName::from_static(name);
        remove_all_spellings(headers, &name);
        let value = value.filter(|value| !value.is_empty()).and_then(|value| HeaderValue::try_from(value).ok());
        headers.extend(value.map(|value| (name, value)));
    }
    Ok(())
}

//! The annotations for the certificates of clients, and for TLS connections to backends.

use super::{scope::Scope, tls_policy::policy};
use crate::{
    annotations::Annotations,
    error::ReferenceError,
    inputs::has_ca,
    patterns::regex,
    table::{BackendTls, ClientCheck, ClientValidation, Demand, Trust},
};

/// What an Ingress asks of the clients of its hosts.
#[derive(Clone, PartialEq, Eq)]
pub struct ClientTls {
    pub validation: ClientValidation,
    pub check: ClientCheck,
}

pub fn clients(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> Option<ClientTls> {
    let secret = annotations.text("auth-tls-secret")?;
    let mode = annotations.one_of("auth-tls-verify-client", &["on", "off", "optional", "optional_no_ca"]);
    let max_intermediates = annotations.number("auth-tls-verify-depth").filter(|depth| *depth > 0).unwrap_or(1);
    let subject = annotations.try_read("auth-tls-match-cn", |text| regex(text).map(|_| text.to_owned()));
    let error_page = annotations.template("auth-tls-error-page");
    let passes_certificate = annotations.is_on("auth-tls-pass-certificate-to-upstream");
    let demand = match mode {
        Some("off") if subject.is_none() => return None,
        Some("optional") => Demand::ValidOrNone,
        Some("optional_no_ca") => Demand::Nothing,
        _ => Demand::Valid,
    };
    let (ca_bundle, revocations) = ca_bundle(secret, scope).map_err(|why| annotations.invalid("auth-tls-secret", why)).ok()?;
    let validation = ClientValidation {
        ca_bundle: ca_bundle.into(),
        revocations: revocations.map(Into::into),
        max_intermediates,
        fails_handshake: false,
    };
    let check = ClientCheck { validation: validation.digest(), demand, subject, error_page, passes_certificate };
    Some(ClientTls { validation, check })
}

/// The keys `ca.crt` and `ca.crl` of a Secret.
fn ca_bundle<'a>(secret: &str, scope: Scope<'a>) -> Result<(&'a str, Option<&'a str>), ReferenceError> {
    let key = scope.key(secret)?;
    let texts = scope.inputs.secrets.existing(&key)?.texts();
    let ca_bundle = texts.get("ca.crt").filter(|text| has_ca(text));
    let ca_bundle = ca_bundle.ok_or_else(|| ReferenceError::NoCaCertificate(key.clone()))?;
    let revocations = texts.get("ca.crl").map(String::as_str);
    if revocations.is_some_and(|text| crate::keys::revoked(text).is_none()) {
        return Err(ReferenceError::UnreadableRevocationList(key));
    }
    Ok((ca_bundle, revocations))
}

/// As in ingress-nginx, the backend's certificate is checked only on request. Without `proxy-ssl-name`, the name is left to the
/// caller.
pub fn backend(annotations: &mut Annotations<'_>, scope: Scope<'_>) -> BackendTls {
    let secret = annotations.text("proxy-ssl-secret");
    let mut tls = BackendTls {
        server_name: annotations.read("proxy-ssl-name", "a DNS name", |text| {
            rustls::pki_types::ServerName::try_from(text).is_ok().then(|| text.to_owned())
        }),
        hides_name: !annotations.is_on("proxy-ssl-server-name"),
        policy: policy(annotations, "proxy-ssl-protocols", "proxy-ssl-ciphers"),
        ..BackendTls::default()
    };
    let verifies = annotations.is_on("proxy-ssl-verify");
    let Some(secret) = secret else {
        if verifies {
            annotations.unused("proxy-ssl-verify", "it needs proxy-ssl-secret");
        }
        return tls;
    };
    if let Err(why) = add_secret(&mut tls, secret, verifies, scope) {
        annotations.invalid("proxy-ssl-secret", why);
    }
    tls
}

fn add_secret(tls: &mut BackendTls, secret: &str, verifies: bool, scope: Scope<'_>) -> Result<(), ReferenceError> {
    let key = scope.key(secret)?;
    if scope.inputs.secrets.existing(&key)?.texts().get("tls.key").is_some_and(|text| !text.is_empty()) {
        tls.client_certificate = Some(scope.inputs.secrets.certificate(&key)?.certificate);
    }
    if verifies {
        tls.trust = Trust::CaBundle(ca_bundle(secret, scope)?.0.into());
    }
    Ok(())
}

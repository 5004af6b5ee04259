//! A Gateway's `spec.tls`: the certificates that it asks of clients, and the one that it shows to backends.

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    backend_tls::read_ca_certificates,
    conditions::{Fault, fault},
    grants::Grants,
};
use crate::{
    inputs::Inputs,
    kinds::{CONFIG_MAP, Object, Reference, SECRET},
    table::{BackendTarget, Certificate, ClientCheck, ClientValidation, Demand, Filter, Rule, Upstream},
};

/// The API leaves the depth of a chain open.
const MAX_INTERMEDIATES: u32 = 5;

/// What the HTTPS listeners of one port ask of clients.
pub struct Frontend {
    /// `None` if none of the CA certificates can be used.
    pub validation: Option<ClientValidation>,
    pub unresolved: Option<Fault>,
}

/// `None` if the port asks for no certificate.
pub fn frontend(gateway: &dyn Object, port: u16, grants: &Grants<'_>, inputs: &Inputs) -> Option<Frontend> {
    let frontend = gateway.spec().at("tls.frontend");
    let of_port = frontend["perPort"].items().iter().find(|entry| entry["port"] == port);
    let wanted = &of_port.map_or(&frontend["default"], |entry| &entry["tls"])["validation"];
    if wanted.is_null() {
        return None;
    }
    let mut ca_bundle = String::new();
    let mut unresolved = None;
    for reference in wanted["caCertificateRefs"].items() {
        let reference = Reference::new(reference, CONFIG_MAP, gateway.namespace());
        match grants
            .check(gateway, &reference)
            .and_then(|()| read_ca_certificates(&reference, "InvalidCACertificateKind", inputs))
        {
            Ok(text) => ca_bundle += &format!("{text}\n"),
            Err(fault) => unresolved = Some(fault),
        }
    }
    let validation = (!ca_bundle.is_empty()).then(|| ClientValidation {
        ca_bundle: ca_bundle.into(),
        revocations: None,
        max_intermediates: MAX_INTERMEDIATES,
        fails_handshake: !is_insecure(wanted),
    });
    Some(Frontend { validation, unresolved })
}

fn is_insecure(validation: &Value) -> bool {
    validation["mode"] == "AllowInsecureFallback"
}

pub fn has_insecure_mode(gateway: &dyn Object) -> bool {
    let frontend = gateway.spec().at("tls.frontend");
    let of_ports = frontend["perPort"].items().iter().map(|entry| &entry["tls"]);
    of_ports.chain([&frontend["default"]]).any(|tls| is_insecure(&tls["validation"]))
}

pub fn client_certificate(gateway: &dyn Object, grants: &Grants<'_>, inputs: &Inputs) -> Result<Option<Certificate>, Fault> {
    let reference = gateway.spec().at("tls.backend.clientCertificateRef");
    if reference.is_null() {
        return Ok(None);
    }
    let reference = Reference::new(reference, SECRET, gateway.namespace());
    read_certificate(gateway, &reference, "InvalidClientCertificateRef", grants, inputs).map(Some)
}

/// `invalid_reason` is the fault's reason if the reference is permitted, but does not lead to a usable certificate.
pub fn read_certificate(
    gateway: &dyn Object,
    reference: &Reference<'_>,
    invalid_reason: &'static str,
    grants: &Grants<'_>,
    inputs: &Inputs,
) -> Result<Certificate, Fault> {
    grants.check(gateway, reference)?;
    if !reference.is(SECRET) {
        return Err(fault(invalid_reason, "a certificate must be in a Secret"));
    }
    let read = inputs.secrets.certificate(&reference.key).map_err(|why| fault(invalid_reason, why.to_string()))?;
    Ok(read.certificate)
}

/// Makes a route's rule one of this Gateway's listener.
pub fn apply(rule: &mut Rule, validation: Option<&ClientValidation>, certificate: Option<&Certificate>) {
    if let Some(validation) = validation {
        let demand = if validation.fails_handshake { Demand::Valid } else { Demand::Nothing };
        let check =
            ClientCheck { validation: validation.digest(), demand, subject: None, error_page: None, passes_certificate: true };
        rule.filters.insert(0, Filter::ClientCertificate(check));
    }
    for backend in &mut rule.backends {
        if let BackendTarget::Upstream(Upstream { tls: Some(tls), .. }) = &mut backend.target {
            tls.client_certificate = certificate.cloned();
        }
    }
}

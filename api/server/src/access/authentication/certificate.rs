//! The user of a connection.

use jiff::Timestamp;
use rustls::ServerConnection;
use sha2::{Digest, Sha256};
use trireme_transport::{certificates::Lifetime, identity::Identity};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::caller::{
    context::RequestContext,
    user::{CREDENTIAL_ID, UserInfo},
};

/// The part of a subject that holds the user's uid.
const UID_OID: &str = "1.3.6.1.4.1.57683.2";

/// Anonymous without a certificate that names a user. `None` if the uid in the certificate is empty or ambiguous.
pub fn caller(connection: &ServerConnection, client: Option<Identity>) -> Option<RequestContext> {
    let Some(client) = client.filter(|client| !client.user.is_empty()) else { return Some(RequestContext::anonymous()) };
    let der = connection.peer_certificates()?.first()?;
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let mut uids = certificate.subject().iter_attributes().filter(|part| part.attr_type().to_id_string() == UID_OID);
    let uid = match uids.next() {
        Some(uid) => uid.as_str().ok().filter(|uid| !uid.is_empty() && uids.next().is_none())?,
        None => "",
    };
    let extra = [(CREDENTIAL_ID.to_owned(), vec![format!("X509SHA256={:x}", Sha256::digest(der))])].into();
    Some(RequestContext::of(UserInfo { name: client.user, uid: uid.to_owned(), groups: client.groups, extra }.authenticated()))
}

/// When the client's certificate was issued. The cluster's CA makes a certificate valid somewhat earlier, for clocks that are behind.
pub fn issued_at(connection: &ServerConnection) -> Option<Timestamp> {
    let (_, certificate) = X509Certificate::from_der(connection.peer_certificates()?.first()?).ok()?;
    let not_before = certificate.validity().not_before.timestamp();
    let span_seconds = u64::try_from(certificate.validity().not_after.timestamp() - not_before).ok()?;
    Timestamp::from_second(not_before).ok()?.checked_add(Lifetime::of_span(span_seconds).skew()).ok()
}

//! The user of a connection.

use jiff::Timestamp;
use rustls::ServerConnection;
use sha2::{Digest, Sha256};
use trireme_transport::{certificates::Lifetime, identity::Identity};
use trireme_x509::Certificate;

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
    let certificate = Certificate::from_der(der).ok()?;
    let uid = match certificate.subject.values(UID_OID).collect::<Vec<_>>()[..] {
        [] => "",
        [uid] if !uid.is_empty() => uid,
        _ => return None,
    };
    let extra = [(CREDENTIAL_ID.to_owned(), vec![format!("X509SHA256={:x}", Sha256::digest(der))])].into();
    Some(RequestContext::of(UserInfo { name: client.user, uid: uid.to_owned(), groups: client.groups, extra }.authenticated()))
}

/// When the client's certificate was issued. The cluster's CA makes a certificate valid somewhat earlier, for clocks that are
/// behind.
pub fn issued_at(connection: &ServerConnection) -> Option<Timestamp> {
    let Certificate { not_before, not_after, .. } = Certificate::from_der(connection.peer_certificates()?.first()?).ok()?;
    let span_seconds = u64::try_from(not_after.as_second() - not_before.as_second()).ok()?;
    not_before.checked_add(Lifetime::of_span(span_seconds).skew()).ok()
}

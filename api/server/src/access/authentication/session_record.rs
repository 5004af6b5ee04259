//! What the store has about a session of the console, and whether a replaced CA has ended that session. No I/O.

use jiff::{SignedDuration, Timestamp};
use serde_json::json;
use trireme_transport::certificates::Certificate;

use crate::caller::user::UserInfo;

pub const SESSION_LIFETIME: SignedDuration = SignedDuration::from_hours(12);
/// The entry of `extra` with the key digests of the CAs. It is stored there because earlier releases accept no further field.
const TRUSTED_CAS: &str = "trireme.io/trusted-cas";

pub struct SessionRecord {
    user: UserInfo,
    /// The CAs that were trusted when the session began. `None` if an earlier release has created it.
    trusted_cas: Option<Vec<String>>,
}

impl SessionRecord {
    pub fn encode(user: &UserInfo, trusted_cas: &[Certificate]) -> String {
        let mut extra = user.extra.clone();
        extra.insert(TRUSTED_CAS.to_owned(), trusted_cas.iter().map(|ca| ca.key_digest.clone()).collect());
        json!([user.name, user.uid, user.groups, extra]).to_string()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (name, uid, groups, extra) = serde_json::from_slice(bytes).ok()?;
        let mut user = UserInfo { name, uid, groups, extra };
        let trusted_cas = user.extra.remove(TRUSTED_CAS);
        Some(Self { user, trusted_cas })
    }

    /// Returns `None` if the session may have come from a certificate whose CA is no longer trusted.
    pub fn into_user(self, expires_at: Timestamp, trusted_cas: &[Certificate]) -> Option<UserInfo> {
        let is_valid = match &self.trusted_cas {
            Some(digests) => digests.iter().all(|digest| trusted_cas.iter().any(|ca| ca.key_digest == *digest)),
            // Such a session ends if any CA is younger than it may be.
            None => trusted_cas.iter().all(|ca| ca.not_before + ca.lifetime().skew() <= expires_at - SESSION_LIFETIME),
        };
        is_valid.then_some(self.user)
    }
}

#[cfg(test)]
mod tests {
    use trireme_transport::certificates::CertificateAuthority;

    use super::*;

    #[test]
    fn a_session_of_an_earlier_release_works_until_the_ca_is_replaced() {
        let began: Timestamp = "2030-01-01T00:00:00Z".parse().unwrap();
        for (ca_created_after_seconds, is_valid) in [(-10, true), (10, false)] {
            let directory = tempfile::tempdir().unwrap();
            let ca = CertificateAuthority::open(directory.path(), began + SignedDuration::from_secs(ca_created_after_seconds))
                .unwrap();
            let record = SessionRecord::decode(br#"["admin","",["system:masters"],{}]"#).unwrap();
            let user = record.into_user(began + SESSION_LIFETIME, &Certificate::parse_all(ca.certificate()).unwrap());
            assert_eq!(user.is_some(), is_valid, "{ca_created_after_seconds}");
        }
    }
}

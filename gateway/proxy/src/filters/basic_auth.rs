//! Basic authentication (RFC 7617).

use std::collections::{BTreeMap, HashSet};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::Semaphore;
use trireme_gateway_rules::table;

use super::htpasswd;

const CREDENTIALS_LIMIT_BYTES: usize = 1024;
const REMEMBERED_LOGINS: usize = 4096;
/// Hashes are slow on purpose. Wrong passwords can keep only one CPU busy.
static HASHING: Semaphore = Semaphore::const_new(1);

pub struct BasicAuth {
    pub challenge: HeaderValue,
    users: BTreeMap<String, String>,
    /// Digests of the credentials that were right.
    accepted: Mutex<HashSet<Vec<u8>>>,
}

impl BasicAuth {
    pub fn new(auth: &table::BasicAuth) -> BasicAuth {
        let challenge =
            HeaderValue::try_from(format!("Basic realm=\"{}\"", auth.realm)).unwrap_or(HeaderValue::from_static("Basic"));
        BasicAuth { challenge, users: auth.users.clone(), accepted: Mutex::default() }
    }

    pub async fn accepts(&self, headers: &HeaderMap) -> bool {
        let Some(credentials) = credentials(headers) else { return false };
        let fingerprint = digest(&SHA256, &credentials).as_ref().to_vec();
        if self.accepted.lock().contains(&fingerprint) {
            return true;
        }
        let Some(colon) = credentials.iter().position(|byte| *byte == b':') else { return false };
        let user = std::str::from_utf8(&credentials[..colon]).ok();
        let Some(hash) = user.and_then(|user| self.users.get(user)).cloned() else { return false };
        let permit = HASHING.acquire().await;
        let verifying = trireme_system::spawn_blocking(move || {
            let _permit = permit;
            htpasswd::verify(&credentials[colon + 1..], &hash)
        });
        let is_right = verifying.await.unwrap_or(false);
        if is_right {
            let mut accepted = self.accepted.lock();
            if accepted.len() == REMEMBERED_LOGINS {
                accepted.clear();
            }
            accepted.insert(fingerprint);
        }
        is_right
    }
}

/// `user:password`.
pub fn credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    let value = headers.get(AUTHORIZATION).filter(|value| value.len() <= CREDENTIALS_LIMIT_BYTES)?;
    let (scheme, encoded) = value.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    STANDARD.decode(encoded.trim()).ok()
}

//! Tells an aggregated server who the caller is. That server believes the headers because of this master's client certificate.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use rustls::sign::CertifiedKey;
use serde_json::{Value, json};
use trireme_kinds::status::Status;
use trireme_transport::certificates::Subject;

use crate::{caller::user::UserInfo, query::percent_encode};

const USER: &str = "X-Remote-User";
const UID: &str = "X-Remote-Uid";
const GROUP: &str = "X-Remote-Group";
const EXTRA_PREFIX: &str = "X-Remote-Extra-";

/// A client certificate for aggregated servers from a CA of its own. Without one, masters use their certificate for node agents.
pub struct FrontProxy {
    /// PEM.
    pub ca: String,
    pub common_name: String,
    pub certificate: Arc<CertifiedKey>,
}

/// The data of the ConfigMap `extension-apiserver-authentication`. `cluster_ca` is PEM.
pub fn published(cluster_ca: &str, front_proxy: Option<&FrontProxy>) -> Value {
    let (proxy_ca, proxy_name) = match front_proxy {
        Some(proxy) => (proxy.ca.as_str(), proxy.common_name.clone()),
        None => (cluster_ca, Subject::node_client().common_name),
    };
    json!({
        "client-ca-file": cluster_ca,
        "requestheader-client-ca-file": proxy_ca,
        "requestheader-allowed-names": json_list(&proxy_name),
        "requestheader-username-headers": json_list(USER),
        "requestheader-uid-headers": json_list(UID),
        "requestheader-group-headers": json_list(GROUP),
        "requestheader-extra-headers-prefix": json_list(EXTRA_PREFIX),
    })
}

/// Replaces what the client has sent.
///
/// # Errors
/// 400 for a name that would be another one after it has been a header.
pub(super) fn set(headers: &mut HeaderMap, user: &UserInfo) -> Result<(), Status> {
    let sent: Vec<HeaderName> = headers.keys().filter(|name| name.as_str().starts_with("x-remote-")).cloned().collect();
    for name in sent {
        headers.remove(name);
    }
    append(headers, USER, &user.name)?;
    if !user.uid.is_empty() {
        append(headers, UID, &user.uid)?;
    }
    for group in &user.groups {
        append(headers, GROUP, group)?;
    }
    for (key, values) in &user.extra {
        for value in values {
            append(headers, &format!("{EXTRA_PREFIX}{}", percent_encode(key)), value)?;
        }
    }
    Ok(())
}

/// Refuses a text that the other server would not read back unchanged, because HTTP drops the spaces around a header's value.
fn append(headers: &mut HeaderMap, name: &str, text: &str) -> Result<(), Status> {
    if text.trim_matches([' ', '\t']) == text
        && let Ok(value) = HeaderValue::from_bytes(text.as_bytes())
        && let Ok(header) = HeaderName::try_from(name)
        && headers.try_append(header, value).is_ok()
    {
        return Ok(());
    }
    Err(Status::bad_request(format!("{text:?} cannot be passed on in the header {name}")))
}

fn json_list(item: &str) -> String {
    json!([item]).to_string()
}

//! The Secret of a bootstrap token. The token is `<id>.<secret>`, with 6 and 16 lower case letters and digits.

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::{json::Json, normalize::decode_base64};

pub const NAMESPACE: &str = "kube-system";
pub const NAME_PREFIX: &str = "bootstrap-token-";
pub const SECRET_TYPE: &str = "bootstrap.kubernetes.io/token";
const GROUP: &str = "system:bootstrappers";

pub struct BootstrapToken {
    pub id: String,
    pub secret: String,
}

impl BootstrapToken {
    pub fn parse(text: &str) -> Option<Self> {
        let (id, secret) = text.split_once('.')?;
        let is_valid = (id.len(), secret.len()) == (6, 16) && id.chars().chain(secret.chars()).all(is_letter_or_digit);
        is_valid.then(|| Self { id: id.to_owned(), secret: secret.to_owned() })
    }
}

pub struct BootstrapSecret(pub Value);

impl BootstrapSecret {
    fn data(&self, key: &str) -> String {
        String::from_utf8_lossy(&decode_base64(self.0["data"][key].text()).unwrap_or_default()).into_owned()
    }

    /// A time that cannot be parsed is in the past.
    pub fn expires_at(&self) -> Timestamp {
        match self.data("expiration").as_str() {
            "" => Timestamp::MAX,
            text => text.parse().unwrap_or(Timestamp::MIN),
        }
    }

    /// The token, if the Secret is valid and allows the usage: `authentication` or `signing`.
    pub fn token_for(&self, usage: &str) -> Option<BootstrapToken> {
        let token = BootstrapToken { id: self.data("token-id"), secret: self.data("token-secret") };
        let is_valid = self.0["type"] == SECRET_TYPE
            && !self.0.has("metadata.deletionTimestamp")
            && self.0.at("metadata.name").text().strip_prefix(NAME_PREFIX) == Some(&token.id)
            && token.id.len() == 6
            && !token.secret.is_empty()
            && self.data(&format!("usage-bootstrap-{usage}")) == "true";
        is_valid.then_some(token)
    }

    pub fn user_name(&self) -> String {
        format!("system:bootstrap:{}", self.data("token-id"))
    }

    /// `None` if the Secret asks for a group that is not one of bootstrappers.
    pub fn groups(&self) -> Option<Vec<String>> {
        let extra = self.data("auth-extra-groups");
        let mut groups = Vec::new();
        if !extra.is_empty() {
            for group in extra.split(',') {
                if !is_extra_group(group) {
                    return None;
                }
                groups.push(group.to_owned());
            }
        }
        groups.push(GROUP.to_owned());
        groups.sort();
        groups.dedup();
        Some(groups)
    }
}

fn is_extra_group(group: &str) -> bool {
    let Some(name) = group.strip_prefix(GROUP).and_then(|rest| rest.strip_prefix(':')) else { return false };
    name.len() <= 256
        && name.ends_with(is_letter_or_digit)
        && name.chars().all(|one| is_letter_or_digit(one) || ":-".contains(one))
}

fn is_letter_or_digit(one: char) -> bool {
    one.is_ascii_lowercase() || one.is_ascii_digit()
}

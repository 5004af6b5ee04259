//! The public key with which a node encrypts.

use std::fmt;

use base64::{Engine, prelude::BASE64_STANDARD};

/// A node's public key. It is written in the same format as the program `wg` uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicKey([u8; 32]);

impl fmt::Display for PublicKey {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&BASE64_STANDARD.encode(self.0))
    }
}

impl PublicKey {
    /// `None` if the text is no key.
    pub fn parse(text: &str) -> Option<PublicKey> {
        BASE64_STANDARD.decode(text).ok()?.try_into().ok().map(PublicKey)
    }
}

//! The versions and ciphers of TLS, which annotations and settings choose in the same way.

use crate::{annotations::Annotations, ciphers, table::TlsPolicy};

/// `versions` and `ciphers` are the names of the annotations.
pub fn policy(annotations: &mut Annotations<'_>, versions: &str, ciphers: &str) -> TlsPolicy {
    let listed = annotations.read(versions, "a list with TLSv1.2 or TLSv1.3", |text| {
        (has_word(text, "TLSv1.2") || has_word(text, "TLSv1.3")).then_some(text)
    });
    let listed = listed.unwrap_or("TLSv1.2 TLSv1.3");
    let has_tls12 = has_word(listed, "TLSv1.2");
    let has_tls13 = has_word(listed, "TLSv1.3");
    if has_word(listed, "TLSv1") || has_word(listed, "TLSv1.1") {
        annotations.unused(versions, "the gateway has no TLS 1.0 and 1.1, so only the newer versions count");
    }
    let ciphers = cipher_list(annotations, ciphers);
    TlsPolicy { without_tls12: !has_tls12, without_tls13: !has_tls13, prefers_own_order: ciphers.is_some(), ciphers }
}

fn has_word(text: &str, wanted: &str) -> bool {
    text.split_whitespace().any(|word| word == wanted)
}

pub fn cipher_list(annotations: &mut Annotations<'_>, name: &str) -> Option<Vec<u16>> {
    let selected = ciphers::select(annotations.text(name)?);
    if selected.is_empty() {
        annotations
            .unused(name, "for TLS 1.2, the gateway has only ECDHE with AES-GCM or ChaCha20, and the list has none of them");
        return None;
    }
    Some(selected)
}

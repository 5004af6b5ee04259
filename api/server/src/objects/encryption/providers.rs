//! Which keys belong to which resource, and the format of a value: `k8s:enc:aesgcm:v1:NAME:`, nonce, cipher text, tag. No I/O.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use ring::{
    aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey},
    rand::{SystemRandom, generate},
};
use sha2::{Digest, Sha256};

use crate::objects::keys;

const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";
const AES_GCM_PREFIX: &[u8] = b"k8s:enc:aesgcm:v1:";
/// Stands for "no key" in messages and metrics.
pub const IDENTITY: &str = "identity";
pub const KEY_NAME_LIMIT_BYTES: usize = 253;
/// All other first segments without a dot belong to allocations and markers, which are no objects.
const GROUPS_WITHOUT_DOT: [&str; 5] = ["core", "apps", "autoscaling", "batch", "policy"];

/// Why a stored value cannot be read. The messages say what the administrator has to do.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecryptError {
    #[error("it is not encrypted; add `identity: {{}}` as the last provider in --encryption-provider-config")]
    NotEncrypted,
    #[error("it was written with another secret for the key {key:?}, or changed through the etcd API")]
    WrongSecret { key: String },
    #[error("it needs the key {key:?}; add that to --encryption-provider-config")]
    UnknownKey { key: String },
}

#[derive(Clone)]
pub enum Provider {
    Identity,
    AesGcm(Arc<Key>),
}

pub struct Key {
    name: String,
    /// Tells whether two keys have the same secret.
    fingerprint: String,
    cipher: LessSafeKey,
}

impl Provider {
    pub fn name(&self) -> &str {
        match self {
            Self::Identity => IDENTITY,
            Self::AesGcm(key) => &key.name,
        }
    }

    pub fn fingerprint(&self) -> &str {
        match self {
            Self::Identity => "",
            Self::AesGcm(key) => &key.fingerprint,
        }
    }
}

impl Key {
    /// `None` unless the secret has 16 or 32 bytes.
    pub fn new(name: &str, secret: &[u8]) -> Option<Self> {
        let cipher = [&AES_256_GCM, &AES_128_GCM].into_iter().find_map(|algorithm| UnboundKey::new(algorithm, secret).ok())?;
        let fingerprint = Sha256::digest(secret)[..4].iter().map(|byte| format!("{byte:02x}")).collect();
        Some(Self { name: name.to_owned(), fingerprint, cipher: LessSafeKey::new(cipher) })
    }

    /// The storage key is authenticated, so that nobody can copy the value to an object that they may read.
    pub fn encrypt(&self, storage_key: &[u8], plain: &[u8], nonce: [u8; NONCE_LEN]) -> Option<Vec<u8>> {
        let mut stored = [AES_GCM_PREFIX, self.name.as_bytes(), b":", &nonce].concat();
        let start = stored.len();
        stored.reserve_exact(plain.len() + MAX_TAG_LEN);
        stored.extend_from_slice(plain);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.cipher.seal_in_place_separate_tag(nonce, Aad::from(storage_key), &mut stored[start..]).ok()?;
        stored.extend_from_slice(tag.as_ref());
        Some(stored)
    }

    pub fn decrypt(&self, storage_key: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        let (_, rest) = split_value(stored).filter(|(name, _)| *name == self.name)?;
        let (nonce, sealed) = rest.split_first_chunk()?;
        let mut plain = sealed.to_vec();
        let length =
            self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(storage_key), &mut plain).ok()?.len();
        plain.truncate(length);
        Some(plain)
    }
}

/// The providers by group (`core`, `*`) and plural (`secrets`, `*`). The first of each list writes, and all of them read.
#[derive(Clone, Default)]
pub struct Providers(pub BTreeMap<String, BTreeMap<String, Vec<Provider>>>);

impl Providers {
    /// The providers of `core/secrets`; never none.
    pub fn of_segment(&self, segment: &str) -> &[Provider] {
        let (group, plural) = segment.split_once('/').unwrap_or_default();
        let mut patterns = [(group, plural), (group, "*"), ("*", "*")].into_iter();
        patterns.find_map(|(group, plural)| self.0.get(group)?.get(plural)).map_or(&[Provider::Identity], Vec::as_slice)
    }

    /// The key that encrypts new values of a storage key, if any.
    pub fn write_key(&self, storage_key: &[u8]) -> Option<&Key> {
        match self.of_segment(object_segment(storage_key)?).first()? {
            Provider::Identity => None,
            Provider::AesGcm(key) => Some(key),
        }
    }

    /// The value to store under a storage key. `None` if the machine has no random numbers.
    pub fn encrypt(&self, storage_key: &[u8], plain: Bytes) -> Option<Bytes> {
        let Some(write_key) = self.write_key(storage_key) else { return Some(plain) };
        // Not from the server's seeded generator: one repeated nonce would break AES-GCM.
        let nonce = generate(&SystemRandom::new()).ok()?.expose();
        write_key.encrypt(storage_key, &plain, nonce).map(Bytes::from)
    }

    /// The plain text of a value; `None` if that is the value itself.
    pub fn decrypt(&self, storage_key: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>, DecryptError> {
        // Deletions and reads of keys have empty values.
        if stored.is_empty() || self.0.is_empty() && !is_encrypted(stored) {
            return Ok(None);
        }
        let Some(segment) = object_segment(storage_key) else { return Ok(None) };
        let providers = self.of_segment(segment);
        for provider in providers {
            match provider {
                Provider::Identity if !is_encrypted(stored) => return Ok(None),
                Provider::Identity => {}
                Provider::AesGcm(key) => {
                    if let Some(plain) = key.decrypt(storage_key, stored) {
                        return Ok(Some(plain));
                    }
                }
            }
        }
        Err(match key_name(stored) {
            IDENTITY => DecryptError::NotEncrypted,
            name if providers.iter().any(|provider| provider.name() == name) => {
                DecryptError::WrongSecret { key: name.to_owned() }
            }
            name => DecryptError::UnknownKey { key: name.to_owned() },
        })
    }
}

/// `core/secrets`, if this is the storage key of an object.
pub fn object_segment(storage_key: &[u8]) -> Option<&str> {
    let (segment, _) = keys::split(storage_key)?;
    let (group, _) = segment.split_once('/')?;
    (group.contains('.') || GROUPS_WITHOUT_DOT.contains(&group)).then_some(segment)
}

pub fn is_encrypted(stored: &[u8]) -> bool {
    stored.starts_with(ENCRYPTED_PREFIX)
}

/// The name of the key that a value needs.
pub fn key_name(stored: &[u8]) -> &str {
    if is_encrypted(stored) { split_value(stored).map_or("(unknown)", |(name, _)| name) } else { IDENTITY }
}

fn split_value(stored: &[u8]) -> Option<(&str, &[u8])> {
    let rest = stored.strip_prefix(AES_GCM_PREFIX)?;
    let end = rest.iter().take(KEY_NAME_LIMIT_BYTES + 1).position(|byte| *byte == b':')?;
    Some((std::str::from_utf8(&rest[..end]).ok()?, &rest[end + 1..]))
}

#[cfg(test)]
mod tests {
    use trireme_kinds::builtin;

    use super::*;

    #[test]
    fn a_value_cannot_be_changed_cut_or_moved() {
        let key = Key::new("k", &[1; 32]).expect("a key");
        let stored = key.encrypt(b"/a", b"plain", [2; NONCE_LEN]).expect("a value");
        assert_eq!(key.decrypt(b"/a", &stored), Some(b"plain".to_vec()));
        assert_eq!(key.decrypt(b"/b", &stored), None);
        for position in 0..stored.len() {
            let mut changed = stored.clone();
            changed[position] ^= 1;
            assert_eq!((key.decrypt(b"/a", &changed), key.decrypt(b"/a", &stored[..position])), (None, None), "{position}");
        }
    }

    #[test]
    fn every_stored_kind_counts_as_an_object() {
        for versions in builtin::served(&"api/all=true".parse().expect("versions"), &Default::default()) {
            let key = keys::object_key(&versions.stored, None, "a");
            assert_eq!(object_segment(key.as_bytes()).is_some(), versions.stored.storage.is_some(), "{key}");
        }
        assert_eq!(object_segment(b"/registry/ranges/serviceips/10.96.0.1"), None);
    }
}

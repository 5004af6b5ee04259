//! The outer structure that certificates and requests share: some content, an algorithm and a signature.

use crate::{
    PublicKey, Scheme,
    reader::{Reader, SEQUENCE},
};

#[derive(Clone, Debug)]
pub struct Signed {
    /// A whole SEQUENCE.
    pub content: Vec<u8>,
    pub encoded_algorithm: Vec<u8>,
    /// `None` for MD5, DSA and whatever else Go does not verify.
    pub scheme: Option<Scheme>,
    signature: Vec<u8>,
}

impl Signed {
    pub fn read(der: &[u8]) -> Option<Self> {
        let mut parts = Reader::of_sequence(der)?;
        let content = parts.read(SEQUENCE)?.encoded.to_vec();
        let encoded_algorithm = parts.read(SEQUENCE)?.encoded.to_vec();
        let (identifier, parameters) = Reader::new(&encoded_algorithm).algorithm()?;
        let scheme = Scheme::of_identifier(&identifier, parameters);
        Some(Self { content, encoded_algorithm, scheme, signature: parts.whole_bytes()?.to_vec() })
    }

    pub fn is_signed_by(&self, key: &PublicKey) -> bool {
        self.scheme.is_some_and(|scheme| key.verifies(scheme, &self.content, &self.signature))
    }
}

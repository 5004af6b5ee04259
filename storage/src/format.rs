//! The format, purpose and owner of an engine's data. They are checked before anything is changed.

use serde::Serialize;

pub use crate::format_number::{FORMAT, Purpose};
use crate::{
    codec::{self, CodecError},
    engine::{Durability, Engine, EngineError, Keyspace, View, WriteBatch},
};

const FORMAT_KEY: &[u8] = b"format";
const IDENTITY_KEY: &[u8] = b"identity";

/// The record starts with the format number, without the codec's version byte, so that every future version can read it.
fn encode_format(purpose: Purpose) -> Vec<u8> {
    let mut record = FORMAT.to_be_bytes().to_vec();
    record.push(match purpose {
        Purpose::Log => b'l',
        Purpose::State => b's',
    });
    record
}

/// Checks that a view contains data for this purpose, in a format that this version can read. `Ok(false)` means that the view is
/// empty.
pub(crate) fn check(view: &dyn View, purpose: Purpose) -> Result<bool, EngineError> {
    let Some(record) = view.get(Keyspace::Meta, FORMAT_KEY)? else {
        return Ok(false);
    };
    let (number, rest) =
        record.split_first_chunk::<4>().ok_or_else(|| EngineError::Corruption("the format record is cut off".into()))?;
    let found = u32::from_be_bytes(*number);
    if found > FORMAT {
        return Err(EngineError::NewerFormat { found, supported: FORMAT });
    }
    let found = match rest {
        b"l" => Purpose::Log,
        b"s" => Purpose::State,
        _ => return Err(EngineError::Corruption("the format record names no known purpose".into())),
    };
    if found != purpose {
        return Err(EngineError::Foreign { found: found.name().into(), expected: purpose.name().into() });
    }
    Ok(true)
}

/// Checks the engine's format. Writes it if the engine is new.
pub(crate) fn check_or_initialize(engine: &dyn Engine, purpose: Purpose) -> Result<(), EngineError> {
    if crate::engine::read(engine, |view| check(view, purpose))? {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    batch.put(Keyspace::Meta, FORMAT_KEY, encode_format(purpose));
    engine.write(&batch, Durability::Sync)
}

/// The owner of an engine's data, as given to [`claim`].
pub fn identity(engine: &dyn Engine) -> Result<Option<String>, EngineError> {
    Ok(engine.get(Keyspace::Meta, IDENTITY_KEY)?.map(|found| String::from_utf8_lossy(&found).into_owned()))
}

/// Makes `identity` the owner of an engine's data, no matter who owned them before.
pub(crate) fn put_identity(batch: &mut WriteBatch, identity: &str) {
    batch.put(Keyspace::Meta, IDENTITY_KEY, identity.as_bytes().to_vec());
}

/// Binds an engine to an owner, such as a cluster's id. The first call writes `identity`, later calls check it.
///
/// # Errors
/// [`EngineError::Foreign`] if the data have another owner. Nothing is changed then.
pub fn claim(engine: &dyn Engine, identity: &str) -> Result<(), EngineError> {
    match engine.get(Keyspace::Meta, IDENTITY_KEY)? {
        None => {
            let mut batch = WriteBatch::new();
            batch.put(Keyspace::Meta, IDENTITY_KEY, identity.as_bytes().to_vec());
            engine.write(&batch, Durability::Sync)
        }
        Some(found) if found == identity.as_bytes() => Ok(()),
        Some(found) => {
            Err(EngineError::Foreign { found: String::from_utf8_lossy(&found).into_owned(), expected: identity.to_owned() })
        }
    }
}

/// Decodes a record from an engine. A failure means corruption, unless a newer version wrote the record.
pub(crate) fn decode_stored<T: serde::de::DeserializeOwned>(record: &[u8], what: &str) -> Result<T, EngineError> {
    codec::decode(record).map_err(|error| match error {
        CodecError::NewerVersion { found, supported } => {
            EngineError::NewerFormat { found: found.into(), supported: supported.into() }
        }
        other => EngineError::Corruption(format!("{what}: {other}")),
    })
}

/// Encodes a record for an engine.
pub(crate) fn encode_stored<T: Serialize>(value: &T, what: &str) -> Result<Vec<u8>, EngineError> {
    codec::encode(value).map_err(|error| EngineError::Corruption(format!("{what}: {error}")))
}

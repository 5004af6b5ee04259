//! The encryption keys that are in force on this master, and their metrics.

use std::{fmt, path::Path};

use bytes::Bytes;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};
use tokio::sync::watch;

use super::{
    config_file::{self, EncryptionConfigError},
    key_usage::KeyUsage,
    providers::{DecryptError, IDENTITY, Provider, Providers},
};
use crate::watched_file::{FileError, WatchedFile, WatchedFiles};

/// `--encryption-provider-config`. The default encrypts nothing.
#[derive(Clone)]
pub struct Encryption {
    pub(super) providers: WatchedFile<Providers>,
    pub(super) usage: KeyUsage,
    /// True while the watch caches cannot follow the store, because they cannot read a value.
    pub(crate) is_stalled: watch::Sender<bool>,
}

impl Default for Encryption {
    fn default() -> Self {
        Self {
            providers: WatchedFile::fixed(Providers::default()),
            usage: KeyUsage::default(),
            is_stalled: watch::Sender::new(false),
        }
    }
}

impl Encryption {
    /// Reads an `EncryptionConfiguration`, now and after each change.
    ///
    /// # Errors
    /// When the file cannot be read, or is invalid.
    pub fn load(files: &WatchedFiles, path: &Path) -> Result<Self, FileError> {
        let encryption = Self::default();
        let usage = encryption.usage.clone();
        let is_stalled = encryption.is_stalled.clone();
        let mut in_force = Providers::default();
        let providers = files.load(path, move |text| -> Result<Providers, EncryptionConfigError> {
            let next = config_file::parse(text)?;
            // A stalled master may have a wrong secret, which it must be able to replace.
            if !*is_stalled.borrow() {
                check_keeps_used_keys(&in_force, &next, &usage)?;
            }
            in_force = next.clone();
            Ok(next)
        })?;
        Ok(Self { providers, ..encryption })
    }

    /// The value to store under a key. `None` if the machine has no random numbers.
    pub fn encrypt(&self, storage_key: &[u8], plain: Bytes) -> Option<Bytes> {
        self.providers.get().encrypt(storage_key, plain)
    }

    /// # Errors
    /// What the administrator has to do.
    pub fn decrypt(&self, storage_key: &[u8], stored: &[u8]) -> Result<Vec<u8>, DecryptError> {
        Ok(self.providers.get().decrypt(storage_key, stored)?.unwrap_or_else(|| stored.to_vec()))
    }
}

/// Refuses a change after which objects could no longer be read.
fn check_keeps_used_keys(in_force: &Providers, next: &Providers, usage: &KeyUsage) -> Result<(), EncryptionConfigError> {
    for ((segment, name), count) in usage.counts() {
        let has_name = |provider: &&Provider| provider.name() == name;
        let is_kept =
            |old: &Provider| next.of_segment(&segment).iter().filter(has_name).any(|new| new.fingerprint() == old.fingerprint());
        if !in_force.of_segment(&segment).iter().filter(has_name).all(is_kept) {
            return Err(EncryptionConfigError::KeyInUse { count, resource: resource_name(&segment), key: name.clone() });
        }
    }
    Ok(())
}

/// The name of `apps/deployments` in the file: `deployments.apps`.
fn resource_name(segment: &str) -> String {
    match segment.split_once('/').unwrap_or_default() {
        ("core", "*") => "*.".to_owned(),
        ("core", plural) => plural.to_owned(),
        (group, plural) => format!("{plural}.{group}"),
    }
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encryption").finish_non_exhaustive()
    }
}

impl Collector for Encryption {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "1 while this master does not serve, because it cannot read a stored object";
        let mut stalled = encoder.encode_descriptor("apiserver_storage_unreadable", help, None, MetricType::Gauge)?;
        stalled.encode_gauge(&i64::from(*self.is_stalled.borrow()))?;

        let providers = self.providers.get();
        let help = "Stored objects by the key that encrypts them";
        let mut objects = encoder.encode_descriptor("apiserver_encryption_objects", help, None, MetricType::Gauge)?;
        for ((segment, key), count) in self.usage.counts() {
            if key != IDENTITY || !matches!(providers.of_segment(&segment), [Provider::Identity]) {
                objects.encode_family(&[("resource", resource_name(&segment)), ("key", key)])?.encode_gauge(&count)?;
            }
        }

        let help = "The position of each active key; the key at 0 encrypts";
        let mut keys = encoder.encode_descriptor("apiserver_encryption_key_position", help, None, MetricType::Gauge)?;
        for (group, plurals) in &providers.0 {
            for (plural, providers) in plurals {
                let resource = resource_name(&format!("{group}/{plural}"));
                for (position, provider) in (0_i64..).zip(providers) {
                    let labels = [("resource", &*resource), ("key", provider.name()), ("fingerprint", provider.fingerprint())];
                    keys.encode_family(&labels)?.encode_gauge(&position)?;
                }
            }
        }
        Ok(())
    }
}

//! What a machine keeps of an import: the state of one that is unfinished, and the keys of the old cluster.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use trireme_migrate::takeover::ApiBlock;
use trireme_transport::certificates::{create_private_dir, write_private};

use crate::{
    description::{ImportStage, PendingImport},
    master_data,
    services::Service,
    settings,
};

/// Every master has the same files here. Its settings name them.
pub const KEYS: &str = "/etc/trireme/pki/imported";

impl PendingImport {
    pub fn data_dir(&self) -> PathBuf {
        settings::text(&self.settings, "data-dir").map_or_else(|| Service::Master.default_data_dir(), PathBuf::from)
    }

    /// Whether the copy has every write that the old API server has acknowledged.
    pub async fn is_current(&self) -> bool {
        match self.stage {
            ImportStage::Copying => false,
            ImportStage::Copied => ApiBlock::exists().await,
            ImportStage::OldServerStopped => true,
        }
    }

    /// Lets clients reach the old API server again, and deletes the copy.
    pub async fn discard(&self) -> Result<()> {
        ApiBlock::lift().await;
        master_data::delete(&self.data_dir())
    }
}

/// Empty unless the cluster was imported.
pub fn read_keys() -> Result<BTreeMap<String, String>> {
    let mut keys = BTreeMap::new();
    for entry in fs::read_dir(KEYS).into_iter().flatten() {
        let entry = entry?;
        let content = trireme_text::read_file(entry.path()).with_context(|| format!("cannot read {}", entry.path().display()))?;
        keys.insert(entry.file_name().to_string_lossy().into_owned(), content);
    }
    Ok(keys)
}

pub fn write_keys(keys: &BTreeMap<String, String>) -> Result<()> {
    for (name, content) in keys {
        ensure!(Path::new(name).file_name().is_some_and(|plain| plain == name.as_str()), "{name:?} is not the name of a file");
        create_private_dir(Path::new(KEYS))?;
        write_private(&Path::new(KEYS).join(name), content.as_bytes())?;
    }
    Ok(())
}

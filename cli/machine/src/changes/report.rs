//! What a support bundle has of one machine.

use std::collections::BTreeMap;

use anyhow::Result;

use crate::{
    checks,
    description::Description,
    services::{Follow, log_command},
    settings,
};

const LOG_LINES: u32 = 10_000;

/// The contents of files, by their names. Settings only name the files that hold keys and tokens.
pub async fn collect() -> Result<BTreeMap<String, String>> {
    let description = Description::load_existing()?;
    let mut files = BTreeMap::new();
    files.insert("doctor.json".to_owned(), serde_json::to_string_pretty(&checks::of_installed(&description).await)?);
    for service in description.machine.role.services() {
        let settings = settings::read(*service).and_then(|settings| Ok(trireme_text::yaml::to_string(&settings)?));
        files.insert(format!("{}.yaml", service.name()), settings.unwrap_or_else(|error| format!("{error:#}")));
        let log = log_command(&[*service], LOG_LINES, Follow::No).output().await;
        let log = log.map_or_else(|error| error.to_string(), |output| String::from_utf8_lossy(&output.stdout).into_owned());
        files.insert(format!("{}.log", service.name()), log);
    }
    Ok(files)
}

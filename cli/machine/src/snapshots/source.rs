//! Finds the snapshot that `trireme recover` is to restore.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use trireme_output::say;
use trireme_transport::certificates::create_private_dir;

use super::{
    bucket::{Bucket, S3Settings},
    location::{S3_SCHEME, SnapshotLocation},
    names::{Occasion, Saved},
};
use crate::{
    joining::succession::origin,
    settings::{self, Chosen, SNAPSHOT_DIR},
};

/// In place of a file: the newest scheduled snapshot.
const LATEST: &str = "latest";

/// The locations in which this master's cluster has snapshots.
pub struct Sources {
    /// The setting `snapshot-to`.
    scheduled: Option<String>,
    s3: S3Settings,
}

impl Sources {
    /// What `given` lacks comes from this master's settings.
    pub fn of_this_master(given: S3Settings) -> Result<Self> {
        let settings = Chosen::of_this_machine()?;
        let s3 = S3Settings {
            endpoint: given.endpoint.or(settings.text("snapshot-s3-endpoint")),
            region: given.region.or(settings.text("snapshot-s3-region")),
            credentials_file: given.credentials_file.or(settings.text("snapshot-s3-credentials").map(PathBuf::from)),
        };
        Ok(Self { scheduled: settings.text("snapshot-to"), s3 })
    }

    /// Oldest first, each with its path or URL.
    pub async fn list(&self) -> Result<Vec<(Saved, String)>> {
        let cluster_id = settings::own_cluster_id()?;
        let scheduled = self.scheduled.as_deref().map(|directory| directory.trim_end_matches('/'));
        let mut found = Vec::new();
        for directory in scheduled.filter(|directory| *directory != SNAPSHOT_DIR).into_iter().chain([SNAPSHOT_DIR]) {
            let s3 = if directory.starts_with(S3_SCHEME) { self.s3.clone() } else { S3Settings::default() };
            for saved in Saved::among(SnapshotLocation::parse(directory, s3)?.list().await?) {
                let location = format!("{directory}/{}", saved.name);
                found.push((saved, location));
            }
        }
        found.retain(|(saved, _)| origin(&saved.cluster_id) == origin(&cluster_id));
        found.sort();
        Ok(found)
    }

    /// The file for the value of `--snapshot`. An object of a bucket is downloaded to `download`.
    pub async fn fetch(&self, given: &Path, download: &Path) -> Result<PathBuf> {
        let location = if given == Path::new(LATEST) && !given.exists() { self.latest().await?.into() } else { given.to_owned() };
        let Some(object) = location.to_str().and_then(|text| text.strip_prefix(S3_SCHEME)) else { return Ok(location) };
        let (prefix, name) = object.rsplit_once('/').context("expected s3://BUCKET/PREFIX/NAME; --list shows the snapshots")?;
        say!("Downloading {}.", location.display());
        create_private_dir(download.parent().unwrap_or(download))?;
        Bucket::new(prefix, self.s3.clone())?.get(name, download).await?;
        Ok(download.to_owned())
    }

    async fn latest(&self) -> Result<String> {
        let newest = self.list().await?.into_iter().rfind(|(saved, _)| saved.occasion == Occasion::Scheduled);
        let (saved, location) = newest.context("this master finds no scheduled snapshot; name a file with --snapshot")?;
        say!("The latest scheduled snapshot is from {}.", saved.taken);
        Ok(location)
    }
}

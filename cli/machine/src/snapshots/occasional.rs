//! The snapshots that commands save in the default directory before they risk data.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;
use trireme_admin::{
    etcd_client::EtcdClient,
    snapshot::{self, Existing, export},
};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::{portable::Description, state_machine::StateMachine};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::create_private_dir;

use super::names::{Occasion, Saved};
use crate::{
    joining::succession::origin,
    services::remove,
    settings::{self, SNAPSHOT_DIR},
};

/// How many snapshots of each occasion stay.
const KEPT: usize = 3;

fn new_file(occasion: Occasion, cluster_id: &str) -> Result<PathBuf> {
    create_private_dir(Path::new(SNAPSHOT_DIR))?;
    Ok(Path::new(SNAPSHOT_DIR).join(occasion.file_name(cluster_id, SystemClock.now())))
}

/// Saves the state of a master that is stopped.
pub async fn save_state(occasion: Occasion, cluster_id: &str, state: StateMachine) -> Result<(PathBuf, Description)> {
    let file = new_file(occasion, cluster_id)?;
    let (file, snapshot) =
        spawn_blocking(move || export(&state, &file, SystemClock.now()).map(|snapshot| (file, snapshot))).await??;
    delete_old(occasion, &file)?;
    Ok((file, snapshot))
}

pub async fn save_from_cluster(occasion: Occasion, etcd: &EtcdClient) -> Result<()> {
    let file = new_file(occasion, &settings::own_cluster_id()?)?;
    snapshot::save(etcd, &file, Existing::Replace).await?;
    delete_old(occasion, &file)
}

/// `newest` stays even if the clock has gone back.
fn delete_old(occasion: Occasion, newest: &Path) -> Result<()> {
    let earlier = deletable().into_iter().filter(|saved| saved.occasion == occasion).map(|saved| path_of(&saved));
    for file in earlier.filter(|file| file != newest).rev().skip(KEPT - 1) {
        remove(file)?;
    }
    Ok(())
}

/// The snapshots of this cluster in the default directory. Final snapshots and files that the user has named are not among them.
pub fn own_files() -> Vec<PathBuf> {
    deletable().iter().map(path_of).collect()
}

fn deletable() -> Vec<Saved> {
    let Ok(cluster_id) = settings::own_cluster_id() else { return Vec::new() };
    let entries = fs::read_dir(SNAPSHOT_DIR).into_iter().flatten().flatten();
    let mut saved = Saved::among(entries.map(|entry| entry.file_name().to_string_lossy().into_owned()));
    saved.retain(|saved| saved.occasion != Occasion::Final && origin(&saved.cluster_id) == origin(&cluster_id));
    saved
}

fn path_of(saved: &Saved) -> PathBuf {
    Path::new(SNAPSHOT_DIR).join(&saved.name)
}

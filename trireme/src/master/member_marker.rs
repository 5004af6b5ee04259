//! Keeps a master that has lost its data from starting a new, empty cluster.
//!
//! An empty data directory looks the same before the first start and after the loss of a disk. So a master that has become a member
//! leaves a marker file beside its keys, which a new or unmounted data disk does not take along.

use std::path::PathBuf;

use anyhow::{Result, bail};
use tracing::warn;
use trireme_machine::{description::Description, master_data};
use trireme_primitives::member::MemberId;
use trireme_transport::certificates::write_private;

use crate::settings::MasterSettings;

pub struct MemberMarker<'a> {
    settings: &'a MasterSettings,
    path: PathBuf,
}

impl<'a> MemberMarker<'a> {
    /// A master that joins again, or is restored, has another `id`, and so another marker.
    pub fn new(settings: &'a MasterSettings, id: MemberId) -> Self {
        // A local cluster keeps each master's `pki-dir` inside its data directory.
        let directory = settings.authority_dir.as_ref().unwrap_or(&settings.pki_dir);
        Self { settings, path: directory.join(format!("member-{id}")) }
    }

    /// Fails if this master was a member, and its data directory has no Raft log. Creates nothing there.
    pub fn check_data_is_present(&self) -> Result<()> {
        let MasterSettings { name, data_dir, managed, .. } = self.settings;
        if master_data::exists(data_dir) || !self.was_member()? {
            return Ok(());
        }
        let remedy = if *managed {
            "on this machine, run the command that `trireme token` prints on another master, \
             or `trireme recover --snapshot FILE` if none is left"
                .to_owned()
        } else {
            format!(
                "replace this master (`trireme member replace {name}`), or use `trireme snapshot restore` if no other is left; to \
                 start an empty cluster instead, delete {}",
                self.path.display()
            )
        };
        bail!(
            "{name} was a member of its cluster, but {} has no data; mount its disk, or, if the data are lost, {remedy}",
            data_dir.display()
        )
    }

    fn was_member(&self) -> Result<bool> {
        if self.path.exists() {
            return Ok(true);
        }
        // Release 0.3.0 wrote no marker. With a `member-id`, a master never forms a cluster.
        let may_form_cluster = self.settings.managed && self.settings.member_id.is_none();
        Ok(may_form_cluster && Description::load_existing()?.is_finished)
    }

    /// Call it when the master has become a member, before it serves.
    pub fn write(&self) {
        if self.path.exists() {
            return;
        }
        let MasterSettings { name, cluster_id, .. } = self.settings;
        let text =
            format!("{name} is a member of the cluster {cluster_id}. With this file, it does not start without its data.\n");
        if let Err(error) = write_private(&self.path, text.as_bytes()) {
            warn!("failed to record that this master is a member; only other masters can notice a loss of its data: {error:#}");
        }
    }
}

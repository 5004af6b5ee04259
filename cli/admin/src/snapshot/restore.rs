//! `trireme snapshot restore`: creates the data of a new cluster's masters. All of it is written to a staging directory and moved
//! to the target when it is complete.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use trireme_consensus::{LOG_DIR, Member, Restore, RestoreError, STATE_DIR, restore};
use trireme_localcluster::{
    args::{DataDirArgs, LifetimeArgs},
    layout::Layout,
    spec::ClusterSpec,
    start::{self, UpArgs},
};
use trireme_output::{remark, say};
use trireme_primitives::member::{InitialMember, MemberId};
use trireme_storage::{
    engine::{
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    portable::Description,
    restore::Restored,
};
use trireme_transport::certificates;

use super::{
    args::{LocalClusterArgs, OneMasterArgs, RestoreArgs},
    snapshot_file,
};

/// The staging directory, inside the target.
const STAGING: &str = ".restoring";

pub async fn run(args: RestoreArgs) -> Result<()> {
    let target =
        std::path::absolute(&args.data_dir).with_context(|| format!("{} is not a usable path", args.data_dir.display()))?;
    check_empty(&target)?;
    let path = args.file.clone();
    let description = trireme_system::spawn_blocking(move || snapshot_file::verify(&path)).await??;
    let restoration = Restoration { file: args.file, target, bump_revision: args.bump_revision };
    match args.master {
        OneMasterArgs { name: Some(name), cluster_id: Some(cluster_id), initial_members } => {
            check_cluster_id(&description, &cluster_id)?;
            check_members(&name, &initial_members)?;
            let restored =
                trireme_system::spawn_blocking(move || restoration.restore_master(&name, &cluster_id, &initial_members))
                    .await??;
            say_restored(&restored);
            say!("Restore the same file on every other master, then start all of them.");
        }
        _ => {
            let spec = plan_cluster(&restoration.target, args.cluster).await?;
            let target = restoration.target.clone();
            let restored = trireme_system::spawn_blocking(move || restoration.restore_cluster(&spec)).await??;
            say_restored(&restored);
            say!("Start the cluster: {}", Layout::at(&target).command("up"));
        }
    }
    Ok(())
}

fn say_restored(restored: &Restored) {
    let Restored { revision, hash, keys, snapshot } = restored;
    say!(
        "Restored {keys} keys of revision {}; the new cluster starts at revision {revision} with hash {hash:016x}.",
        snapshot.manifest.revision
    );
}

/// What `trireme up` would create with the same flags.
async fn plan_cluster(target: &Path, cluster: LocalClusterArgs) -> Result<ClusterSpec> {
    let LocalClusterArgs {
        masters,
        nodes,
        zones,
        runtime,
        port_base,
        netns,
        node_grace_seconds,
        disable,
        api_switches,
        encrypt_pods,
    } = cluster;
    let dir = DataDirArgs { data_dir: Some(target.to_owned()) };
    start::plan(&UpArgs {
        dir,
        masters,
        nodes,
        zones,
        runtime,
        port_base,
        netns,
        node_grace_seconds,
        disable,
        api_switches,
        encrypt_pods,
        node_capacity: None,
        scheduler_config: None,
        detach: true,
        certificates: LifetimeArgs::default(),
    })
    .await
}

/// Refuses a directory with content, which would mix with the restored data.
fn check_empty(target: &Path) -> Result<()> {
    match fs::read_dir(target) {
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => bail!("{} is not empty; a snapshot is restored into a new directory", target.display()),
        },
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", target.display())),
    }
}

fn check_cluster_id(description: &Description, cluster_id: &str) -> Result<()> {
    ensure!(
        description.cluster.as_deref() != Some(cluster_id),
        "the snapshot is from the cluster `{cluster_id}`; give the new one another --cluster-id, so that \
         masters of the old one cannot join it"
    );
    Ok(())
}

fn check_members(name: &str, members: &[InitialMember]) -> Result<()> {
    ensure!(members.iter().any(|member| member.name == name), "--initial-members does not name this master, {name}");
    for (position, member) in members.iter().enumerate() {
        let is_duplicate = |other: &InitialMember| other.name == member.name || other.peer_address == member.peer_address;
        ensure!(!members[..position].iter().any(is_duplicate), "--initial-members names {member} twice");
    }
    Ok(())
}

/// Which file is restored, and where.
pub struct Restoration {
    pub file: PathBuf,
    pub target: PathBuf,
    pub bump_revision: u64,
}

impl Restoration {
    /// Creates the data directory of one master. Blocks.
    pub fn restore_master(&self, name: &str, cluster_id: &str, members: &[InitialMember]) -> Result<Restored> {
        self.write_staged(|staging| self.write_master(staging, name, cluster_id, members), &[STATE_DIR, LOG_DIR])
    }

    fn restore_cluster(&self, spec: &ClusterSpec) -> Result<Restored> {
        let members: Vec<InitialMember> = spec
            .masters
            .iter()
            .map(|master| InitialMember { name: master.name.clone(), peer_address: master.peer.to_string() })
            .collect();
        let write = |staging: &Path| {
            let layout = Layout::find(Some(staging))?;
            let mut all = Vec::new();
            for master in &spec.masters {
                all.push(self.write_master(&layout.process(&master.name), &master.name, &spec.cluster_id, &members)?);
            }
            spec.save(&layout)?;
            let first = all.first().cloned().context("the cluster has no masters")?;
            ensure!(all.iter().all(|restored| *restored == first), "the masters were restored differently");
            Ok(first)
        };
        // `cluster.yaml` makes the directory a cluster, so it is moved last.
        self.write_staged(write, &["processes", "cluster.yaml"])
    }

    /// Calls `write` with the staging directory, then moves its `entries` to the target, in this order. Leaves nothing behind
    /// after an error.
    fn write_staged<T>(&self, write: impl FnOnce(&Path) -> Result<T>, entries: &[&str]) -> Result<T> {
        let is_new = !self.target.exists();
        let staging = self.target.join(STAGING);
        let result = certificates::create_private_dir(&staging).and_then(|()| write(&staging)).and_then(|written| {
            for entry in entries {
                let from = staging.join(entry);
                let to = self.target.join(entry);
                fs::rename(&from, &to).with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
            }
            fs::remove_dir(&staging).with_context(|| format!("cannot remove {}", staging.display()))?;
            let synced = fs::File::open(&self.target).and_then(|dir| dir.sync_all());
            synced.with_context(|| format!("cannot sync {}", self.target.display()))?;
            Ok(written)
        });
        if result.is_err() {
            let left = [STAGING].into_iter().chain(entries.iter().copied()).map(|entry| self.target.join(entry));
            for path in left.filter(|path| path.exists()) {
                let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                removed.unwrap_or_else(|error| remark!("trireme: cannot remove {}: {error}", path.display()));
            }
            if is_new && self.target.exists() {
                fs::remove_dir(&self.target)
                    .unwrap_or_else(|error| remark!("trireme: cannot remove {}: {error}", self.target.display()));
            }
        }
        result
    }

    /// Writes the data directory of one master.
    fn write_master(&self, dir: &Path, name: &str, cluster_id: &str, members: &[InitialMember]) -> Result<Restored> {
        certificates::create_private_dir(dir)?;
        let failure = |part: &str| format!("cannot create the store in {}", dir.join(part).display());
        let log = SegmentEngine::open(dir.join(LOG_DIR)).with_context(|| failure(LOG_DIR))?;
        let state = RocksEngine::open(dir.join(STATE_DIR), RocksOptions::for_state());
        let state = state.with_context(|| failure(STATE_DIR))?;
        let described = |member: &InitialMember| {
            let id = MemberId::of_initial_master(cluster_id, &member.name);
            (id, Member { name: member.name.clone(), address: member.peer_address.clone(), ..Member::default() })
        };
        let member = Restore {
            cluster_id,
            member_id: MemberId::of_initial_master(cluster_id, name),
            members: members.iter().map(described).collect(),
            bump_revision: self.bump_revision,
            log_engine: Arc::new(log),
            state_engine: Arc::new(state),
        };
        restore(member, &mut snapshot_file::open(&self.file)?).map_err(|error| match error {
            RestoreError::Snapshot(error) => snapshot_file::unusable(&self.file, &error),
            RestoreError::Member(error) => error.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(text: &str) -> InitialMember {
        text.parse().unwrap()
    }

    #[test]
    fn initial_members_are_unique_and_include_the_master() {
        let members = [member("a=h:1"), member("b=h:2")];
        check_members("b", &members).unwrap();
        assert!(check_members("c", &members).unwrap_err().to_string().contains("does not name this master"));
        for duplicate in ["a=h:3", "c=h:1"] {
            let members = [&members[..], &[member(duplicate)]].concat();
            assert!(check_members("a", &members).unwrap_err().to_string().contains("twice"), "{duplicate}");
        }
    }

    #[test]
    fn a_failed_restoration_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("new");
        let restoration = Restoration { file: PathBuf::new(), target: target.clone(), bump_revision: 0 };
        let failed: Result<()> = restoration.write_staged(
            |staging| {
                fs::write(staging.join("a"), "half")?;
                bail!("it broke")
            },
            &["a"],
        );
        assert_eq!(failed.unwrap_err().to_string(), "it broke");
        assert!(!target.exists());
        restoration.write_staged(|staging| Ok(fs::write(staging.join("a"), "whole")?), &["a"]).unwrap();
        assert_eq!(fs::read_to_string(target.join("a")).unwrap(), "whole");
        assert!(check_empty(&target).unwrap_err().to_string().contains("is not empty"));
        assert!(check_empty(&dir.path().join("other")).is_ok());
    }
}

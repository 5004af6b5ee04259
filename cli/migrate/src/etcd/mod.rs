//! The way back: writes the objects of a store as an etcd database, from which kube-apiserver serves them.
//!
//! Writing through etcd's API would start the revisions at 1, and clients that have seen higher resource versions would hang. So
//! this writes etcd's file. Each object keeps its resource version, and the history ends well above the highest one. The values
//! are JSON, which kube-apiserver reads as well as protobuf.

mod bolt;

use std::{
    fs::{self, File},
    io::{Seek, Write},
    ops::ControlFlow,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use prost::Message;
use sha2::{Digest, Sha256};
use trireme_apiserver::{Encryption, stored};
use trireme_etcd::proto::mvccpb::KeyValue;
use trireme_storage::{model::KeyRange, rows::Row, state_machine::StateMachine};
use trireme_transport::certificates::{create_private_dir, partial};

use self::bolt::{BoltWriter, Pair};
use crate::REVISION_GAP;

/// kube-apiserver's default for `--etcd-prefix`.
const PREFIX: &str = "/registry";
/// The resources whose keys in etcd do not start with their plural (`SpecialDefaultResourcePrefixes` in Kubernetes).
const SPECIAL_PREFIXES: [(&str, &str); 7] = [
    ("apiextensions.k8s.io/customresourcedefinitions", "apiextensions.k8s.io/customresourcedefinitions"),
    ("apiregistration.k8s.io/apiservices", "apiregistration.k8s.io/apiservices"),
    ("core/endpoints", "services/endpoints"),
    ("core/nodes", "minions"),
    ("core/replicationcontrollers", "controllers"),
    ("core/services", "services/specs"),
    ("networking.k8s.io/ingresses", "ingress"),
];
const CRD_SEGMENT: &str = SPECIAL_PREFIXES[0].0;
const EVENT_SEGMENT: &str = "core/events";
const REVISION_SEGMENT: &str = "apps/controllerrevisions";
/// Events expire with a lease in etcd. This is kube-apiserver's default for `--event-ttl`.
const EVENT_LEASE: Lease = Lease { id: 1, ttl_seconds: 3600 };
/// Some of etcd's tools expect these buckets.
const EMPTY_BUCKETS: [&str; 7] = ["alarm", "auth", "authRoles", "authUsers", "cluster", "members", "members_removed"];

/// etcd's `leasepb.Lease`.
#[derive(Clone, Copy, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl_seconds: i64,
}

#[derive(Clone, Debug)]
pub enum ExportTarget {
    /// A directory in which etcd starts as a new cluster.
    DataDir(PathBuf),
    /// A file for `etcdutl snapshot restore`.
    Snapshot(PathBuf),
}

impl ExportTarget {
    /// Fails if writing would replace or mix with other data.
    pub fn check_is_free(&self) -> Result<()> {
        match self {
            Self::DataDir(directory) => {
                let is_free = !directory.join("member").exists() && (directory.is_dir() || !directory.exists());
                ensure!(is_free, "{} has data already; move them away, or choose another directory", directory.display());
            }
            Self::Snapshot(file) => ensure!(!file.exists(), "{} exists; choose another name", file.display()),
        }
        Ok(())
    }
}

/// Returns the number of objects. The target appears only when it is complete. Blocks.
pub fn export(state: &StateMachine, encryption: &Encryption, target: &ExportTarget) -> Result<usize> {
    target.check_is_free()?;
    let objects = read_objects(state, encryption)?;
    let count = objects.len();
    let last_revision = (state.revision().0 + REVISION_GAP).cast_signed();
    let (complete, database) = match target {
        ExportTarget::DataDir(directory) => {
            let member = directory.join("member");
            create_private_dir(directory)?;
            create_private_dir(&partial(&member).join("snap"))?;
            (member.clone(), partial(&member).join("snap/db"))
        }
        ExportTarget::Snapshot(file) => (file.clone(), partial(file)),
    };
    let writing = || {
        let mut file = File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(&database)?;
        write_database(&file, objects, last_revision)?;
        if matches!(target, ExportTarget::Snapshot(_)) {
            append_digest(&mut file)?;
        }
        file.sync_all()?;
        fs::rename(partial(&complete), &complete)?;
        File::open(std::path::absolute(&complete)?.parent().unwrap_or(Path::new("/")))?.sync_all()
    };
    writing().with_context(|| format!("cannot write {}", complete.display()))?;
    Ok(count)
}

/// Leaves out the keys that are not objects, such as Trireme's machine records. kube-apiserver rebuilds the allocations.
fn read_objects(state: &StateMachine, encryption: &Encryption) -> Result<Vec<KeyValue>> {
    let mut rows = Vec::new();
    let mut failure = None;
    state.visit(&KeyRange::prefix(stored::ROOT), None, &mut |row| {
        if stored::object_segment(row.key).is_none() {
            return ControlFlow::Continue(());
        }
        match encryption.decrypt(row.key, row.value) {
            Ok(plain) => rows.push(key_value(&row, plain)),
            Err(why) => failure = Some(anyhow!("cannot read {}: {why}", String::from_utf8_lossy(row.key))),
        }
        if failure.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if let Some(failure) = failure {
        return Err(failure);
    }
    let custom_segments: Vec<String> = rows.iter().filter_map(|row| segment_defined_by(&row.key)).collect();
    for row in &mut rows {
        let Some((segment, path)) = stored::split_key(&row.key) else { continue };
        if segment == EVENT_SEGMENT {
            row.lease = EVENT_LEASE.id;
        }
        if segment == REVISION_SEGMENT {
            row.value = escape_as_go_does(&String::from_utf8_lossy(&row.value)).into();
        }
        row.key = format!("{PREFIX}/{}/{path}", prefix_in_etcd(segment, &custom_segments)).into();
    }
    Ok(rows)
}

fn key_value(row: &Row<'_>, plain: Vec<u8>) -> KeyValue {
    KeyValue {
        key: row.key.to_vec().into(),
        value: plain.into(),
        create_revision: row.create_revision.0.cast_signed(),
        mod_revision: row.mod_revision.0.cast_signed(),
        version: row.version.cast_signed(),
        lease: 0,
    }
}

/// kube-controller-manager compares the bytes of a ControllerRevision's data with its own encoding of the pod template. If they
/// differ, it replaces all pods of the workload.
fn escape_as_go_does(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    escaped
}

/// `example.com/widgets` for the key of the CRD `widgets.example.com`.
fn segment_defined_by(key: &[u8]) -> Option<String> {
    let (segment, name) = stored::split_key(key)?;
    let (plural, group) = name.split_once('.')?;
    (segment == CRD_SEGMENT).then(|| format!("{group}/{plural}"))
}

/// Custom resources have their group in the key. Most built-in resources do not.
fn prefix_in_etcd<'a>(segment: &'a str, custom_segments: &[String]) -> &'a str {
    if let Some((_, special)) = SPECIAL_PREFIXES.iter().find(|(known, _)| *known == segment) {
        return special;
    }
    let is_custom = custom_segments.iter().any(|custom| custom == segment);
    match segment.split_once('/') {
        Some((_, plural)) if !is_custom => plural,
        _ => segment,
    }
}

fn write_database(file: &File, mut objects: Vec<KeyValue>, last_revision: i64) -> std::io::Result<()> {
    objects.sort_by_key(|object| object.mod_revision);
    let mut history: Vec<Pair> = Vec::new();
    let mut previous = (0, 0);
    for object in objects {
        // The changes of one transaction have the same revision, and are numbered.
        let position = if object.mod_revision == previous.0 { previous.1 + 1 } else { 0 };
        previous = (object.mod_revision, position);
        history.push((revision_key(object.mod_revision, position), object.encode_to_vec()));
    }
    let mut writer = BoltWriter::new(file)?;
    writer.add_bucket("key", &history)?;
    writer.add_bucket("lease", &[(EVENT_LEASE.id.to_be_bytes().to_vec(), EVENT_LEASE.encode_to_vec())])?;
    // etcd goes on from the revision of its last compaction, if that is higher than every key's revision.
    let compaction = ["finishedCompactRev", "scheduledCompactRev"].map(|name| (name.into(), revision_key(last_revision, 0)));
    writer.add_bucket("meta", &compaction)?;
    for name in EMPTY_BUCKETS {
        writer.add_bucket(name, &[])?;
    }
    writer.finish()
}

fn revision_key(revision: i64, position: i64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &position.to_be_bytes()].concat()
}

/// A snapshot of etcd is its database, followed by the SHA-256 of it.
fn append_digest(file: &mut File) -> std::io::Result<()> {
    let mut digest = Sha256::new();
    file.rewind()?;
    std::io::copy(file, &mut digest)?;
    file.write_all(&digest.finalize())
}

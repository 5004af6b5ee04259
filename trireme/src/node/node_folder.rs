//! Records which node owns a data folder, and which runtime runs its containers: written at the first start, checked at every
//! later one.
//!
//! An agent deletes everything in its folder that belongs to no pod of its cluster, so it must never start in the folder of
//! another node.

use std::path::Path;

use anyhow::{Context, Result, bail};
use rustls::{
    pki_types::{CertificateDer, pem::PemObject},
    server::ParsedCertificate,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use trireme_containers::choice::RuntimeChoice;
use trireme_transport::certificates::write_private;

/// The version of `node.json` that this binary writes and the newest that it reads.
const FORMAT: u32 = 1;
const FILE_NAME: &str = "node.json";
/// Has a digest of the public key of the cluster's authority. A folder may lack it.
const KEY_FILE_NAME: &str = "authority-key";

/// The content of `node.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct NodeFolder {
    format: u32,
    /// A digest of the certificate of the cluster's authority, as it was at the first start.
    cluster: String,
    node: String,
    /// The runtime that runs the containers; never [`RuntimeChoice::Auto`].
    pub runtime: RuntimeChoice,
}

/// Identifies the cluster whose authority has this certificate, PEM. A new certificate for the same key is of the same cluster.
pub fn cluster_id(folder: &Path, authority: &str) -> Result<String> {
    Ok(match read(folder)? {
        Some(found) if has_key(folder, &key_digest(authority)?) => found.cluster,
        _ => short_digest(authority.as_bytes()),
    })
}

/// Call it only for a folder that belongs to this authority's cluster.
pub fn record_key(folder: &Path, authority: &str) -> Result<()> {
    let digest = key_digest(authority)?;
    if has_key(folder, &digest) { Ok(()) } else { write_private(&folder.join(KEY_FILE_NAME), digest.as_bytes()) }
}

fn has_key(folder: &Path, digest: &str) -> bool {
    std::fs::read(folder.join(KEY_FILE_NAME)).is_ok_and(|recorded| recorded == digest.as_bytes())
}

fn key_digest(authority: &str) -> Result<String> {
    let certificate = CertificateDer::from_pem_slice(authority.as_bytes()).context("ca.crt has no certificate")?;
    let parsed = ParsedCertificate::try_from(&certificate).context("ca.crt has no usable certificate")?;
    Ok(short_digest(&parsed.subject_public_key_info()))
}

fn short_digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

/// Checks that the folder belongs to this node, or to none yet (`None`).
///
/// # Errors
/// If it belongs to another cluster or node, or has a newer format. Nothing is changed.
pub fn check(folder: &Path, cluster: &str, node: &str) -> Result<Option<NodeFolder>> {
    let Some(found) = read(folder)? else { return Ok(None) };
    if found.cluster != cluster {
        bail!("the data folder {} belongs to a node of another cluster; nothing was changed", folder.display());
    }
    if found.node != node {
        bail!("the data folder {} belongs to the node {}, not to {node}; nothing was changed", folder.display(), found.node);
    }
    Ok(Some(found))
}

/// Reads `node.json`; `None` if the folder has none yet.
pub fn read(folder: &Path) -> Result<Option<NodeFolder>> {
    let path = folder.join(FILE_NAME);
    let text = match std::fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let damaged = || format!("{} does not describe a node's folder", path.display());
    let Versioned { format } = serde_json::from_slice(&text).with_context(damaged)?;
    if format > FORMAT {
        bail!(
            "{} was written by a newer trireme (format {format}; this one reads up to {FORMAT}); use that version",
            path.display()
        );
    }
    Ok(Some(serde_json::from_slice(&text).with_context(damaged)?))
}

/// The runtime to use: the one that ran the containers before, so that no second runtime starts them again.
///
/// # Errors
/// If the settings name another runtime than the folder.
pub fn resolve_runtime(folder: &Path, found: Option<&NodeFolder>, wanted: RuntimeChoice) -> Result<RuntimeChoice> {
    match found {
        None => Ok(wanted),
        Some(found) if wanted == RuntimeChoice::Auto || wanted == found.runtime => Ok(found.runtime),
        Some(found) => bail!(
            "the pods in {} are run by the runtime {}, not by {}; keep it, or choose another data folder",
            folder.display(),
            name(found.runtime),
            name(wanted)
        ),
    }
}

/// Records that the folder belongs to this node.
pub fn claim(folder: &Path, cluster: &str, node: &str, runtime: RuntimeChoice) -> Result<()> {
    let own = NodeFolder { format: FORMAT, cluster: cluster.to_owned(), node: node.to_owned(), runtime };
    write_private(&folder.join(FILE_NAME), &serde_json::to_vec_pretty(&own)?)
}

fn name(runtime: RuntimeChoice) -> String {
    use clap::ValueEnum;
    runtime.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

#[cfg(test)]
mod tests {
    use trireme_transport::certificates::Authority;

    use super::*;

    #[test]
    fn the_cluster_stays_the_same_while_the_key_of_its_authority_does() {
        let [folder, own, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let open = |pki: &Path, now: &str| Authority::open(pki, now.parse().unwrap()).unwrap().certificate().to_owned();
        let first = open(own.path(), "2030-01-02T00:00:00Z");
        let cluster = cluster_id(folder.path(), &first).unwrap();
        claim(folder.path(), &cluster, "node-1", RuntimeChoice::Hollow).unwrap();
        record_key(folder.path(), &first).unwrap();
        let [replaced, foreign] = [&own, &other].map(|pki| open(pki.path(), "2030-01-01T00:00:00Z"));
        assert_ne!(replaced, first);
        assert_eq!(cluster_id(folder.path(), &replaced).unwrap(), cluster);
        assert_ne!(cluster_id(folder.path(), &foreign).unwrap(), cluster);
    }

    #[test]
    fn a_folder_is_refused_to_other_nodes_and_runtimes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        assert_eq!(check(path, "one", "node-1").unwrap(), None);
        assert_eq!(resolve_runtime(path, None, RuntimeChoice::Auto).unwrap(), RuntimeChoice::Auto);
        claim(path, "one", "node-1", RuntimeChoice::Embedded).unwrap();
        let found = check(path, "one", "node-1").unwrap();
        for wanted in [RuntimeChoice::Auto, RuntimeChoice::Embedded] {
            assert_eq!(resolve_runtime(path, found.as_ref(), wanted).unwrap(), RuntimeChoice::Embedded);
        }
        let refused = resolve_runtime(path, found.as_ref(), RuntimeChoice::Cri).unwrap_err().to_string();
        assert!(refused.contains("are run by the runtime embedded, not by cri"), "{refused}");
        assert!(check(path, "two", "node-1").unwrap_err().to_string().contains("another cluster"));
        assert!(check(path, "one", "node-2").unwrap_err().to_string().contains("belongs to the node node-1"));
        std::fs::write(path.join(FILE_NAME), r#"{"format": 2, "future": true}"#).unwrap();
        assert!(check(path, "one", "node-1").unwrap_err().to_string().contains("a newer trireme (format 2"));
    }
}

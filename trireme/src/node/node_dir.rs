//! Records which node owns a data directory, and which runtime runs its containers: written at the first start, checked at every
//! later one.
//!
//! An agent deletes everything in its directory that belongs to no pod of its cluster, so it must never start in the directory of
//! another node.

use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use trireme_containers::choice::RuntimeChoice;
use trireme_transport::certificates::{Certificate, write_private};

/// The version of `node.json` that this binary writes and the newest that it reads.
const FORMAT: u32 = 1;
const DIGEST_BYTES: usize = 8;
const FILE_NAME: &str = "node.json";
/// Has a digest of the public key of the cluster's CA. A directory may lack it. While the CA is replaced, it has a line
/// for each.
const KEY_FILE_NAME: &str = "authority-key";

/// The content of `node.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct NodeDir {
    format: u32,
    /// A digest of the certificate of the cluster's CA, as it was at the first start.
    cluster: String,
    node: String,
    /// The runtime that runs the containers; never [`RuntimeChoice::Auto`].
    pub runtime: RuntimeChoice,
}

/// Identifies the cluster whose CA has this certificate, PEM. A new certificate for the same key is of the same cluster, and so
/// is a CA that the node has trusted together with the old one.
pub fn cluster_id(dir: &Path, ca: &str) -> Result<String> {
    let recorded = recorded_keys(dir);
    Ok(match read(dir)? {
        Some(found) if key_digests(ca)?.iter().any(|digest| recorded.contains(digest)) => found.cluster,
        _ => short_digest(ca.as_bytes()),
    })
}

/// Call it only for a directory that belongs to this CA's cluster.
pub fn record_key(dir: &Path, ca: &str) -> Result<()> {
    let digests = key_digests(ca)?;
    if recorded_keys(dir) == digests { Ok(()) } else { write_private(&dir.join(KEY_FILE_NAME), digests.join("\n").as_bytes()) }
}

fn recorded_keys(dir: &Path) -> Vec<String> {
    std::fs::read_to_string(dir.join(KEY_FILE_NAME)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn key_digests(ca: &str) -> Result<Vec<String>> {
    let certificates = Certificate::parse_all(ca).context("ca.crt has no usable certificate")?;
    Ok(certificates.iter().map(|certificate| certificate.key_digest[..2 * DIGEST_BYTES].to_owned()).collect())
}

fn short_digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().take(DIGEST_BYTES).map(|byte| format!("{byte:02x}")).collect()
}

/// Checks that the directory belongs to this node, or to none yet (`None`).
///
/// # Errors
/// If it belongs to another cluster or node, or has a newer format. Nothing is changed.
pub fn check(dir: &Path, cluster: &str, node: &str) -> Result<Option<NodeDir>> {
    let Some(found) = read(dir)? else { return Ok(None) };
    if found.cluster != cluster {
        bail!("the data directory {} belongs to a node of another cluster; nothing was changed", dir.display());
    }
    if found.node != node {
        bail!("the data directory {} belongs to the node {}, not to {node}; nothing was changed", dir.display(), found.node);
    }
    Ok(Some(found))
}

/// Reads `node.json`; `None` if the directory has none yet.
pub fn read(dir: &Path) -> Result<Option<NodeDir>> {
    let path = dir.join(FILE_NAME);
    let text = match std::fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
    };
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let damaged = || format!("{} does not describe a node's data directory", path.display());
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
/// If the settings name another runtime than the directory.
pub fn resolve_runtime(dir: &Path, found: Option<&NodeDir>, wanted: RuntimeChoice) -> Result<RuntimeChoice> {
    match found {
        None => Ok(wanted),
        Some(found) if wanted == RuntimeChoice::Auto || wanted == found.runtime => Ok(found.runtime),
        Some(found) => bail!(
            "the pods in {} are run by the runtime {}, not by {}; keep it, or choose another data directory",
            dir.display(),
            name(found.runtime),
            name(wanted)
        ),
    }
}

/// Records that the directory belongs to this node.
pub fn claim(dir: &Path, cluster: &str, node: &str, runtime: RuntimeChoice) -> Result<()> {
    let own = NodeDir { format: FORMAT, cluster: cluster.to_owned(), node: node.to_owned(), runtime };
    write_private(&dir.join(FILE_NAME), &serde_json::to_vec_pretty(&own)?)
}

fn name(runtime: RuntimeChoice) -> String {
    use clap::ValueEnum;
    runtime.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

#[cfg(test)]
mod tests {
    use trireme_transport::certificates::CertificateAuthority;

    use super::*;

    #[test]
    fn the_cluster_stays_the_same_while_the_key_of_its_ca_does() {
        let [dir, own, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let open =
            |pki: &Path, now: &str| CertificateAuthority::open(pki, now.parse().unwrap()).unwrap().certificate().to_owned();
        let first = open(own.path(), "2030-01-02T00:00:00Z");
        let cluster = cluster_id(dir.path(), &first).unwrap();
        claim(dir.path(), &cluster, "node-1", RuntimeChoice::Hollow).unwrap();
        record_key(dir.path(), &first).unwrap();
        let [replaced, foreign] = [&own, &other].map(|pki| open(pki.path(), "2030-01-01T00:00:00Z"));
        assert_ne!(replaced, first);
        assert_eq!(cluster_id(dir.path(), &replaced).unwrap(), cluster);
        assert_ne!(cluster_id(dir.path(), &foreign).unwrap(), cluster);
        record_key(dir.path(), &(first + &foreign)).unwrap();
        assert_eq!(cluster_id(dir.path(), &foreign).unwrap(), cluster, "it has taken the place of the first");
    }

    #[test]
    fn a_directory_is_refused_to_other_nodes_and_runtimes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path();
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

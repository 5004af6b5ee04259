//! Manifests and indexes of images, and the choice of this machine's platform from an index. No I/O.

use std::{collections::HashMap, fmt};

use serde::Deserialize;

use super::ImageError;

/// Larger manifests and configurations are refused.
pub(super) const MAX_DOCUMENT_BYTES: u64 = 8 << 20;
pub(super) const MAX_INDEX_DEPTH: u32 = 4;
/// How many of an index's platforms an error names.
const MAX_NAMED_PLATFORMS: usize = 12;

pub(super) enum Document {
    Index(Vec<Descriptor>),
    Manifest(Manifest),
}

pub(super) struct Manifest {
    pub config: Descriptor,
    pub layers: Vec<Descriptor>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Descriptor {
    pub digest: String,
    #[serde(default)]
    pub size: u64,
    pub annotations: Option<HashMap<String, String>>,
    pub platform: Option<Platform>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AnyDocument {
    schema_version: Option<u32>,
    manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

impl Document {
    /// Goes by the content: media types are optional, and some registries send wrong ones.
    pub fn parse(bytes: &[u8]) -> Result<Document, ImageError> {
        match trireme_text::go_json::from_slice(bytes).map_err(|error| invalid_manifest(&error.to_string()))? {
            AnyDocument { schema_version: Some(1), .. } => {
                Err(invalid_manifest("it has Docker's obsolete schema 1; push the image again with a current tool"))
            }
            AnyDocument { manifests: Some(entries), config: None, .. } => Ok(Document::Index(entries)),
            AnyDocument { manifests: None, config: Some(config), layers, .. } => {
                Ok(Document::Manifest(Manifest { config, layers: layers.unwrap_or_default() }))
            }
            _ => Err(invalid_manifest("it needs either `manifests` or `config`")),
        }
    }
}

fn invalid_manifest(problem: &str) -> ImageError {
    ImageError::Invalid(format!("failed to parse the image's manifest: {problem}"))
}

pub(super) fn nested_too_deeply() -> ImageError {
    ImageError::Invalid(format!("image indexes are nested more than {MAX_INDEX_DEPTH} deep"))
}

/// The OCI name of the machine's architecture.
pub(super) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The entry of an index that this machine runs best.
pub(super) fn choose_for_this_machine(entries: &[Descriptor]) -> Result<&Descriptor, ImageError> {
    choose(entries, architecture())
}

/// As containerd's `platforms.Only`: the variant that every CPU of the architecture runs, then the architecture's 32-bit
/// relatives, then an entry without a platform. Among equals, the first.
fn choose<'a>(entries: &'a [Descriptor], architecture: &str) -> Result<&'a Descriptor, ImageError> {
    let relatives: &[&str] = match architecture {
        "amd64" => &["386"],
        "arm64" => &["arm/v8", "arm/v7", "arm/v6", "arm/v5"],
        _ => &[],
    };
    let preferred: Vec<String> = [architecture].iter().chain(relatives).map(|name| format!("linux/{name}")).collect();
    let best = entries.iter().filter_map(|entry| Some((platform_rank(&preferred, entry)?, entry))).min_by_key(|(rank, _)| *rank);
    best.map(|(_, entry)| entry).ok_or_else(|| {
        let mut others: Vec<String> = entries.iter().filter_map(|entry| Some(entry.platform.as_ref()?.to_string())).collect();
        // Attestations have this platform.
        others.retain(|name| name != "unknown/unknown");
        others.truncate(MAX_NAMED_PLATFORMS);
        ImageError::Invalid(format!("no match for platform linux/{architecture}: the image is built for [{}]", others.join(", ")))
    })
}

/// Lower is better. An entry without a platform comes last, and an entry that this machine cannot run has no rank.
fn platform_rank(preferred: &[String], entry: &Descriptor) -> Option<usize> {
    match &entry.platform {
        Some(platform) => preferred.iter().position(|name| *name == platform.to_string()),
        None => Some(preferred.len()),
    }
}

/// The canonical name, such as `linux/arm/v7`. Some builders write the kernel's names of architectures.
impl fmt::Display for Platform {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let os = if self.os.is_empty() { "linux".to_owned() } else { self.os.to_lowercase() };
        let architecture = self.architecture.to_lowercase();
        let variant = self.variant.as_deref().unwrap_or_default().to_lowercase();
        let (architecture, variant) = match (architecture.as_str(), variant.trim_start_matches('v')) {
            ("amd64" | "x86_64" | "x86-64", "" | "1") => ("amd64", ""),
            ("x86_64" | "x86-64", variant) => ("amd64", variant),
            ("i386", _) => ("386", ""),
            ("arm64" | "aarch64", "" | "8" | "8.0") => ("arm64", ""),
            ("aarch64", variant) => ("arm64", variant),
            ("armhf", _) | ("arm", "") => ("arm", "7"),
            ("armel", _) => ("arm", "6"),
            other => other,
        };
        write!(formatter, "{os}/{architecture}")?;
        if variant.is_empty() { Ok(()) } else { write!(formatter, "/v{variant}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str) -> Descriptor {
        let mut parts = name.split('/').map(str::to_owned);
        let platform =
            parts.next().zip(parts.next()).map(|(os, architecture)| Platform { os, architecture, variant: parts.next() });
        Descriptor { digest: name.to_owned(), size: 0, annotations: None, platform }
    }

    #[test]
    fn the_platform_that_every_processor_runs_is_chosen() {
        for (machine, offered, expected) in [
            ("amd64", "linux/amd64/v4 linux/amd64", "linux/amd64"),
            ("amd64", "unknown/unknown windows/amd64 linux/arm64 linux/amd64/v1", "linux/amd64/v1"),
            ("amd64", "none linux/386 Linux/x86_64", "Linux/x86_64"),
            ("amd64", "none linux/386", "linux/386"),
            ("amd64", "linux/arm64 none", "none"),
            ("arm64", "linux/arm/v7 linux/arm64/v9 linux/arm64/v8", "linux/arm64/v8"),
            ("arm64", "linux/amd64 linux/aarch64", "linux/aarch64"),
            ("arm64", "linux/arm/v6 linux/arm linux/amd64", "linux/arm"),
        ] {
            let entries: Vec<Descriptor> = offered.split(' ').map(entry).collect();
            assert_eq!(choose(&entries, machine).unwrap().digest, expected, "{offered}");
        }
    }

    #[test]
    fn a_refusal_names_the_platforms() {
        let entries = ["linux/amd64/v4", "unknown/unknown", "linux/arm64/v8"].map(entry);
        let refused = choose(&entries, "amd64").unwrap_err().to_string();
        assert_eq!(refused, "no match for platform linux/amd64: the image is built for [linux/amd64/v4, linux/arm64]");
    }
}

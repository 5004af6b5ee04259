//! `emptyDir`: a directory on the disk, in memory or in huge pages that ends with its pod (`pkg/volume/emptydir`).

use std::{collections::BTreeSet, io};

use k8s_openapi::api::core::v1::Pod;

use crate::{
    pod::model::{all_containers, spec, to_units},
    volume::{
        ownership::Access,
        plugin::{VolumeContext, VolumePlugin, VolumeSource},
        record::{Location, Medium, VolumeRecord},
        tmpfs,
    },
};

const HUGE_PAGES: &str = "HugePages";

pub struct EmptyDir;

impl VolumePlugin for EmptyDir {
    fn name(&self) -> &'static str {
        "empty-dir"
    }

    fn locate(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>) -> Option<Location> {
        let is_on_disk = source.volume.empty_dir.as_ref()?.medium.as_deref().is_none_or(str::is_empty);
        let medium = if is_on_disk { Medium::Disk } else { Medium::Memory };
        Some(Location { path: context.directory(self.name(), source), read_only: false, medium: Some(medium) })
    }

    fn set_up(&self, context: &VolumeContext<'_>, source: VolumeSource<'_>, record: &VolumeRecord) -> io::Result<()> {
        let wanted = source.volume.empty_dir.as_ref().ok_or(io::ErrorKind::InvalidInput)?;
        let path = &record.location.path;
        let storage = storage(wanted.medium.as_deref().unwrap_or_default(), context.downward.pod).map_err(io::Error::other)?;
        let access = Access::new(0o777, context.fs_group());
        access.create_dir(path)?;
        match storage {
            Storage::Memory if context.is_real() => {
                let limit = wanted.size_limit.as_ref().and_then(|limit| to_units(&limit.0));
                tmpfs::ensure(path, access, Some(context.memory_volume_bytes(limit)))
            }
            Storage::HugePages { page_bytes } if context.is_real() => tmpfs::ensure_huge_pages(path, access, page_bytes),
            _ => Ok(()),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Storage {
    Disk,
    Memory,
    HugePages { page_bytes: i64 },
}

#[derive(Debug, thiserror::Error)]
enum MediumError {
    #[error("unknown storage medium {medium:?}")]
    Unknown { medium: String },
    #[error("medium: {HUGE_PAGES} can't be used if container requests multiple huge page sizes")]
    AmbiguousPageSize,
    #[error("medium {medium}: hugePages storage requested, but there is no resource request for huge pages")]
    HugePagesNotRequested { medium: String },
}

fn storage(medium: &str, pod: &Pod) -> Result<Storage, MediumError> {
    let mut sizes = requested_page_sizes(pod);
    match (medium, medium.strip_prefix("HugePages-")) {
        ("", _) => return Ok(Storage::Disk),
        ("Memory", _) => return Ok(Storage::Memory),
        (HUGE_PAGES, _) if sizes.len() > 1 => return Err(MediumError::AmbiguousPageSize),
        (HUGE_PAGES, _) => {}
        (_, Some(size)) => sizes.retain(|requested| Some(*requested) == to_units(size)),
        _ => return Err(MediumError::Unknown { medium: medium.to_owned() }),
    }
    let page_bytes = sizes.pop_first().ok_or_else(|| MediumError::HugePagesNotRequested { medium: medium.to_owned() })?;
    Ok(Storage::HugePages { page_bytes })
}

fn requested_page_sizes(pod: &Pod) -> BTreeSet<i64> {
    let spec = spec(pod);
    let all_declared = all_containers(pod);
    let resources = all_declared.iter().filter_map(|declared| declared.container.resources.as_ref()).chain(&spec.resources);
    let names = resources.flat_map(|resources| [&resources.requests, &resources.limits]).flatten().flat_map(|list| list.keys());
    names.filter_map(|name| to_units(name.strip_prefix("hugepages-")?)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, json};

    use super::*;
    use crate::pod::fixture::pod;

    #[test]
    fn the_medium_must_be_known_and_its_huge_pages_requested() {
        let huge = |page_bytes| Ok(Storage::HugePages { page_bytes });
        for (medium, requested, expected) in [
            ("", &[][..], Ok(Storage::Disk)),
            ("Memory", &[], Ok(Storage::Memory)),
            ("memory", &[], Err("unknown storage medium \"memory\"")),
            ("HugePages", &["2Mi"], huge(2 << 20)),
            ("HugePages-1024Mi", &["2Mi", "1Gi"], huge(1 << 30)),
            ("HugePages", &["2Mi", "1Gi"], Err("multiple huge page sizes")),
            ("HugePages", &[], Err("no resource request for huge pages")),
            ("HugePages-1Gi", &["2Mi"], Err("no resource request for huge pages")),
        ] {
            let requests: Map<_, _> = requested.iter().map(|size| (format!("hugepages-{size}"), json!("2Gi"))).collect();
            let pod = pod(json!({ "containers": [{ "name": "c", "resources": { "requests": requests } }] }));
            match (storage(medium, &pod), expected) {
                (Err(error), Err(end)) => assert!(error.to_string().ends_with(end), "{error}"),
                (found, expected) => assert_eq!(found.ok(), expected.ok(), "{medium}"),
            }
        }
    }
}

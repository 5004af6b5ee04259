//! The Container Device Interface (CDI): finds devices such as `vendor.com/gpu=0` in the files that their drivers have written.
//!
//! The files are read for each container that has such devices, so a driver's last write always counts.

mod error;
mod file;
mod names;
mod translate;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use self::file::{MAX_FILE_BYTES, Spec, SpecError};
pub use self::{error::CdiError, names::requested};
use super::edits::DeviceEdits;

/// How many conflicts and broken files an error names.
const MAX_CAUSES: usize = 3;

/// The directories of specs. A later one overrides an earlier one. The last is the node's own, for nodes that share a machine.
pub fn dirs(data_dir: &Path) -> [PathBuf; 3] {
    ["/etc/cdi".into(), "/var/run/cdi".into(), data_dir.join("cdi")]
}

/// Adds the edits of the named devices.
pub fn add_devices(edits: &mut DeviceEdits, dirs: &[PathBuf], names: &[String]) -> Result<(), CdiError> {
    if names.is_empty() {
        return Ok(());
    }
    Catalog::read(dirs, names).add_to(edits, names)
}

/// The specs that may have the wanted devices.
#[derive(Default)]
struct Catalog {
    specs: Vec<(PathBuf, Spec)>,
    devices: HashMap<String, DeviceLocation>,
    /// The files that were left out, and why.
    broken: Vec<(PathBuf, SpecError)>,
}

#[derive(Clone, Copy)]
struct DeviceLocation {
    /// The position of the spec's directory.
    priority: usize,
    /// The position in [`Catalog::specs`].
    spec: usize,
    /// The position in the spec.
    device: usize,
    /// Another spec of the same directory that has a device of this name. Then neither counts.
    rival: Option<usize>,
}

impl Catalog {
    fn read(dirs: &[PathBuf], names: &[String]) -> Catalog {
        let vendors: BTreeSet<&str> = names.iter().filter_map(|name| name.split('/').next()).collect();
        let mut catalog = Catalog::default();
        for (priority, dir) in dirs.iter().enumerate() {
            for path in spec_files(dir) {
                match read_spec(&path, &vendors) {
                    Ok(Some(spec)) => catalog.insert(priority, path, spec),
                    Ok(None) => {}
                    Err(cause) => catalog.broken.push((path, cause)),
                }
            }
        }
        catalog
    }

    fn insert(&mut self, priority: usize, path: PathBuf, spec: Spec) {
        for (position, device) in spec.devices.iter().enumerate() {
            let name = format!("{}={}", spec.kind, device.name);
            let rival = self.devices.get(&name).filter(|known| known.priority == priority).map(|known| known.spec);
            self.devices.insert(name, DeviceLocation { priority, spec: self.specs.len(), device: position, rival });
        }
        self.specs.push((path, spec));
    }

    fn add_to(&self, edits: &mut DeviceEdits, names: &[String]) -> Result<(), CdiError> {
        let mut found = Vec::new();
        let mut unresolved = Vec::new();
        for name in names {
            match self.devices.get(name) {
                Some(location) if location.rival.is_none() => found.push((name, location)),
                _ => unresolved.push(name.as_str()),
            }
        }
        if !unresolved.is_empty() {
            return Err(self.unresolvable(&unresolved));
        }
        let mut applied_specs = HashSet::new();
        for (name, location) in found {
            let (path, spec) = &self.specs[location.spec];
            let with_source = |cause| CdiError::Edit { device: name.clone(), spec: path.clone(), cause };
            if applied_specs.insert(location.spec) {
                translate::add(edits, &spec.container_edits).map_err(with_source)?;
            }
            translate::add(edits, &spec.devices[location.device].container_edits).map_err(with_source)?;
        }
        Ok(())
    }

    fn unresolvable(&self, unresolved: &[&str]) -> CdiError {
        let conflicts = unresolved.iter().filter_map(|name| {
            let location = self.devices.get(*name)?;
            let [first, second] = [location.rival?, location.spec].map(|spec| &self.specs[spec].0);
            Some(format!("conflicting device {name:?} (specs {first:?}, {second:?})"))
        });
        let broken = self.broken.iter().map(|(path, cause)| format!("{} is ignored: {cause}", path.display()));
        CdiError::Unresolvable {
            devices: unresolved.iter().map(|name| (*name).to_owned()).collect(),
            hints: conflicts.chain(broken).take(MAX_CAUSES).collect(),
        }
    }
}

/// In the order of their names. A missing directory has none.
fn spec_files(dir: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|extension| extension == "json" || extension == "yaml") && path.is_file())
        .collect()
}

/// `None` if the file mentions none of the vendors, or if its driver has just removed it.
fn read_spec(path: &Path, vendors: &BTreeSet<&str>) -> Result<Option<Spec>, SpecError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(SpecError::Read(error)),
        Ok(length) if length as u64 > MAX_FILE_BYTES => return Err(SpecError::TooLarge),
        Ok(_) => {}
    }
    let text = String::from_utf8_lossy(&bytes);
    if !vendors.iter().any(|vendor| text.contains(vendor)) {
        return Ok(None);
    }
    Spec::parse(&text).map(Some)
}

#[cfg(test)]
mod tests;

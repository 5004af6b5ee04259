//! The OpenAPI documents of a server. Each is made when a client first asks for it, and then kept compressed.
//!
//! A document's hash is computed from its input. The index and the response to a client with a current copy thus need no
//! document.

use std::{
    collections::{BTreeMap, HashMap},
    io::{self, Write},
    sync::{Arc, Weak},
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest, Sha512};
use trireme_kinds::openapi::{self, Format, Section};

use crate::{aggregation::Remotes, discovery::version::VersionInfo, objects::cache::Catalogue};

/// In place of a section's path: all sections.
pub const ALL_SECTIONS: &str = "";

#[derive(Default)]
pub struct Documents {
    /// Those that the hashes belong to.
    catalogue: Weak<Catalogue>,
    remotes: Arc<Remotes>,
    /// By the path of the section.
    hashes: BTreeMap<String, String>,
    compressed: HashMap<(String, Format), Bytes>,
}

impl Documents {
    /// Drops the documents that differ in this catalogue.
    pub fn update(&mut self, catalogue: &Arc<Catalogue>, remotes: Arc<Remotes>, version: &VersionInfo) {
        if self.catalogue.as_ptr() == Arc::as_ptr(catalogue) && Arc::ptr_eq(&self.remotes, &remotes) {
            return;
        }
        self.remotes = remotes;
        let build = Sha512::new_with_prefix(format!("{version:?}"));
        let mut hashes = BTreeMap::new();
        let mut hash_of_all = Sha512::new();
        for section in self.own_sections(catalogue) {
            let hash = build.clone().chain_update(section.fingerprint()).finalize();
            hash_of_all.update(hash);
            hashes.insert(section.path, format!("{hash:X}"));
        }
        for part in self.foreign_parts() {
            hash_of_all.update(part);
        }
        for (path, query) in self.foreign_documents() {
            hash_of_all.update(path + query);
        }
        hashes.insert(ALL_SECTIONS.to_owned(), format!("{:X}", hash_of_all.finalize()));
        self.compressed.retain(|(path, _), _| hashes.get(path) == self.hashes.get(path));
        self.catalogue = Arc::downgrade(catalogue);
        self.hashes = hashes;
    }

    pub fn hashes(&self) -> &BTreeMap<String, String> {
        &self.hashes
    }

    /// The paths and the queries of the version 3 documents that other servers have.
    pub fn foreign_documents(&self) -> impl Iterator<Item = (String, &String)> {
        self.remotes.iter().filter_map(|it| Some((it.link.path()[1..].to_owned(), it.findings.openapi_v3_query.as_ref()?)))
    }

    fn foreign_parts(&self) -> impl Iterator<Item = &Bytes> {
        self.remotes.iter().filter_map(|remote| remote.findings.openapi_v2.as_ref())
    }

    fn own_sections(&self, catalogue: &Catalogue) -> Vec<Section> {
        let mut sections = openapi::sections(&catalogue.registry);
        sections.retain(|section| section.resources.first().is_none_or(|it| !self.remotes.hides(&it.group, &it.version)));
        sections
    }

    /// `catalogue` must be the one that was passed to the last update.
    pub fn compressed(&mut self, catalogue: &Catalogue, path: &str, format: Format) -> io::Result<Bytes> {
        let key = (path.to_owned(), format);
        if let Some(known) = self.compressed.get(&key) {
            return Ok(known.clone());
        }
        let mut sections = self.own_sections(catalogue);
        sections.retain(|section| path == ALL_SECTIONS || section.path == path);
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        // The parts of aggregated servers belong only to the document with all sections.
        let parts: Vec<_> = if path == ALL_SECTIONS { self.foreign_parts().collect() } else { Vec::new() };
        let foreign = parts.into_iter().filter_map(|part| serde_json::from_slice(part).ok());
        encoder.write_all(&openapi::document(&sections, foreign, format))?;
        Ok(self.compressed.entry(key).or_insert(encoder.finish()?.into_boxed_slice().into()).clone())
    }
}

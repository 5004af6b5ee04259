//! The images of the cases: how a case describes one, and its layers as tar archives.

use std::{collections::BTreeMap, fs};

use serde::Deserialize;
use serde_json::{Map, Value};
use tar::{Builder, EntryType, Header};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Image {
    /// Replaces these fields of the base image's `config`.
    pub config: Map<String, Value>,
    /// The layers above those of the base image, the lowest first.
    pub layers: Vec<Vec<Entry>>,
    /// How many more layers there are, each with one file in `/numbered`.
    pub numbered_layers: usize,
    /// Leaves out the layers of the base image.
    pub scratch: bool,
    /// Makes an index with an entry for each of these platforms. Each image has its position in the variable `ENTRY`.
    pub platforms: Vec<Value>,
}

/// An entry of a layer. A path that ends with `/` is a directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Entry {
    path: String,
    text: String,
    /// A file of this machine.
    copy: Option<String>,
    link: Option<String>,
    hard_link: Option<String>,
    fifo: bool,
    /// The major and minor number of a character device.
    device: Option<(u32, u32)>,
    /// Octal.
    mode: Option<String>,
    owner: (u64, u64),
    /// Extended attributes, as bytes.
    attributes: BTreeMap<String, Vec<u8>>,
}

impl Image {
    /// Its own layers.
    pub fn archives(&self) -> Vec<Vec<u8>> {
        let mut archives: Vec<Vec<u8>> = self.layers.iter().map(|entries| archive(entries)).collect();
        for number in 0..self.numbered_layers {
            archives.push(archive(&[Entry { path: format!("numbered/{number}"), ..Entry::default() }]));
        }
        archives
    }
}

fn archive(entries: &[Entry]) -> Vec<u8> {
    let mut tar = Builder::new(Vec::new());
    for entry in entries {
        let attributes: Vec<(String, &[u8])> =
            entry.attributes.iter().map(|(name, value)| (format!("SCHILY.xattr.{name}"), value.as_slice())).collect();
        if !attributes.is_empty() {
            tar.append_pax_extensions(attributes.iter().map(|(name, value)| (name.as_str(), *value))).unwrap();
        }
        let content = match &entry.copy {
            Some(path) => fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}; run `cargo xtask packages test`")),
            None => entry.text.clone().into_bytes(),
        };
        let mut header = entry.header();
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, &entry.path, content.as_slice()).unwrap();
    }
    tar.into_inner().unwrap()
}

impl Entry {
    fn kind(&self) -> EntryType {
        if self.path.ends_with('/') {
            EntryType::Directory
        } else if self.link.is_some() {
            EntryType::Symlink
        } else if self.hard_link.is_some() {
            EntryType::Link
        } else if self.fifo {
            EntryType::Fifo
        } else if self.device.is_some() {
            EntryType::Char
        } else {
            EntryType::Regular
        }
    }

    fn header(&self) -> Header {
        let mut header = Header::new_ustar();
        header.set_entry_type(self.kind());
        let usual_mode = if self.kind() == EntryType::Directory { 0o755 } else { 0o644 };
        header.set_mode(self.mode.as_ref().map_or(usual_mode, |mode| u32::from_str_radix(mode, 8).unwrap()));
        header.set_uid(self.owner.0);
        header.set_gid(self.owner.1);
        header.set_mtime(1_700_000_000);
        if let Some(target) = self.link.as_ref().or(self.hard_link.as_ref()) {
            header.set_link_name_literal(target).unwrap();
        }
        if let Some((major, minor)) = self.device {
            header.set_device_major(major).unwrap();
            header.set_device_minor(minor).unwrap();
        }
        header
    }
}

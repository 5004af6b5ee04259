//! The files of the page. They are part of the binary, unless `TRIREME_CONSOLE_BUNDLE` names a directory with others.

use std::{borrow::Cow, env, fs, path::PathBuf};

use bytes::Bytes;

const INDEX: &str = include_str!("../bundle/index.html");
/// Compressed with gzip, and with `.gz` at the end of their names.
const ASSETS: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

pub enum Bundle {
    Embedded,
    /// For work on the page: a new build needs no new binary.
    Directory(PathBuf),
}

impl Bundle {
    pub fn from_environment() -> Self {
        env::var_os("TRIREME_CONSOLE_BUNDLE").map_or(Self::Embedded, |dir| Self::Directory(dir.into()))
    }

    pub fn index(&self) -> Option<Cow<'static, str>> {
        match self {
            Self::Embedded => Some(INDEX.into()),
            Self::Directory(dir) => fs::read_to_string(dir.join("index.html")).ok().map(Cow::Owned),
        }
    }

    pub fn compressed_asset(&self, name: &str) -> Option<Bytes> {
        let file = format!("{name}.gz");
        match self {
            Self::Embedded => ASSETS.iter().find(|(known, _)| *known == file).map(|(_, bytes)| Bytes::from_static(bytes)),
            Self::Directory(_) if name.contains('/') => None,
            Self::Directory(dir) => fs::read(dir.join("assets").join(file)).ok().map(Bytes::from),
        }
    }
}

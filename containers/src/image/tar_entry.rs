//! Reads what a tar archive says about an entry, as Go's `archive/tar` does, with which builders and containerd read layers.
//!
//! The crate `tar` splits PAX records at newlines instead of by their lengths, and a file capability may contain that byte. So
//! the bytes before each entry are kept, and the records are read from there.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    ffi::OsString,
    io::{self, Read},
    ops::Range,
    os::unix::ffi::OsStringExt,
    path::PathBuf,
    rc::Rc,
};

use nix::{
    sys::{
        stat::{Mode, makedev},
        time::TimeSpec,
    },
    unistd::{Gid, Uid},
};
use tar::{Archive, Entry, EntryType, Header};

use super::{
    attributes::{Attributes, is_allowed_attribute},
    stream::{TAR_BLOCK_BYTES, TarPadding},
};

/// The long names and PAX records of one entry. Go has the same limit for each of them.
const MAX_HEADER_BYTES: usize = 1 << 20;
// Where the numbers are in a header.
const MODE: Range<usize> = 100..108;
const OWNER: Range<usize> = 108..116;
const GROUP: Range<usize> = 116..124;
const MODIFIED: Range<usize> = 136..148;
const DEVICE_MAJOR: Range<usize> = 329..337;
const DEVICE_MINOR: Range<usize> = 337..345;

/// Everything about an entry except its content.
pub(super) struct EntryHeader {
    pub kind: EntryType,
    pub path: PathBuf,
    /// Empty unless the entry is a link.
    pub link_target: OsString,
    pub device: u64,
    pub attributes: Attributes,
}

/// Calls `visit` with each entry of an uncompressed archive and its content. `unreadable` makes the error for a damaged archive.
pub(super) fn for_each_entry<E>(
    archive: impl Read,
    unreadable: impl Fn(io::Error) -> E,
    mut visit: impl FnMut(EntryHeader, &mut dyn Read) -> Result<(), E>,
) -> Result<(), E> {
    let recorded = Rc::new(RefCell::new(None));
    let mut archive = Archive::new(Recorder { archive: TarPadding::new(archive), recorded: recorded.clone() });
    let mut entries = archive.entries().map_err(&unreadable)?;
    loop {
        recorded.replace(Some(Vec::new()));
        let Some(entry) = entries.next() else { return Ok(()) };
        let mut entry = entry.map_err(&unreadable)?;
        let headers = recorded.take().unwrap_or_default();
        if !is_extension(entry.header().entry_type()) {
            visit(describe(&entry, &headers).map_err(&unreadable)?, &mut entry)?;
        }
        io::copy(&mut entry, &mut io::sink()).map_err(&unreadable)?;
    }
}

/// Keeps what is read through it, while `recorded` is `Some`.
struct Recorder<R> {
    archive: R,
    recorded: Rc<RefCell<Option<Vec<u8>>>>,
}

impl<R: Read> Read for Recorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.archive.read(buffer)?;
        if let Some(recorded) = self.recorded.borrow_mut().as_mut() {
            if recorded.len() + count > MAX_HEADER_BYTES {
                return Err(io::Error::other(format!("the headers of an entry have more than {MAX_HEADER_BYTES} bytes")));
            }
            recorded.extend_from_slice(&buffer[..count]);
        }
        Ok(count)
    }
}

fn is_extension(kind: EntryType) -> bool {
    matches!(kind, EntryType::XGlobalHeader | EntryType::XHeader | EntryType::GNULongName | EntryType::GNULongLink)
}

fn describe<R: Read>(entry: &Entry<'_, R>, headers: &[u8]) -> io::Result<EntryHeader> {
    let header = entry.header();
    let records = parse_records(find_records(headers)?)?;
    let text = |key: &str| records.get(key.as_bytes()).filter(|value| !value.is_empty()).map(|value| value.to_vec());
    let number = |key: &str| text(key).map(|value| parse_number(&value)).transpose();
    if number("size")?.is_some_and(|size| size != entry.size()) {
        return Err(io::Error::other("an entry has two different sizes"));
    }
    let id = |key: &str, field, parsed| {
        let id = number(key)?.map_or_else(|| zero_if_blank(header, field, parsed), Ok)?;
        u32::try_from(id).map_err(|_| io::Error::other("an owner's number is too large"))
    };
    let extended = records.iter().filter_map(|(key, value)| Some((key.strip_prefix(b"SCHILY.xattr.")?, value)));
    let extended = extended.filter(|(name, _)| is_allowed_attribute(name));
    let attributes = Attributes {
        owner: Uid::from_raw(id("uid", OWNER, header.uid())?),
        group: Gid::from_raw(id("gid", GROUP, header.gid())?),
        mode: Mode::from_bits_truncate(zero_if_blank(header, MODE, header.mode())? & 0o7777),
        modified: TimeSpec::new(i64::try_from(zero_if_blank(header, MODIFIED, header.mtime())?).unwrap_or(0), 0),
        extended: extended.map(|(name, value)| (OsString::from_vec(name.to_vec()), value.to_vec())).collect(),
    };
    let path = text("path").unwrap_or_else(|| entry.path_bytes().into_owned());
    let link_target = text("linkpath").or_else(|| entry.link_name_bytes().map(Vec::from)).unwrap_or_default();
    // The oldest format has no type for directories.
    let is_old_dir = header.as_old().linkflag == [0] && path.ends_with(b"/");
    let kind = if is_old_dir { EntryType::Directory } else { header.entry_type() };
    let device = if matches!(kind, EntryType::Char | EntryType::Block) { device_number(header)? } else { 0 };
    Ok(EntryHeader {
        kind,
        path: OsString::from_vec(path).into(),
        link_target: OsString::from_vec(link_target),
        device,
        attributes,
    })
}

fn device_number(header: &Header) -> io::Result<u64> {
    let major = zero_if_blank(header, DEVICE_MAJOR, header.device_major())?;
    let minor = zero_if_blank(header, DEVICE_MINOR, header.device_minor())?;
    Ok(makedev(major.unwrap_or(0).into(), minor.unwrap_or(0).into()))
}

/// Some programs leave the fields empty that they have no value for.
fn zero_if_blank<T: Default>(header: &Header, field: Range<usize>, parsed: io::Result<T>) -> io::Result<T> {
    if header.as_bytes()[field].iter().all(|byte| matches!(byte, 0 | b' ')) { Ok(T::default()) } else { parsed }
}

/// The content of the PAX header among `headers`, which start with the padding of the entry before. Empty if there is none.
fn find_records(headers: &[u8]) -> io::Result<&[u8]> {
    let mut rest = &headers[headers.len() % TAR_BLOCK_BYTES..];
    while let Some((block, content)) = rest.split_at_checked(TAR_BLOCK_BYTES) {
        let header = Header::from_byte_slice(block);
        if !is_extension(header.entry_type()) {
            break;
        }
        let size = usize::try_from(header.entry_size()?).map_err(io::Error::other)?;
        if header.entry_type() == EntryType::XHeader {
            return content.get(..size).ok_or_else(malformed);
        }
        rest = content.get(size.next_multiple_of(TAR_BLOCK_BYTES)..).ok_or_else(malformed)?;
    }
    Ok(&[])
}

/// Each record is `LENGTH KEY=VALUE\n`, and its length counts all of that.
fn parse_records(mut text: &[u8]) -> io::Result<BTreeMap<&[u8], &[u8]>> {
    let mut records = BTreeMap::new();
    while !text.is_empty() {
        let (key, value, rest) = split_record(text).ok_or_else(malformed)?;
        records.insert(key, value);
        text = rest;
    }
    Ok(records)
}

fn split_record(text: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let space = text.iter().position(|byte| *byte == b' ')?;
    let length = usize::try_from(parse_number(&text[..space]).ok()?).ok()?;
    let (record, rest) = text.split_at_checked(length)?;
    let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
    let equals = pair.iter().position(|byte| *byte == b'=')?;
    Some((&pair[..equals], &pair[equals + 1..], rest))
}

fn parse_number(text: &[u8]) -> io::Result<u64> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or_else(malformed)
}

fn malformed() -> io::Error {
    io::Error::other("a PAX header is malformed")
}

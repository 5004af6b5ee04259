//! Reads text files. A byte order mark, UTF-16 and CRLF change nothing.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, ErrorKind, Read},
    path::Path,
};

const FILE_LIMIT_BYTES: u64 = 16 << 20;

/// Reads a file that a person may have edited. Its lines end with `\n`.
///
/// # Errors
/// When the file cannot be read, is larger than 16 MiB, or is not text.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_LIMIT_BYTES).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == FILE_LIMIT_BYTES {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("the file must be under {} MiB", FILE_LIMIT_BYTES >> 20)));
    }
    let text = decode(&bytes).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "the file is not text; save it as UTF-8"))?;
    Ok(text.replace("\r\n", "\n"))
}

/// The text without its byte order mark. `None` unless the bytes are UTF-8, or UTF-16 with such a mark.
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => std::str::from_utf8(rest).ok().map(Cow::Borrowed),
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<String> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, bytes)?;
        read_file(&file)
    }

    #[test]
    fn the_way_of_saving_changes_nothing() {
        let saved = "\u{feff}zone: ä😀\r\nname: b\r\n";
        let little_endian: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [saved.as_bytes(), &little_endian, &big_endian] {
            assert_eq!(read(bytes).unwrap(), "zone: ä😀\nname: b\n");
        }
    }

    #[test]
    fn other_bytes_and_endless_files_are_refused() {
        for bytes in [&b"zone: \xe4"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(read(bytes).unwrap_err().to_string(), "the file is not text; save it as UTF-8");
        }
        assert_eq!(read_file("/dev/zero").unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}

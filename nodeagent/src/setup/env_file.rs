//! `fileKeyRef`: a variable from a file that an earlier container has written into a volume (KEP-3721;
//! `pkg/kubelet/util/env`). The file has lines `NAME='value'`. A value can span lines, and has no escapes.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use k8s_openapi::api::core::v1::FileKeySelector;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use trireme_containers::files::descriptor;

use crate::volume::setup::PodVolumes;

const MAX_FILE_BYTES: u64 = 1 << 20;
const BLANKS: [char; 2] = [' ', '\t'];

/// Why a `fileKeyRef` has no value. Users see the message, so it never quotes the file's content.
#[derive(Debug, thiserror::Error)]
pub enum EnvFileError {
    #[error("cannot find the volume {volume:?} referenced by FileKeyRef")]
    VolumeNotFound { volume: String },
    #[error("couldn't parse env file {path:?} in volume {volume:?}: {cause}")]
    Read { volume: String, path: String, cause: io::Error },
    #[error("couldn't parse env file {path:?} in volume {volume:?}: {cause}")]
    Parse { volume: String, path: String, cause: ParseError },
    #[error("environment variable key {key:?} not found in file {path:?}")]
    KeyNotFound { key: String, path: String },
}

#[derive(Debug, thiserror::Error)]
#[error("invalid environment variable format at line {line}: {problem}")]
pub struct ParseError {
    line: usize,
    problem: &'static str,
}

/// The variable's value, or `None` if it is optional and the file lacks it. Blocking.
///
/// # Errors
/// If the file cannot be read or parsed, or lacks a variable that is not optional.
pub fn value(volumes: &PodVolumes, selector: &FileKeySelector) -> Result<Option<String>, EnvFileError> {
    let FileKeySelector { key, path, volume_name, optional } = selector;
    let volume = volumes.get(volume_name);
    let volume = volume.ok_or_else(|| EnvFileError::VolumeNotFound { volume: volume_name.clone() })?;
    let text = read(&volume.location.path, path).map_err(|cause| EnvFileError::Read {
        volume: volume_name.clone(),
        path: path.clone(),
        cause,
    })?;
    let value =
        find(&text, key).map_err(|cause| EnvFileError::Parse { volume: volume_name.clone(), path: path.clone(), cause })?;
    match value {
        value if !value.is_empty() => Ok(Some(value)),
        _ if *optional == Some(true) => Ok(None),
        _ => Err(EnvFileError::KeyNotFound { key: key.clone(), path: path.clone() }),
    }
}

/// The pod writes the volume, so links must stay in it, and a FIFO or a device must not be opened.
fn read(volume: &Path, path: &str) -> io::Result<String> {
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
    let found = File::from(openat2(File::open(volume)?, path, how)?);
    let metadata = found.metadata()?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("it must be a regular file of at most {MAX_FILE_BYTES} bytes")));
    }
    let mut bytes = Vec::new();
    File::open(descriptor(&found))?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The first value of the key, or the empty text. Only the lines up to it must be valid.
fn find(text: &str, key: &str) -> Result<String, ParseError> {
    let mut lines = text.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let invalid = |problem| ParseError { line: number, problem };
        let line = line.trim_start_matches(BLANKS);
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, assigned) = line.split_once('=').ok_or_else(|| invalid("missing '='"))?;
        if name.is_empty() {
            return Err(invalid("empty variable name"));
        }
        if name.ends_with(BLANKS) {
            return Err(invalid("whitespace before '=' is not allowed"));
        }
        let mut value = String::new();
        // As in a shell, a blank after `=` assigns the empty text.
        if !assigned.starts_with(BLANKS) {
            let mut rest = assigned.strip_prefix('\'').ok_or_else(|| invalid("value must be enclosed in single quotes"))?;
            let (last, behind) = loop {
                if let Some(parts) = rest.split_once('\'') {
                    break parts;
                }
                value.extend([rest, "\n"]);
                rest = lines.next().ok_or_else(|| invalid("unclosed single quote"))?.0;
            };
            value.push_str(last);
            let behind = behind.trim_start_matches(BLANKS);
            if !behind.is_empty() && !behind.starts_with('#') {
                return Err(invalid("unexpected content after closing quote"));
            }
        }
        if name == key {
            return Ok(value);
        }
    }
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    #[test]
    fn values_are_in_single_quotes() {
        for (text, expected) in [
            ("# note\n\n  A='1'\nK='$A \\n' # note\nK='2'", Ok("$A \\n")),
            ("A='x\nK=no'\nK='a\r\n\nb'\nbroken", Ok("a\n\nb")),
            ("K= 'x'", Ok("")),
            ("A='1'", Ok("")),
            ("K=1", Err("1: value must be enclosed in single quotes")),
            ("\nA\nK='1'", Err("2: missing '='")),
            ("='1'", Err("1: empty variable name")),
            ("K ='1'", Err("1: whitespace before '=' is not allowed")),
            ("K='1'2", Err("1: unexpected content after closing quote")),
            ("K='1\n2", Err("1: unclosed single quote")),
        ] {
            let expected =
                expected.map(str::to_owned).map_err(|end| format!("invalid environment variable format at line {end}"));
            assert_eq!(find(text, "K").map_err(|error| error.to_string()), expected, "{text}");
        }
    }

    #[test]
    fn only_regular_files_of_the_volume_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let volume = dir.path().join("volume");
        fs::create_dir(&volume).unwrap();
        fs::write(dir.path().join("env"), "outside").unwrap();
        fs::write(volume.join("env"), "inside").unwrap();
        symlink("../env", volume.join("up")).unwrap();
        symlink(dir.path().join("env"), volume.join("absolute")).unwrap();
        nix::unistd::mkfifo(&volume.join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(read(&volume, "up").unwrap(), "inside");
        assert_eq!(read(&volume, "absolute").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(read(&volume, "fifo").unwrap_err().to_string().starts_with("it must be a regular file"));
    }
}

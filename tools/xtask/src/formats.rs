//! Ties the store's format number to its bytes.
//!
//! Tests of `storage` and `consensus` keep examples of all that is stored as golden files. It takes one command to accept a change of
//! these, so this test also has their checksum for each format.

use std::{fs, process::Command};

use crate::{process, workspace};

const GOLDEN_FILES: [&str; 3] = [
    "consensus/src/raft/snapshots/trireme_consensus__raft__records__tests__golden_records.snap",
    "storage/src/snapshots/trireme_storage__layout__tests__golden_rows.snap",
    "storage/tests/it/snapshots/it__codec__commands.snap",
];

/// Add a line for a new format. Never change one.
const CHECKSUMS: [(u32, &str); 1] = [(1, "d6ab267b37cd56b1fd8a1f9367d723a0fa8e0a6b980bcf6bff87ad57ab666504")];

const GOLDEN_LOG_FILES: [&str; 1] = ["storage/tests/it/snapshots/it__segments__golden_files.snap"];
/// The same for the files of the Raft log. Its format 1 was RocksDB's.
const LOG_CHECKSUMS: [(u32, &str); 1] = [(2, "6081e1889b6ea868c8c423db87bcb4c228d6b474e01c72ba0d430101ab08d078")];

#[test]
fn changed_bytes_have_a_new_format_number() {
    check("FORMAT", &GOLDEN_FILES, &CHECKSUMS);
    check("LOG_FORMAT", &GOLDEN_LOG_FILES, &LOG_CHECKSUMS);
}

fn check(constant: &str, files: &[&str], checksums: &[(u32, &str)]) {
    let source = fs::read_to_string(workspace::root().join("storage/src/format_number.rs")).unwrap();
    let number = source.lines().find_map(|line| line.strip_prefix(&format!("pub const {constant}: u32 = "))?.strip_suffix(';'));
    // The lines of hexadecimal digits, without insta's header.
    let script = format!("sed --separate '1,/^---$/d' {} | sha256sum", files.join(" "));
    let printed = process::output(Command::new("bash").args(["-eo", "pipefail", "-c", &script]).current_dir(workspace::root()));
    let printed = printed.unwrap();
    let found = (number.unwrap().parse().unwrap(), printed.split(' ').next().unwrap());
    assert_eq!(
        Some(&found),
        checksums.last(),
        "stored bytes have changed: raise {constant}, keep reading the old bytes, and add the number with its checksum here"
    );
}

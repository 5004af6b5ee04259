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

#[test]
fn changed_bytes_have_a_new_format_number() {
    let source = fs::read_to_string(workspace::root().join("storage/src/format_number.rs")).unwrap();
    let number = source.lines().find_map(|line| line.strip_prefix("pub const FORMAT: u32 = ")?.strip_suffix(';'));
    // The lines of hexadecimal digits, without insta's header.
    let script = format!("sed --separate '1,/^---$/d' {} | sha256sum", GOLDEN_FILES.join(" "));
    let printed = process::output(Command::new("bash").args(["-eo", "pipefail", "-c", &script]).current_dir(workspace::root()));
    let printed = printed.unwrap();
    let found = (number.unwrap().parse().unwrap(), printed.split(' ').next().unwrap());
    assert_eq!(
        Some(&found),
        CHECKSUMS.last(),
        "stored bytes have changed: raise FORMAT, keep reading the old bytes, and add the number with its checksum here"
    );
}

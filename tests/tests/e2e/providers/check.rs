//! `trireme provider check`.

use std::{fs, path::Path, process::Command};

use trireme_tests::cluster::binary;

use super::files::example;

#[test]
fn the_check_passes_the_example_and_finds_a_plugin_that_makes_a_machine_twice() {
    let dir = tempfile::tempdir().unwrap();
    let check = |plugin: &Path| {
        let mut command = Command::new(binary());
        command.args(["provider", "check", "--create-in", "a", "--set"]).arg(format!("folder={}", dir.path().display()));
        command.arg(plugin).output().unwrap()
    };
    let passed = check(&example("files.py"));
    assert!(passed.status.success(), "{passed:?}");
    assert_eq!(String::from_utf8_lossy(&passed.stdout).matches("ok  ").count(), 7, "{passed:?}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

    let careless = dir.path().join("careless.py");
    fs::copy(example("files.py"), &careless).unwrap();
    let source = fs::read_to_string(&careless).unwrap();
    fs::write(&careless, source.replace("{name}.machine", "{len(list(folder.iterdir()))}.machine")).unwrap();
    let failed = check(&careless);
    assert!(
        !failed.status.success() && String::from_utf8_lossy(&failed.stderr).contains("two machines are called"),
        "{failed:?}"
    );
}

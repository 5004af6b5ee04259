use serde_json::{Value, json};

use super::*;
use crate::{embedded::edits::DeviceNode, testing::container};

fn spec(devices: Value) -> String {
    json!({ "cdiVersion": "0.7.0", "kind": "vendor.com/gpu", "devices": devices }).to_string()
}

fn with_variable(device: &str, variable: &str) -> String {
    spec(json!([{ "name": device, "containerEdits": { "env": [variable] } }]))
}

/// The files are in the directories `low` and `high`. The error is the message, without the path of the temporary directory.
fn resolve(files: &[(&str, String)], devices: &[&str]) -> Result<DeviceEdits, String> {
    let root = tempfile::tempdir().unwrap();
    let dirs = ["missing", "low", "high"].map(|name| root.path().join(name));
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let names: Vec<String> = devices.iter().map(|device| format!("vendor.com/gpu={device}")).collect();
    let mut edits = DeviceEdits::default();
    add_devices(&mut edits, &dirs, &names)
        .map_err(|error| error.to_string().replace(&format!("{}/", root.path().display()), ""))?;
    Ok(edits)
}

fn resolve_edits(edits: &Value) -> Result<DeviceEdits, String> {
    resolve(&[("low/a.json", spec(json!([{ "name": "0", "containerEdits": edits }])))], &["0"])
}

#[test]
fn the_edits_of_a_spec_come_once_and_before_those_of_its_devices() {
    let text = "
        cdiVersion: 0.6.0
        kind: vendor.com/gpu
        annotations: { vendor.com/note: text }
        containerEdits: { env: [ALL=1], additionalGids: [0, 44], hooks: null }
        devices:
        - { name: 0, containerEdits: { env: [A=0] } }
        - { name: 1, containerEdits: { env: [A=1] } }
        - { name: unused, containerEdits: { intelRdt: { closID: x } } }";
    let edits = resolve(&[("low/a.yaml", text.to_owned())], &["1", "0"]).unwrap();
    assert_eq!(edits.environment, ["ALL=1", "A=1", "A=0"]);
    assert_eq!(edits.groups, [44]);
}

#[test]
fn a_later_directory_wins_and_files_of_one_directory_conflict() {
    let mut files = vec![("low/a.json", with_variable("0", "FROM=a")), ("low/b.json", with_variable("0", "FROM=b"))];
    assert_eq!(
        resolve(&files, &["0"]).unwrap_err(),
        "CDI device injection failed: unresolvable CDI devices vendor.com/gpu=0; \
         conflicting device \"vendor.com/gpu=0\" (specs \"low/a.json\", \"low/b.json\")"
    );
    files.push(("high/c.yaml", with_variable("0", "FROM=c")));
    files.push(("high/c.yaml.tmp", with_variable("0", "FROM=unfinished")));
    assert_eq!(resolve(&files, &["0"]).unwrap().environment, ["FROM=c"]);
    assert_eq!(
        resolve(&files, &["1", "0", "2"]).unwrap_err(),
        "CDI device injection failed: unresolvable CDI devices vendor.com/gpu=1, vendor.com/gpu=2"
    );
}

#[test]
fn a_broken_file_affects_only_its_own_devices() {
    let with_edits = |edits: Value| spec(json!([{ "name": "1", "containerEdits": edits }]));
    for (text, cause) in [
        ("kind: [vendor.com/gpu".to_owned(), "line"),
        (with_variable("1", "A=1").replace("0.7.0", "9.0.0"), "cdiVersion \"9.0.0\" is not one of"),
        (with_variable("1", "A=1").replace("/gpu", ""), "does not have the form"),
        (with_variable("1", "=1"), "invalid environment variable"),
        (with_variable("1 ", "A=1"), "invalid device name"),
        (with_variable("1", &format!("A={}", "x".repeat(4 << 20))), "larger than 4 MiB"),
        (spec(json!([{ "name": "1" }, { "name": "1" }])), "two devices have the name"),
        (with_edits(json!({ "sysctls": [] })), "sysctls"),
        (with_edits(json!({ "deviceNodes": [{ "path": "/dev/null", "permissions": "x" }] })), "invalid permissions"),
        (with_edits(json!({ "mounts": [{ "hostPath": "/" }] })), "needs hostPath and containerPath"),
        (with_edits(json!({ "hooks": [{ "hookName": "later", "path": "/bin/true" }] })), "invalid hook name"),
    ] {
        let files = [("low/bad.json", text), ("low/good.json", with_variable("0", "A=0"))];
        assert_eq!(resolve(&files, &["0"]).unwrap().environment, ["A=0"]);
        let error = resolve(&files, &["1"]).unwrap_err();
        assert!(error.contains("gpu=1; low/bad.json is ignored: ") && error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn an_edit_that_cannot_be_applied_is_named() {
    for (edits, cause) in [
        (json!({ "intelRdt": { "closID": "x" } }), "does not support intelRdt"),
        (json!({ "netDevices": [{ "hostInterfaceName": "a", "name": "b" }] }), "does not support netDevices"),
        (json!({ "deviceNodes": [{ "path": "/dev/pipe", "type": "p" }] }), "does not support device nodes of the type p"),
        (json!({ "deviceNodes": [{ "path": "/dev/missing" }] }), "failed to stat CDI host device \"/dev/missing\""),
        (json!({ "deviceNodes": [{ "path": "/dev/null", "type": "b" }] }), "has the type c, not b"),
        (json!({ "mounts": [{ "hostPath": "/missing", "containerPath": "/a" }] }), "cannot mount \"/missing\""),
        (json!({ "mounts": [{ "hostPath": "/", "containerPath": "/a", "type": "nfs" }] }), "mounts of the type nfs"),
        (json!({ "mounts": [{ "hostPath": "/", "containerPath": "/a", "options": ["sync"] }] }), "the mount option sync"),
    ] {
        let error = resolve_edits(&edits).unwrap_err();
        assert!(error.contains(cause) && error.ends_with("(device vendor.com/gpu=0 in low/a.json)"), "{cause}: {error}");
    }
}

#[test]
fn what_a_node_leaves_out_comes_from_the_machine() {
    let permissions = "rwm".to_owned();
    let zero =
        DeviceNode { path: "/dev/a".into(), kind: 'c', major: 1, minor: 5, mode: 0o666, user: None, group: None, permissions };
    for (node, expected) in [
        (json!({ "path": "/dev/a", "hostPath": "/dev/zero" }), zero.clone()),
        (json!({ "path": "/dev/a", "type": "b", "major": 7 }), DeviceNode { kind: 'b', major: 7, minor: 0, ..zero.clone() }),
        (
            json!({ "path": "/dev/a", "hostPath": "/dev/zero", "fileMode": 0o20600, "gid": 4, "permissions": "wrr" }),
            DeviceNode { mode: 0o600, group: Some(4), permissions: "rw".to_owned(), ..zero.clone() },
        ),
    ] {
        assert_eq!(resolve_edits(&json!({ "deviceNodes": [node] })).unwrap().nodes, [expected]);
    }
}

#[test]
fn annotations_name_devices_too() {
    let mut wanted = container("main", "true");
    wanted.cdi_devices = vec!["a.com/gpu=0".to_owned()];
    wanted.annotations.insert("cdi.k8s.io/plugin".to_owned(), "a.com/gpu=1:0,a.com/gpu=0".to_owned());
    wanted.annotations.insert("other".to_owned(), "a.com/gpu=2".to_owned());
    assert_eq!(requested(&wanted).unwrap(), ["a.com/gpu=0", "a.com/gpu=1:0"]);
    wanted.annotations.insert("cdi.k8s.io/bad".to_owned(), "gpu=0".to_owned());
    assert_eq!(
        requested(&wanted).unwrap_err().to_string(),
        "failed to parse CDI device annotations: invalid CDI device name \"gpu=0\""
    );
}

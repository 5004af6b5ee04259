//! The example provider, whose machines are files, behind a script that makes it misbehave.

use std::{fs, os::unix::fs::PermissionsExt, path::PathBuf};

use serde_json::json;
use trireme_tests::{cache, cluster::Cluster};

pub const PASSWORD: &str = "correct-horse-battery";

/// The file `fault` has shell commands that run before the provider. Each call is a line in `calls`.
const SCRIPT: &str = r#"#!/bin/sh
cd FOLDER
request=$(cat)
printf '%s %s\n' "$1" "$request" >> calls
answer() { printf '%s' "$request" | PROVIDER "$1"; }
. ./fault
answer "$1"
"#;

pub fn example(file: &str) -> PathBuf {
    std::env::current_dir().unwrap().join("../examples/providers").join(file)
}

pub fn python() -> PathBuf {
    cache::dir().join("python/bin/python")
}

pub struct Files {
    pub dir: PathBuf,
}

impl Files {
    /// With the machines of `node-1` to `node-3`.
    pub fn install(cluster: &Cluster) -> Self {
        let files = Self { dir: cluster.dir().join("cloud") };
        fs::create_dir(&files.dir).unwrap();
        files.set_fault("");
        for (name, zone) in [("node-1", "zone-a"), ("node-2", "zone-b"), ("node-3", "zone-c")] {
            let machine =
                json!({ "name": name, "id": format!("files://{name}"), "zone": zone, "region": "north", "power": "on" });
            fs::write(files.machine(name), machine.to_string()).unwrap();
        }
        let provider = format!("{} -S {}", python().display(), example("files.py").display());
        let script = cluster.layout().providers().join("files");
        fs::write(&script, SCRIPT.replace("FOLDER", &files.dir.to_string_lossy()).replace("PROVIDER", &provider)).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
        files
    }

    pub fn machine(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}.machine"))
    }

    pub fn set_fault(&self, commands: &str) {
        fs::write(self.dir.join("next-fault"), commands).unwrap();
        fs::rename(self.dir.join("next-fault"), self.dir.join("fault")).unwrap();
    }

    pub fn calls(&self, operation: &str) -> usize {
        let calls = fs::read_to_string(self.dir.join("calls")).unwrap_or_default();
        calls.lines().filter(|call| call.starts_with(operation)).count()
    }

    /// The files whose names contain this.
    pub fn find(&self, part: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(&self.dir).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).collect()
    }
}

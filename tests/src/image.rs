//! The container images that tests run. They are built from programs of this machine, or from packages.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use trireme_containers::image::build::{ImageBuilder, LayerBuilder, busybox_image};

use crate::{cache, cluster::Cluster};

/// The reference of the image that [`load`] loads.
pub const BUSYBOX: &str = "example.test/busybox:1";

const PROGRAM: &str = "/bin/busybox";

/// Builds the busybox image and loads it on all nodes with `trireme image load`.
///
/// # Panics
/// When this machine has no statically linked busybox and cannot install it, or the command fails.
pub fn load(cluster: &Cluster) {
    load_built(cluster, BUSYBOX, &busybox());
}

/// An image with busybox.
///
/// # Panics
/// When this machine has no statically linked busybox and cannot install it.
pub fn busybox() -> ImageBuilder {
    if !Path::new(PROGRAM).exists() {
        let output = Command::new("apt-get").args(["install", "--yes", "busybox-static"]).output().expect("apt-get runs");
        assert!(Path::new(PROGRAM).exists(), "install busybox-static: {}", String::from_utf8_lossy(&output.stderr));
    }
    busybox_image(Path::new(PROGRAM)).expect("busybox is readable")
}

/// Loads an image on all nodes.
///
/// # Panics
/// When that fails.
pub fn load_built(cluster: &Cluster, reference: &str, image: &ImageBuilder) {
    let archive = cluster.dir().join("image.tar");
    image.write_docker_archive(&archive, reference).expect("the archive can be written");
    cluster.trireme(&["image", "load", &archive.to_string_lossy(), "--name", reference]);
    fs::remove_file(archive).expect("the archive was written");
}

/// Loads an image of `cargo xtask images` on all nodes, as `example.test/NAME:1`.
///
/// # Panics
/// When it has not been built.
pub fn load_packaged(cluster: &Cluster, name: &str) {
    cluster.trireme(&["image", "load", &packaged(name).to_string_lossy(), "--name", &format!("example.test/{name}:1")]);
}

/// The archive of an image of `cargo xtask images`.
///
/// # Panics
/// When it has not been built.
pub fn packaged(name: &str) -> PathBuf {
    let archive = cache::dir().join("images").join(name).join("image.tar");
    assert!(archive.is_file(), "{} is missing; run `cargo xtask images {name}`", archive.display());
    archive
}

/// The C library loads it when a thread ends, so `ldd` does not show it.
const LOADED_AT_THREAD_EXIT: &str = "/lib/x86_64-linux-gnu/libgcc_s.so.1";

/// A layer with programs of this machine, each with its path here and in the image, and with all libraries that they need.
///
/// # Panics
/// When one of them does not exist.
pub fn programs_layer(programs: &[(&str, &str)]) -> LayerBuilder {
    let mut layer = LayerBuilder::default();
    let mut libraries = BTreeSet::from([LOADED_AT_THREAD_EXIT.to_owned()]);
    for (path, name) in programs {
        let content = fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}; run `cargo xtask packages test`"));
        layer = layer.file(name, &content, 0o755).expect("the layer has room");
        libraries.extend(libraries_of(path));
    }
    for library in libraries {
        let content = fs::read(&library).unwrap_or_else(|error| panic!("{library}: {error}"));
        layer = layer.file(library.trim_start_matches('/'), &content, 0o755).expect("the layer has room");
    }
    layer
}

/// The paths of the shared libraries that a program loads, and that of the loader itself.
fn libraries_of(program: &str) -> Vec<String> {
    let output = Command::new("ldd").arg(program).output().expect("ldd runs");
    let lines = String::from_utf8_lossy(&output.stdout).into_owned();
    lines.lines().filter_map(|line| line.split_whitespace().find(|word| word.starts_with('/')).map(str::to_owned)).collect()
}

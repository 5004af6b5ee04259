//! Turns a directory into a container image with one layer.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::process;

/// Writes an image as an archive in the format of `docker save`. `fill` creates its files in an empty directory. `defaults` is
/// the `config` of the OCI image specification.
///
/// # Errors
/// When `fill` fails, or a file cannot be written.
pub fn write(file: &Path, reference: &str, defaults: &Value, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let dir = file.with_extension("unpacked");
    if dir.exists() {
        fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    }
    let root = dir.join("root");
    fs::create_dir_all(&root).with_context(|| format!("cannot create {}", root.display()))?;
    fill(&root)?;
    archive(&dir.join("layer.tar"), &root, &["."])?;
    let layer = sha256(&dir.join("layer.tar"))?;
    fs::write(dir.join("config.json"), configuration(&layer, std::env::consts::ARCH, defaults).to_string())?;
    let manifest = json!([{"Config": "config.json", "RepoTags": [reference], "Layers": ["layer.tar"]}]);
    fs::write(dir.join("manifest.json"), manifest.to_string())?;
    fs::remove_dir_all(&root)?;
    archive(file, &dir, &["manifest.json", "config.json", "layer.tar"])?;
    Ok(fs::remove_dir_all(&dir)?)
}

/// In the archive, root owns all files and everybody can read them.
fn archive(file: &Path, dir: &Path, entries: &[&str]) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--mode=a+rX", "-cf"]).arg(file).arg("-C").arg(dir);
    process::run(tar.args(entries))
}

/// The hexadecimal SHA-256 of a file.
fn sha256(file: &Path) -> Result<String> {
    let line = process::output(Command::new("sha256sum").arg(file))?;
    let digest = line.split_whitespace().next().unwrap_or_default().to_owned();
    ensure!(digest.len() == 64, "sha256sum printed `{line}`");
    Ok(digest)
}

/// The image's configuration, as in the OCI image specification. Architectures have Go's names there.
fn configuration(layer: &str, architecture: &str, defaults: &Value) -> Value {
    let architecture = match architecture {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    json!({
        "architecture": architecture,
        "os": "linux",
        "config": defaults,
        "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer}")]},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configuration_names_the_layer_and_gos_architecture() {
        let configuration = configuration("ab", "x86_64", &json!({}));
        assert_eq!(configuration["architecture"], "amd64");
        assert_eq!(configuration["rootfs"]["diff_ids"], json!(["sha256:ab"]));
    }
}

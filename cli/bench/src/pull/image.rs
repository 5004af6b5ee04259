//! An image like an application's: a few layers of unequal size, many small files and some large ones.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use rand::{Rng, SeedableRng, rngs::SmallRng};
use serde_json::Value;
use trireme_containers::image::build::{ImageBuilder, LayerBuilder};
use trireme_output::say;

const LAYER_PERCENTS: [usize; 5] = [15, 5, 50, 25, 5];
/// The sizes of a directory's files, each with its count. 500 MB are about 15,000 files.
const DIR_CONTENT: [(usize, usize); 3] = [(4_000, 130), (50_000, 19), (3_500_000, 1)];

/// Builds the image, pushes it and returns its reference.
pub fn publish(dir: &Path, registry: &str, megabytes: usize) -> Result<String> {
    let mut random = SmallRng::seed_from_u64(1);
    let mut image = ImageBuilder::default();
    for (number, percent) in LAYER_PERCENTS.into_iter().enumerate() {
        image = image.layer(layer(&format!("layer-{number}"), megabytes * 10_000 * percent, &mut random)?);
    }
    let layout = dir.join("layout");
    image.write_layout(&layout, "app")?;
    let compressed_bytes = push(&layout, &format!("http://{registry}/v2/app"))?;
    say!("An image of {megabytes} MB in {} layers, {} MB with gzip.", LAYER_PERCENTS.len(), compressed_bytes / 1_000_000);
    Ok(format!("{registry}/app:1"))
}

fn layer(name: &str, mut missing_bytes: usize, random: &mut SmallRng) -> Result<Vec<u8>> {
    let mut layer = LayerBuilder::default().dir(name, 0o755)?;
    let mut dirs = 0;
    while missing_bytes > 0 {
        dirs += 1;
        layer = layer.dir(&format!("{name}/{dirs}"), 0o755)?;
        let sizes = DIR_CONTENT.into_iter().flat_map(|(bytes, count)| std::iter::repeat_n(bytes, count));
        for (number, bytes) in sizes.enumerate() {
            let bytes = bytes.min(missing_bytes);
            missing_bytes -= bytes;
            layer = layer.file(&format!("{name}/{dirs}/{number}"), &content(bytes, random), 0o644)?;
        }
    }
    Ok(layer.finish()?)
}

/// Compresses about as well as programs do: eight random bytes, then sixteen that have occurred shortly before.
fn content(bytes: usize, random: &mut SmallRng) -> Vec<u8> {
    let mut content = vec![0; 16];
    while content.len() < bytes {
        let value = random.next_u64();
        let earlier = (content.len() - 16).saturating_sub(value as usize % 4096);
        content.extend_from_slice(&value.to_le_bytes());
        content.extend_from_within(earlier..earlier + 16);
    }
    content.truncate(bytes);
    content
}

/// Returns the size of all blobs.
fn push(layout: &Path, repository: &str) -> Result<u64> {
    let put = |digest: &str, media_type: &str, url: &str| {
        let file = layout.join("blobs").join(digest.replace(':', "/"));
        curl(&["--upload-file", &file.to_string_lossy(), "--header", &format!("Content-Type: {media_type}"), url])
    };
    let mut bytes = 0;
    for blob in fs::read_dir(layout.join("blobs/sha256"))? {
        let blob = blob?;
        bytes += blob.metadata()?.len();
        let digest = format!("sha256:{}", blob.file_name().display());
        let upload = curl(&["--request", "POST", &format!("{repository}/blobs/uploads/")])?;
        put(&digest, "application/octet-stream", &format!("{upload}&digest={digest}"))?;
    }
    let index: Value = serde_json::from_slice(&fs::read(layout.join("index.json"))?)?;
    let manifest = index["manifests"][0]["digest"].as_str().context("the layout has no manifest")?;
    put(manifest, "application/vnd.oci.image.manifest.v1+json", &format!("{repository}/manifests/1"))?;
    Ok(bytes)
}

/// Returns the response's `Location`.
fn curl(arguments: &[&str]) -> Result<String> {
    let options = ["--silent", "--show-error", "--fail", "--noproxy", "*", "--write-out", "%header{location}"];
    let output = Command::new("curl").args(options).args(arguments).output().context("cannot run curl")?;
    ensure!(output.status.success(), "cannot push the image: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

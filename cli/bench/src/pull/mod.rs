//! Measures how long the pull of a large image takes, with the embedded runtime's store and with containerd, from the same
//! registry.

mod image;
mod servers;

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use trireme_containers::{
    files::remove_tree,
    image::{ImageStore, RegistryOptions},
    runtime::Runtime,
};
use trireme_output::say;

use self::servers::{start_containerd, start_registry};
use crate::{
    memory::peak_resident_kib,
    stopwatch::{median, now},
};

#[derive(Debug, Args)]
pub struct PullArgs {
    /// The size of the image's files.
    #[arg(long, value_name = "MB", default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..=4000))]
    megabytes: u16,
    /// How many times Trireme and containerd each pull the image.
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The registry's port.
    #[arg(long, value_name = "PORT", default_value_t = 22500)]
    port: u16,
}

#[derive(Debug, Args)]
pub struct PullOnceArgs {
    store: PathBuf,
    reference: String,
}

/// Measures, and prints the medians.
///
/// # Errors
/// When docker-registry or containerd is missing, or a pull fails. Needs root.
pub fn run(args: &PullArgs) -> Result<()> {
    let dir = std::env::temp_dir().join(format!("trireme-bench-pull-{}", std::process::id()));
    std::fs::create_dir(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let measured = tokio::runtime::Runtime::new()?.block_on(measure(args, &dir));
    remove_tree(&dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    measured
}

async fn measure(args: &PullArgs, dir: &Path) -> Result<()> {
    let registry = format!("127.0.0.1:{}", args.port);
    let _registry = start_registry(dir, &registry).await?;
    let reference = image::publish(dir, &registry, args.megabytes.into())?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    let mut theirs_flushed = Vec::new();
    let mut peak_kib = 0;
    for _ in 0..args.rounds {
        nix::unistd::sync();
        let started = now();
        peak_kib = peak_kib.max(pull_in_new_process(&dir.join("store"), &reference)?);
        ours.push(started.elapsed());
        remove_tree(&dir.join("store"))?;

        let (mut process, containerd) = start_containerd(&dir.join("containerd")).await?;
        nix::unistd::sync();
        let started = now();
        containerd.pull_image(&reference, &[]).await.context("containerd cannot pull")?;
        theirs.push(started.elapsed());
        nix::unistd::sync();
        theirs_flushed.push(started.elapsed());
        process.kill().await?;
        remove_tree(&dir.join("containerd"))?;
    }
    say!("Trireme, flushed to disk: {:.2} s, at most {} MiB of memory", median_seconds(&ours), peak_kib.div_ceil(1024));
    for (name, times) in [("containerd", &theirs), ("containerd, flushed to disk", &theirs_flushed)] {
        say!(
            "{name}: {:.2} s; Trireme takes {:.2} times as long",
            median_seconds(times),
            median_seconds(&ours) / median_seconds(times)
        );
    }
    Ok(())
}

fn median_seconds(times: &[Duration]) -> f64 {
    median(times).unwrap_or_default().as_secs_f64()
}

/// Returns the peak of its memory, in KiB.
fn pull_in_new_process(store: &Path, reference: &str) -> Result<u64> {
    let output = Command::new(std::env::current_exe()?).args(["bench", "pull-once"]).arg(store).arg(reference).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().parse()?)
}

/// Pulls, and prints the peak of this process's memory in KiB.
///
/// # Errors
/// When the pull fails.
pub fn pull_once(args: &PullOnceArgs) -> Result<()> {
    let store = ImageStore::open(&args.store, "bench")?;
    tokio::runtime::Runtime::new()?.block_on(store.pull(&RegistryOptions::default(), &args.reference, &[]))?;
    say!("{}", peak_resident_kib(std::process::id().into())?);
    Ok(())
}

//! Profile-guided optimization: builds the binary with counters, runs its benchmarks, and builds it again with their counts. The
//! compiler then keeps the code of a request together, so that it needs less of the processor's caches.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::Value;

use crate::{packages, process, workspace};

/// The counters live in a mapped file (`%c`), because masters end without exit handlers, or are killed.
const COUNTS_FILE: &str = "%p%c.profraw";
const COUNT_IN_FILE: &str = "-Cllvm-args=-runtime-counter-relocation";
/// The mapped file has no room for the targets of indirect calls. Both builds must agree on that.
const NO_VALUE_PROFILES: &str = "-Cllvm-args=-disable-vp";

const API_TRAINING: &str =
    "--rounds 1 --seconds 2 --objects 2000 --clients 1,64 --watchers 1,100 --pods 2000 --lists 2 --listers 4 --roles 200";
const STORE_TRAINING: &str = "--rounds 1 --seconds 1";
const SCHEDULER_TRAINING: &str = "--nodes 500 --pods 1000";
const SCALE_TRAINING: &str = "--nodes 60 --pods 1500 --churn-rate 20 --churn-seconds 10 --node-grace-seconds 15";
/// Not the default, so that a local cluster may run at the same time.
const PORT_BASE: &str = "25443";

#[derive(Debug, Args)]
pub struct PgoArgs {
    /// A directory for both builds and the profile. The result is `trireme` in it.
    dir: PathBuf,
    /// The arguments of cargo that build the binary in the profile `dist`.
    #[arg(last = true, required = true)]
    build: Vec<String>,
}

/// # Errors
/// When a build or a benchmark fails, or `llvm-profdata` cannot be installed.
pub fn run(args: &PgoArgs) -> Result<()> {
    let merger = llvm_profdata()?;
    let dir = std::path::absolute(&args.dir)?;
    let counts = dir.join("counts");
    let profile = dir.join("merged.profdata");

    eprintln!("Step 1 of 3: building with counters");
    let counting = build(args, &dir.join("counting"), &["-Cprofile-generate", COUNT_IN_FILE])?;

    eprintln!("Step 2 of 3: running the benchmarks");
    if counts.exists() {
        fs::remove_dir_all(&counts).with_context(|| format!("cannot delete {}", counts.display()))?;
    }
    let cluster = std::env::temp_dir().join(format!("trireme-pgo-{}", std::process::id()));
    Training { binary: counting, counts: counts.clone(), cluster }.run(&dir.join("scale"))?;
    // Functions that never ran, such as those for real containers, get no profile. With counts of 0 they would be optimized for
    // size.
    process::run(Command::new(merger).args(["merge", "--sparse", "--output"]).arg(&profile).arg(&counts))?;
    fs::remove_dir_all(&counts).with_context(|| format!("cannot delete {}", counts.display()))?;

    eprintln!("Step 3 of 3: building with the profile");
    let optimized = build(args, &dir.join("optimized"), &[&format!("-Cprofile-use={}", profile.display())])?;
    fs::copy(&optimized, dir.join("trireme")).with_context(|| format!("cannot copy {}", optimized.display()))?;
    Ok(())
}

/// Finds or installs the tool that merges counts. Their format changes with the version of LLVM.
fn llvm_profdata() -> Result<PathBuf> {
    let libraries = process::output(workspace::rustc().args(["--print", "target-libdir"]))?;
    let of_rustup = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    if of_rustup.is_file() {
        return Ok(of_rustup);
    }
    let version = workspace::rustc_fact("LLVM version")?;
    let major = version.split('.').next().unwrap_or_default();
    let program = format!("llvm-profdata-{major}");
    packages::provide_program(&program, &format!("llvm-{major}"))
        .with_context(|| format!("{program} is missing; `rustup component add llvm-tools` brings it, too"))
}

/// Returns the path of the binary.
fn build(args: &PgoArgs, target_dir: &Path, flags: &[&str]) -> Result<PathBuf> {
    // With a named target, build scripts and macros do not get the flags.
    let target = workspace::host_triple()?;
    let own_flags = std::env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<&str> = own_flags.split_whitespace().chain(flags.iter().copied()).chain([NO_VALUE_PROFILES]).collect();
    let mut cargo = workspace::cargo();
    cargo.args(&args.build).args(["--target", &target, "--target-dir"]).arg(target_dir);
    process::run(cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")))?;
    Ok(target_dir.join(target).join("dist/trireme"))
}

/// Reads the output of `trireme up` until the cluster is ready.
fn wait_until_ready(up: &mut Child) -> Result<()> {
    let output = BufReader::new(up.stdout.as_mut().context("the output of `trireme up` is not piped")?);
    let is_ready = output.lines().map_while(Result::ok).any(|line| line.starts_with("Ready in"));
    ensure!(is_ready, "`trireme up` failed");
    Ok(())
}

/// Runs every benchmark that needs no root, at a small size.
struct Training {
    binary: PathBuf,
    counts: PathBuf,
    cluster: PathBuf,
}

impl Training {
    fn run(&self, scale_report: &Path) -> Result<()> {
        // Without `--detach`, so that Ctrl-C stops the cluster, too.
        let mut up = self.of_cluster(&format!("up --nodes 0 --runtime hollow --netns none --port-base {PORT_BASE}"));
        let mut up = up.stdout(Stdio::piped()).spawn().context("cannot run `trireme up`")?;
        let trained = wait_until_ready(&mut up).and_then(|()| self.drive_masters());
        let deleted = process::output(&mut self.of_cluster("down --purge"));
        trained.and(deleted)?;
        up.wait().context("cannot wait for `trireme up`")?;
        process::output(&mut self.trireme(&format!("bench scheduler {SCHEDULER_TRAINING}")))?;
        self.drive_hollow_cluster(scale_report)
    }

    fn drive_masters(&self) -> Result<()> {
        let exports = process::output(&mut self.of_cluster("status --etcdctl-env"))?;
        let flag = |name: &str| {
            let prefix = format!("export ETCDCTL_{}=", name.to_uppercase());
            let value = exports.lines().find_map(|line| line.strip_prefix(&prefix));
            value.map(|value| format!("--{name}={value}")).with_context(|| format!("`trireme status` does not print {prefix}"))
        };
        let credentials = [flag("cacert")?, flag("cert")?, flag("key")?];
        let status: Value = serde_json::from_str(&process::output(&mut self.of_cluster("status --output json"))?)?;
        let addresses = status["masters"].as_array().into_iter().flatten().filter_map(|master| master["api"].as_str());
        let servers = addresses.map(|address| format!("--server=https://{address}"));
        process::output(self.trireme(&format!("bench api {API_TRAINING}")).args(&credentials).args(servers))?;
        process::output(self.trireme(&format!("bench store {STORE_TRAINING}")).args(&credentials).arg(flag("endpoints")?))?;
        Ok(())
    }

    fn drive_hollow_cluster(&self, report: &Path) -> Result<()> {
        let mut command = self.trireme(&format!("bench scale {SCALE_TRAINING} --port-base {PORT_BASE} --output json --report"));
        // The exit code also says whether the SLO held, which a binary with counters need not achieve.
        let output = command.arg(report).stderr(Stdio::inherit()).output().context("cannot run `trireme bench scale`")?;
        let results: Value = serde_json::from_slice(&output.stdout).context("`trireme bench scale` printed no report")?;
        ensure!(results["error"].is_null(), "`trireme bench scale` failed: {}", results["error"]);
        Ok(())
    }

    fn trireme(&self, words: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(words.split(' ')).env("LLVM_PROFILE_FILE", self.counts.join(COUNTS_FILE));
        command
    }

    fn of_cluster(&self, words: &str) -> Command {
        let mut command = self.trireme(words);
        command.arg("--data-dir").arg(&self.cluster);
        command
    }
}

//! The cache for RocksDB's archive. It is compiled once for a machine, and every clone and every target directory uses it.
//!
//! `librocksdb-sys` uses an existing archive in `ROCKSDB_LIB_DIR` instead of compiling. This task makes that archive
//! (`compile.rs`) in a directory whose name depends on the sources, the compiler and the flags.

mod compile;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use clap::Args;
use serde_json::Value;

use crate::{process, workspace};

const PACKAGE: &str = "librocksdb-sys";
const ARCHIVE: &str = "librocksdb.a";

/// The processor instructions that the C++ compiler may use, by the prefix of the target triple. RocksDB checks every record and
/// block with CRC-32C. These instructions, which every x86-64 processor since 2010 has, need a tenth of the time of a software
/// implementation. `trireme` checks at its start that the processor has them (`processor.rs`).
const INSTRUCTIONS: [(&str, &str); 1] = [("x86_64-", "-msse4.2 -mpclmul")];

#[derive(Debug, Args)]
pub struct RocksdbArgs {
    /// Print the directory of the archive, but do not compile it.
    #[arg(long)]
    pub print_dir: bool,
}

/// Everything that determines the content of the archive.
struct Recipe {
    /// The version of `librocksdb-sys`. RocksDB's version follows the `+`.
    version: String,
    /// See [`compile::method`].
    method: String,
    /// The first line of `c++ --version`.
    compiler: String,
    /// The target triple.
    target: String,
    /// The flags for the C++ compiler: ours, then the user's.
    flags: String,
}

/// Compiles the archive unless it exists, and prints its directory.
///
/// # Errors
/// When there is no C++ compiler, RocksDB does not compile, or the cache directory cannot be written.
pub fn run(args: &RocksdbArgs) -> Result<()> {
    let target = workspace::host_triple()?;
    let compiler = PathBuf::from(std::env::var_os("CXX").unwrap_or_else(|| "c++".into()));
    let dir = if args.print_dir { locate(&target, &compiler)?.0 } else { provide(&target, &compiler)? };
    println!("{}", dir.display());
    Ok(())
}

/// The directory of the archive that this compiler makes for this target triple. Compiles the archive unless it exists.
///
/// # Errors
/// As for [`run`].
pub fn provide(target: &str, compiler: &Path) -> Result<PathBuf> {
    let (dir, metadata) = locate(target, compiler)?;
    ensure_archive(&dir, &metadata, target, compiler)?;
    Ok(dir)
}

/// The directory of an archive, and the output of `cargo metadata`, which names the sources.
fn locate(target: &str, compiler: &Path) -> Result<(PathBuf, Value)> {
    let metadata = workspace::metadata(&["--filter-platform", target])?;
    let dir = workspace::cache()?.join("rocksdb").join(recipe(&metadata, target, compiler)?.key());
    Ok((dir, metadata))
}

fn recipe(metadata: &Value, target: &str, compiler: &Path) -> Result<Recipe> {
    let version = find_package(metadata, PACKAGE)?["version"].as_str().unwrap_or_default().to_owned();
    let described = process::output(Command::new(compiler).arg("--version"));
    let described = described.context("RocksDB needs a C++ compiler; install one (package g++)")?;
    let compiler = described.lines().next().unwrap_or_default().to_owned();
    Ok(Recipe { version, method: compile::method(), compiler, target: target.to_owned(), flags: cxx_flags(target) })
}

/// The flags for the C++ compiler. The user's come last, so that they override ours.
fn cxx_flags(target: &str) -> String {
    let ours = INSTRUCTIONS.iter().filter(|(start, _)| target.starts_with(start)).map(|(_, flags)| (*flags).to_owned());
    ours.chain(std::env::var("CXXFLAGS").ok()).collect::<Vec<_>>().join(" ")
}

/// A package in the output of `cargo metadata`.
fn find_package<'a>(metadata: &'a Value, name: &str) -> Result<&'a Value> {
    let mut packages = metadata["packages"].as_array().into_iter().flatten();
    packages.find(|package| package["name"] == name).with_context(|| format!("no crate of the workspace uses {name}"))
}

/// The directory into which cargo has unpacked a package.
fn package_dir(metadata: &Value, name: &str) -> Result<PathBuf> {
    let manifest = find_package(metadata, name)?["manifest_path"].as_str().map(Path::new);
    let dir = manifest.and_then(Path::parent).with_context(|| format!("cargo metadata does not contain the path of {name}"))?;
    Ok(dir.to_owned())
}

impl Recipe {
    /// A directory name. Different recipes have different names.
    fn key(&self) -> String {
        let text = [&self.version, &self.method, &self.compiler, &self.target, &self.flags].map(String::as_str).join("\0");
        format!("{}-{:016x}", self.version.replace('+', "-"), fnv1a(text.as_bytes()))
    }
}

/// FNV-1a, 64 bits. The standard library's hasher may change between versions.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3))
}

/// Compiles the archive unless it exists. Other processes wait for the one that compiles.
fn ensure_archive(dir: &Path, metadata: &Value, target: &str, compiler: &Path) -> Result<()> {
    let archive = dir.join(ARCHIVE);
    if archive.is_file() {
        return Ok(());
    }
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let lock = File::create(dir.join("lock")).with_context(|| format!("cannot write in {}", dir.display()))?;
    lock.lock().with_context(|| format!("cannot lock {}", dir.display()))?;
    if archive.is_file() {
        return Ok(());
    }
    eprintln!("Compiling RocksDB, once for this machine: about 4 minutes on two cores. The archive goes to {}.", dir.display());
    let sources = compile::Sources {
        librocksdb_sys: package_dir(metadata, PACKAGE)?,
        lz4_sys: package_dir(metadata, "lz4-sys")?,
        zstd_sys: package_dir(metadata, "zstd-sys")?,
    };
    let build_dir = dir.join("build");
    let flags = cxx_flags(target);
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let built = compile::compile(&sources, &build_dir, compiler, &flags).context("RocksDB does not compile")?;
    // The archive gets its final name only when it is complete.
    fs::rename(&built, &archive).with_context(|| format!("cannot move {} to {}", built.display(), archive.display()))?;
    fs::remove_dir_all(&build_dir).with_context(|| format!("cannot delete {}", build_dir.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn recipe() -> Recipe {
        Recipe {
            version: "0.19.0+11.8.1".into(),
            method: "-O2".into(),
            compiler: "c++ 12.2.0".into(),
            target: "x86_64-unknown-linux-gnu".into(),
            flags: String::new(),
        }
    }

    #[test]
    fn different_recipes_have_different_keys() {
        let key = recipe().key();
        assert_eq!(key, recipe().key());
        assert!(key.starts_with("0.19.0-11.8.1-"), "{key}");
        let others = [
            Recipe { version: "0.19.1+11.8.2".into(), ..recipe() },
            Recipe { method: "-O3".into(), ..recipe() },
            Recipe { compiler: "c++ 13.1.0".into(), ..recipe() },
            Recipe { target: "aarch64-unknown-linux-gnu".into(), ..recipe() },
            Recipe { flags: "-march=native".into(), ..recipe() },
        ];
        for other in others {
            assert_ne!(other.key(), key);
        }
    }

    #[test]
    fn the_hash_is_fnv_1a() {
        // Test vectors of the FNV reference.
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
    }

    #[test]
    fn packages_are_found_in_the_metadata() {
        let metadata = json!({"packages": [
            {"name": "zstd-sys", "version": "1", "manifest_path": "/crates/zstd-sys-1/Cargo.toml"},
            {"name": PACKAGE, "version": "0.19.0+11.8.1", "manifest_path": "/crates/librocksdb-sys/Cargo.toml"},
        ]});
        assert_eq!(find_package(&metadata, PACKAGE).unwrap()["version"], "0.19.0+11.8.1");
        assert_eq!(package_dir(&metadata, "zstd-sys").unwrap(), Path::new("/crates/zstd-sys-1"));
        assert_eq!(find_package(&metadata, "lz4-sys").unwrap_err().to_string(), "no crate of the workspace uses lz4-sys");
    }

    #[test]
    fn an_existing_archive_is_not_compiled_again() {
        let dir = std::env::temp_dir().join(format!("trireme-xtask-rocksdb-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join(ARCHIVE), "existing").unwrap();
        ensure_archive(&dir, &Value::Null, "x86_64-unknown-linux-gnu", Path::new("false")).unwrap();
        assert_eq!(fs::read_to_string(dir.join(ARCHIVE)).unwrap(), "existing");
        fs::remove_dir_all(&dir).unwrap();
    }
}

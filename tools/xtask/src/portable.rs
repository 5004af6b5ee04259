//! Runs cargo with compilers whose programs run on every distribution that Trireme supports, for either processor.
//!
//! The compilers come from conda-forge. They link against glibc 2.28, whatever this machine has. The C++ library goes into the
//! program, because RHEL 9's C++ library is older than RocksDB's compiler.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};

use crate::{packages, process, rocksdb, workspace};

const TOOLS: [&str; 7] = [
    "rust=1.94.0",
    "rust-std-aarch64-unknown-linux-gnu=1.94.0",
    "gxx_impl_linux-64=15.2",
    "gxx_impl_linux-aarch64=15.2",
    "sysroot_linux-64=2.28",
    "sysroot_linux-aarch64=2.28",
    "patchelf=0.19",
];

#[derive(Debug, Args)]
pub struct PortableArgs {
    /// The processor to build for. Programs for another one than this machine's run under qemu.
    #[arg(value_enum)]
    pub processor: Processor,
    /// The arguments for cargo, such as `build --bin trireme`.
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub cargo: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Processor {
    #[value(name = "x86_64")]
    X86_64,
    Aarch64,
}

impl Processor {
    /// As `uname -m`, Rust and rpm write it.
    pub fn name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Aarch64 => "aarch64",
        }
    }

    pub fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Aarch64 => "arm64",
        }
    }

    pub fn triple(self) -> String {
        format!("{}-unknown-linux-gnu", self.name())
    }

    fn is_this_machines(self) -> bool {
        self.name() == env::consts::ARCH
    }
}

/// The installed compilers.
pub struct Toolchain {
    dir: PathBuf,
}

impl Toolchain {
    /// Installs them into the cache, unless they are there.
    pub fn provide() -> Result<Self> {
        let dir = workspace::cache()?.join("portable");
        workspace::install_once(&dir, &TOOLS.join(" "), |dir| {
            process::find_program("micromamba").context("the compilers come from conda-forge; install micromamba")?;
            let mut create = Command::new("micromamba");
            process::run(create.args(["create", "--quiet", "--yes", "--channel", "conda-forge", "--prefix"]).arg(dir).args(TOOLS))
        })?;
        Ok(Self { dir })
    }

    pub fn program(&self, name: &str) -> PathBuf {
        self.dir.join("bin").join(name)
    }

    fn program_for(&self, processor: Processor, name: &str) -> PathBuf {
        self.program(&format!("{}-conda-linux-gnu-{name}", processor.name()))
    }

    /// Where the C++ compiler finds a library.
    fn library(&self, processor: Processor, name: &str) -> Result<PathBuf> {
        let path = process::output(Command::new(self.program_for(processor, "g++")).arg(format!("-print-file-name={name}")))?;
        fs::canonicalize(path.trim()).with_context(|| format!("the compiler for {} has no {name}", processor.name()))
    }

    /// A directory with the C++ library as an archive alone. A linker that looks there first takes it for `-lstdc++`.
    fn static_cxx_library(&self, processor: Processor) -> Result<PathBuf> {
        let dir = self.dir.join("static").join(processor.name());
        let link = dir.join("libstdc++.a");
        if !link.exists() {
            fs::create_dir_all(&dir)?;
            std::os::unix::fs::symlink(self.library(processor, "libstdc++.a")?, link)?;
        }
        Ok(dir)
    }

    /// The words before a program of this processor, which run it under qemu and with glibc 2.28.
    pub fn emulator(&self, processor: Processor) -> Result<Vec<String>> {
        let qemu = packages::provide_program(&format!("qemu-{}", processor.name()), "qemu-user")?;
        let root = self.dir.join(format!("{}-conda-linux-gnu/sysroot", processor.name()));
        let unwinder = self.library(processor, "libgcc_s.so.1")?;
        // Otherwise the loader would find this machine's C library.
        let libraries = format!("LD_LIBRARY_PATH={}/lib64:{}", root.display(), unwinder.parent().unwrap_or(&root).display());
        Ok(vec![text(&qemu), "-L".into(), text(&root), "-E".into(), libraries])
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Runs cargo. What it builds is in the directory of the processor's triple, below the target directory.
///
/// # Errors
/// When the compilers cannot be installed, or cargo fails.
pub fn run(args: &PortableArgs) -> Result<()> {
    let toolchain = Toolchain::provide()?;
    let processor = args.processor;
    let triple = processor.triple();
    let mut cargo = Command::new(toolchain.program("cargo"));
    cargo.current_dir(workspace::root()).env("RUSTC", toolchain.program("rustc")).env("CARGO_BUILD_TARGET", &triple);
    // Name the compilers of every processor. All builds share the procedural macros, which are compiled for this machine and
    // depend on C code. Cargo compiles those again, and all that uses them, whenever one of these variables changes.
    for &target in Processor::value_variants() {
        for (variable, program) in [("CC", "gcc"), ("CXX", "g++"), ("AR", "ar")] {
            cargo.env(format!("{variable}_{}", target.triple()), toolchain.program_for(target, program));
        }
    }
    let archive = rocksdb::provide(&triple, &toolchain.program_for(processor, "g++"))?;
    cargo.env("ROCKSDB_LIB_DIR", archive).env("ROCKSDB_STATIC", "1");
    let linker = format!("-Clinker={}", toolchain.program_for(processor, "gcc").display());
    let cxx_library = format!("-Lnative={}", toolchain.static_cxx_library(processor)?.display());
    cargo.env("CARGO_ENCODED_RUSTFLAGS", [linker, cxx_library].join("\x1f"));
    if !processor.is_this_machines() {
        cargo.arg("--config").arg(format!("target.{triple}.runner = {:?}", toolchain.emulator(processor)?));
    }
    // The wrapper says why this Rust will do.
    cargo.env("RUSTC_WRAPPER", workspace::root().join("tools/xtask/portable/rustc-wrapper.sh"));
    process::run(cargo.args(&args.cargo[..1]).arg("--ignore-rust-version").args(&args.cargo[1..]))
}

//! The files that every package has: the binary, completions, manual pages and licences.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};

use super::licences;
use crate::{
    portable::{Processor, Toolchain},
    process, workspace,
};

const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/trireme"),
    ("fish", "share/fish/vendor_completions.d/trireme.fish"),
    ("zsh", "share/zsh/site-functions/_trireme"),
];

/// Puts them below `prefix`, which stands for `/usr`.
pub fn gather(toolchain: &Toolchain, processor: Processor, binary: &Path, prefix: &Path) -> Result<()> {
    let packed = prefix.join("bin/trireme");
    fs::create_dir_all(prefix.join("bin")).with_context(|| format!("cannot make {}", prefix.display()))?;
    fs::copy(binary, &packed).with_context(|| format!("cannot copy {}", binary.display()))?;
    // conda-forge's compilers make programs look for libraries in the builder's cache.
    process::run(Command::new(toolchain.program("patchelf")).arg("--remove-rpath").arg(&packed))?;

    // Under qemu also for this machine's processor, which shows that the binary needs no newer libraries than it claims.
    let emulator = toolchain.emulator(processor)?;
    let trireme = || {
        let mut command = Command::new(&emulator[0]);
        command.args(&emulator[1..]).arg(&packed);
        command
    };
    for (shell, path) in COMPLETIONS {
        write(&prefix.join(path), &process::output(trireme().args(["completion", shell]))?)?;
    }
    process::run(trireme().arg("manual").arg(prefix.join("share/man/man1")))?;
    process::run(Command::new("gzip").args(["--best", "--no-name", "--recursive"]).arg(prefix.join("share/man")))?;

    write(&prefix.join("share/doc/trireme/copyright"), &fs::read_to_string(workspace::root().join("LICENSE"))?)?;
    write(&prefix.join("share/doc/trireme/libraries"), &licences::of_libraries(processor)?)?;
    let of_console = fs::read_to_string(workspace::root().join("console/bundle/THIRD-PARTY-LICENCES.txt"))?;
    write(&prefix.join("share/doc/trireme/console-libraries"), &of_console)?;
    open_to_all(prefix)
}

pub fn write(path: &Path, text: &str) -> Result<()> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, text));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// Gives the usual modes, whatever the builder's umask is.
pub fn open_to_all(dir: &Path) -> Result<()> {
    process::run(Command::new("chmod").args(["--recursive", "u=rwX,go=rX"]).arg(dir))
}

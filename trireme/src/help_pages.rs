//! `trireme completion` and `trireme manual`: what shells and `man` know about the commands.

use std::path::Path;

use anyhow::{Context, Result};
use clap_complete::Shell;

use crate::cli;

/// The generators would offer hidden commands too.
fn visible() -> clap::Command {
    let all = cli::definition();
    let commands = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let about = all.get_about().cloned().unwrap_or_default();
    clap::Command::new("trireme").version(env!("CARGO_PKG_VERSION")).about(about).subcommands(commands)
}

pub fn print_completions(shell: Shell) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut visible(), "trireme", &mut script);
    trireme_output::print(format_args!("{}", String::from_utf8_lossy(&script)));
}

pub fn write_manual(dir: &Path) -> Result<()> {
    let written = std::fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(visible(), dir));
    written.with_context(|| format!("cannot write to {}", dir.display()))
}

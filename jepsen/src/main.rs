//! The binary `trireme-jepsen`; see [`trireme_jepsen::cli`].

use std::process::ExitCode;

use clap::Parser;
use trireme_jepsen::cli::Cli;

trireme_simulator::intercept_libc!();

/// As in the product. A simulation runs all of its code.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    Cli::parse().run().unwrap_or_else(|error| {
        eprintln!("trireme-jepsen: {error:#}");
        ExitCode::from(2)
    })
}

//! The binary `trireme-jepsen`; see [`trireme_jepsen::cli`].

use std::process::ExitCode;

use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use trireme_jepsen::cli::Cli;

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let interrupt = CancellationToken::new();
    match listen(interrupt.clone()) {
        Ok(()) => {}
        Err(error) => return fail(&error.into()),
    }
    cli.run(interrupt).await.unwrap_or_else(|error| fail(&error))
}

fn fail(error: &anyhow::Error) -> ExitCode {
    eprintln!("trireme-jepsen: {error:#}");
    ExitCode::from(2)
}

/// The first signal stops a run and cleans up. The second one exits at once, and the next run cleans up.
fn listen(interrupt: CancellationToken) -> std::io::Result<()> {
    for kind in [SignalKind::interrupt(), SignalKind::terminate()] {
        let mut signals = signal(kind)?;
        let interrupt = interrupt.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if interrupt.is_cancelled() {
                    std::process::exit(130);
                }
                eprintln!("Interrupted. Stopping all processes.");
                interrupt.cancel();
            }
        });
    }
    Ok(())
}

//! `trireme store`: compares what the masters hold, checks a stopped master's disk, and compacts the history.

mod args;
mod compact;
mod hash;
mod verify;

use anyhow::Result;

pub use self::args::StoreArgs;
use self::args::StoreCommand;

pub async fn run(args: StoreArgs) -> Result<()> {
    match args.command {
        StoreCommand::Hash(args) => hash::run(&args).await,
        StoreCommand::Compact(args) => compact::run(&args).await,
        StoreCommand::Verify(args) => verify::run(args).await,
    }
}

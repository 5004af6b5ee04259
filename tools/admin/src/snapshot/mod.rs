//! `trireme snapshot`: saves the whole store as one portable file, and creates new clusters from it.

mod args;
mod restore;
mod save;
mod snapshot_file;
mod status;

use anyhow::Result;

pub use self::args::SnapshotArgs;
use self::args::SnapshotCommand;

pub async fn run(args: SnapshotArgs) -> Result<()> {
    match args.command {
        SnapshotCommand::Save(args) => save::run(args).await,
        SnapshotCommand::Status(args) => status::run(&args),
        SnapshotCommand::Restore(args) => restore::run(args).await,
    }
}

//! `trireme snapshot`: saves the whole store as one portable file, and creates new clusters from it.

mod args;
mod restore;
mod save;
mod snapshot_file;
mod status;

use anyhow::Result;

use self::args::SnapshotCommand;
pub use self::{
    args::{DEFAULT_BUMP_REVISION, SnapshotArgs},
    restore::Restoration,
    save::{export, save},
    snapshot_file::{Existing, verify},
};

pub async fn run(args: SnapshotArgs) -> Result<()> {
    match args.command {
        SnapshotCommand::Save(args) => save::run(args).await,
        SnapshotCommand::Status(args) => status::run(&args),
        SnapshotCommand::Restore(args) => restore::run(args).await,
    }
}

//! `trireme down`: stops the local cluster and, with `--purge`, deletes it.

use anyhow::{Context, Result};
use trireme_localcluster::{
    layout::Layout,
    spec::ClusterSpec,
    stop::{clear, purge, stop_everything},
};
use trireme_output::{confirm, say};
use trireme_primitives::plural::counted;

use crate::cli::DownArgs;

pub async fn run(args: DownArgs) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    if args.purge && !args.yes {
        confirm_purge(&layout, &spec)?;
    }
    let _lock = stop_everything(&layout, &spec).await?;
    clear(&layout, &spec).await?;
    say!("Stopped.");
    if args.purge {
        purge(&layout).with_context(|| format!("cannot delete {}", layout.root().display()))?;
        say!("Deleted {}.", layout.root().display());
    }
    Ok(())
}

fn confirm_purge(layout: &Layout, spec: &ClusterSpec) -> Result<()> {
    let masters = counted(spec.masters.len(), "master");
    let nodes = counted(spec.nodes.len(), "node");
    let dir = layout.root().display();
    confirm(&format!("This deletes {dir}: a cluster of {masters} and {nodes}, with all its objects, volumes, images and keys."))
}

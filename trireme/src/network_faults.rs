//! `trireme cut` and `heal`: breaks and repairs the network of a zone or a machine of the local cluster.

use anyhow::Result;
use trireme_localcluster::{
    control::{Cut, Request, ask},
    layout::Layout,
    process::ProcessState,
    spec::ClusterSpec,
};
use trireme_output::say;

use crate::cli::{CutArgs, HealArgs};

pub async fn cut(args: CutArgs) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    ClusterSpec::load_existing(&layout)?;
    let cut = match args.delay_ms {
        Some(millis) => Cut::Slow { millis },
        None => Cut::Lossy { percent: args.loss.unwrap_or(100), only: args.one_way },
    };
    let processes = ask(&layout, &Request::Cut { name: args.name, cut }).await?;
    for process in processes.ok_or_else(|| layout.not_running())? {
        match process.cut {
            Some(cut) if process.state == ProcessState::Paused => say!("{} {cut} (paused)", process.name),
            Some(cut) => say!("{} {cut}", process.name),
            None => say!("{} is not affected: it has a network of its own only with `up --netns masters`", process.name),
        }
    }
    Ok(())
}

pub async fn heal(args: HealArgs) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    ClusterSpec::load_existing(&layout)?;
    let processes = ask(&layout, &Request::Heal { name: args.name }).await?.ok_or_else(|| layout.not_running())?;
    if processes.is_empty() {
        say!("nothing has been cut");
    }
    for process in processes {
        say!("{} healed", process.name);
    }
    Ok(())
}

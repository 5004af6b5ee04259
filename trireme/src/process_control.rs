//! `trireme stop`, `start`, `kill`, `pause` and `resume`: acts on processes of the local cluster, or on whole zones.

use anyhow::Result;
use trireme_localcluster::{
    control::{Action, Request, ask},
    layout::Layout,
    spec::ClusterSpec,
};
use trireme_output::say;

use crate::cli::ProcessArgs;

/// Has the supervisor act on the processes, and prints what it did.
pub async fn run(args: ProcessArgs, action: Action) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    // A misspelt name must change nothing.
    for name in &args.names {
        spec.processes_named(name)?;
    }
    for name in args.names {
        let processes = ask(&layout, &Request::Act { name, action }).await?;
        for process in processes.ok_or_else(|| layout.not_running())? {
            say!("{} {}", process.name, action.done());
        }
    }
    Ok(())
}

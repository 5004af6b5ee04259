//! `trireme logs`: prints the logs of masters and nodes.

use anyhow::{Context, Result, ensure};
use clap::Args;
use futures::TryStreamExt;
use tokio::{io::AsyncWriteExt, process::Command};
use trireme_admin::installed;
use trireme_localcluster::{args::DataDirArgs, layout::Layout, spec::ClusterSpec};

use crate::{
    cluster::Cluster,
    control::messages::LogRequest,
    description::{Description, Machine},
    services::{Follow, Service, log_command, tail_command},
};

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// A machine, or a process or zone of the local cluster [default: this machine].
    pub name: Option<String>,
    /// Print only the master's log or only the node's log [default: both].
    #[arg(long, value_enum)]
    pub only: Option<Service>,
    /// How many of the last lines to print.
    #[arg(short = 'n', long, value_name = "COUNT", default_value_t = 100)]
    pub lines: u32,
    /// Keep printing new lines.
    #[arg(short, long)]
    pub follow: bool,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

impl LogsArgs {
    fn services(&self, machine: &Machine) -> Result<Vec<Service>> {
        let all = machine.role.services().iter().copied();
        let services: Vec<Service> = all.filter(|service| self.only.is_none_or(|only| only == *service)).collect();
        ensure!(!services.is_empty(), "{} is only {}", machine.name, machine.role.in_words());
        Ok(services)
    }
}

pub async fn run(args: &LogsArgs) -> Result<()> {
    let follow = if args.follow { Follow::Yes } else { Follow::No };
    if !installed::is_meant(&args.dir) {
        return print_local(args, follow).await;
    }
    let own = Description::load_existing()?.machine;
    let Some(name) = args.name.as_ref().filter(|name| **name != own.name) else {
        return print(log_command(&args.services(&own)?, args.lines, follow)).await;
    };
    let machines = Cluster::connect()?.machines().await?;
    let client = machines.iter().find(|client| client.machine.name == *name);
    let client = client.with_context(|| format!("no machine {name} has joined; `trireme status` lists them"))?;
    let request = LogRequest { services: args.services(&client.machine)?, lines: args.lines, follow: args.follow };
    let body = client.logs(&request).await.with_context(|| format!("run `trireme logs` on {name} itself"))?;
    let mut chunks = body.into_data_stream();
    let mut output = tokio::io::stdout();
    while let Some(chunk) = chunks.try_next().await? {
        match output.write_all(&chunk).await.and(output.flush().await) {
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => break,
            written => written.context("cannot write to the standard output")?,
        }
    }
    Ok(())
}

async fn print_local(args: &LogsArgs, follow: Follow) -> Result<()> {
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    let mut names = match &args.name {
        Some(name) => spec.processes_named(name)?,
        None => spec.process_names().map(str::to_owned).collect(),
    };
    let is_master = |name: &String| spec.masters.iter().any(|master| master.name == *name);
    names.retain(|name| args.only.is_none_or(|only| is_master(name) == (only == Service::Master)));
    ensure!(!names.is_empty(), "--only matches no process");
    print(tail_command(names.iter().map(|name| layout.process_log(name)), args.lines, follow)).await
}

async fn print(mut command: Command) -> Result<()> {
    let status = command.status().await.context("cannot read the logs")?;
    // It gets a signal if the reader of the output has gone.
    ensure!(status.code().is_none_or(|code| code == 0), "cannot read the logs");
    Ok(())
}

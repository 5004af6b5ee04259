//! `trireme federation`: adds clusters to the federation of a host, and takes them out.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, Subcommand};
use trireme_admin::api_args::ApiArgs;
use trireme_federation::joining::{self, Joining};
use trireme_output::say;

#[derive(Debug, Args)]
pub struct FederationArgs {
    #[command(subcommand)]
    command: FederationCommand,
}

#[derive(Debug, Subcommand)]
enum FederationCommand {
    /// Add any Kubernetes cluster as a member. This creates an account with full permissions in the member, which this cluster,
    /// the host, uses.
    Join(JoinArgs),
    /// Remove a member, and delete the host's account in it. Its workloads keep running, and their replicas also start in the
    /// other members.
    Leave(LeaveArgs),
}

#[derive(Debug, Args)]
struct JoinArgs {
    /// The member's name in Placements.
    name: String,
    /// The kubeconfig of an administrator of the member.
    #[arg(long, value_name = "FILE")]
    member_kubeconfig: PathBuf,
    /// The context in that kubeconfig [default: its current context].
    #[arg(long, value_name = "NAME")]
    member_context: Option<String>,
    /// The URL at which the host's masters reach the member [default: the server in the kubeconfig].
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Labels by which Placements select the member, as `key=value`, separated by commas [default: its current labels].
    #[arg(long, value_name = "LABELS", value_delimiter = ',', value_parser = label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    host: ApiArgs,
}

#[derive(Debug, Args)]
struct LeaveArgs {
    /// The member's name.
    name: String,
    #[command(flatten)]
    host: ApiArgs,
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected key=value")
}

pub async fn run(args: FederationArgs) -> Result<()> {
    match args.command {
        FederationCommand::Join(JoinArgs { name, member_kubeconfig: path, member_context, server, labels, host }) => {
            let member = trireme_controlloop::client::kubeconfig::load(&path, member_context).await?;
            let joining = Joining { name: name.clone(), member, server, labels: labels.into_iter().collect() };
            joining::join(&host.connect().await?, joining).await?;
            say!("{name} is a member.");
        }
        FederationCommand::Leave(LeaveArgs { name, host }) => match joining::leave(&host.connect().await?, &name).await? {
            None => say!("{name} has left. Its copies keep running."),
            Some(command) => say!("{name} has left, but does not respond. When it does, run this there:\n\n  {command}"),
        },
    }
    Ok(())
}

//! `trireme member` and `trireme leader`: who belongs to the group of masters, and who leads it.
//!
//! [`local`] changes the group and the processes of a cluster on this machine. On real machines the operator starts and stops the
//! processes: [`remote`] changes the group and prints what to run.

mod args;
mod changes;
mod local;
mod member_list;
mod remote;

use anyhow::{Context, Result, bail};
use trireme_output::{OutputFormat, say};

use self::args::{LeaderCommand, MemberCommand};
pub use self::{
    args::{LeaderArgs, MemberArgs},
    changes::{promote_when_caught_up, remove_member},
    member_list::MemberList,
};
use crate::{cluster_args::SelectedCluster, etcd_client::Endpoint};

/// Runs `trireme member`.
pub async fn run(args: MemberArgs) -> Result<()> {
    match args.command {
        MemberCommand::List(args) => {
            let list = MemberList::fetch(args.cluster.select()?.client()).await?;
            match args.output {
                OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&list.members)?),
                OutputFormat::Table => say!("{}", list.table()),
            }
            Ok(())
        }
        MemberCommand::Add(args) => match args.cluster.select()? {
            SelectedCluster::Local(cluster) => local::add(&cluster, &args).await,
            SelectedCluster::Remote(client) => remote::add(&client, &args).await,
        },
        MemberCommand::Promote(args) => {
            let cluster = args.cluster.select()?;
            let list = MemberList::fetch(cluster.client()).await?;
            let member = list.find(&args.member)?;
            if member.voter {
                bail!("{} is already a voter", member.name);
            }
            let promoted = cluster.client().promote_member(member.id.0).await;
            promoted.with_context(|| format!("{} cannot be promoted to a voter", member.name))?;
            say!("{} votes.", member.name);
            Ok(())
        }
        MemberCommand::Remove(args) => match args.cluster.select()? {
            SelectedCluster::Local(cluster) => local::remove(&cluster, &args.member).await,
            SelectedCluster::Remote(client) => remote::remove(&client, &args.member).await,
        },
        MemberCommand::Replace(args) => match args.cluster.select()? {
            SelectedCluster::Local(cluster) => local::replace(*cluster, args).await,
            SelectedCluster::Remote(client) => remote::replace(&client, args).await,
        },
    }
}

/// Runs `trireme leader`.
pub async fn run_leader(args: LeaderArgs) -> Result<()> {
    let LeaderCommand::Move(args) = args.command;
    let cluster = args.cluster.select()?;
    let list = MemberList::fetch(cluster.client()).await?;
    let leader = list.leader()?;
    let target = match &args.member {
        Some(name_or_id) => list.find(name_or_id)?,
        None => list.successor().context("there is no other voter that responds")?,
    };
    if target.id == leader.id {
        say!("{} is already the leader.", target.name);
        return Ok(());
    }
    if target.tie_breaker {
        bail!("{} is a tie-breaker, which does not lead; name a master", target.name);
    }
    if !target.voter {
        let promote = args.cluster.command(&format!("member promote {}", target.id))?;
        bail!("{} has no vote, so it cannot lead; give it one with `{promote}`", target.name);
    }
    let endpoint = Endpoint { name: leader.name.clone(), address: leader.client_address()? };
    let moved = cluster.client().move_leader(endpoint, target.id.0).await;
    moved.with_context(|| format!("the leadership cannot be moved from {} to {}", leader.name, target.name))?;
    say!("{} leads.", target.name);
    Ok(())
}

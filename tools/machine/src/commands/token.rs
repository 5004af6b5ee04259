//! `trireme token`: prints the line that joins another machine.

use std::path::Path;

use anyhow::{Context, Result};
use clap::Args;
use jiff::SignedDuration;
use trireme_admin::installed::{self, PKI};
use trireme_output::{MAX_DURATION_SECONDS, remark, say};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::KeyFolder;

use super::setup::ZONE_PLACEHOLDER;
use crate::{
    description::{Description, Role},
    joining::token::Token,
};

pub(super) const DEFAULT_LIFETIME: SignedDuration = SignedDuration::from_hours(24);

#[derive(Debug, Args)]
pub struct TokenArgs {
    /// Admit no masters. A token for masters gives all rights in the cluster.
    #[arg(long)]
    pub nodes_only: bool,
    /// How long the token is valid, such as `10m` [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    pub valid_for: Option<SignedDuration>,
}

fn lifetime(text: &str) -> Result<SignedDuration, &'static str> {
    let is_allowed = |duration: &SignedDuration| (1..=MAX_DURATION_SECONDS.cast_signed()).contains(&duration.as_secs());
    trireme_primitives::duration::parse(text).filter(is_allowed).ok_or("expected a duration from 1s to 8760h")
}

pub fn run(args: &TokenArgs) -> Result<()> {
    let token = issue(if args.nodes_only { Role::Node } else { Role::Both }, args.valid_for.unwrap_or(DEFAULT_LIFETIME))?;
    remark!("{}", advice(&token));
    say!("{}", line(&token)?);
    Ok(())
}

/// This master's address, and a token with which a new machine joins as a node.
pub fn for_new_node(lifetime: SignedDuration) -> Result<(String, String)> {
    Ok((Description::load_existing()?.machine.address.to_string(), issue(Role::Node, lifetime)?.to_string()))
}

pub(super) fn say_line(role: Role, lifetime: SignedDuration) -> Result<()> {
    let token = issue(role, lifetime)?;
    say!("{}\n\n  {}", advice(&token), line(&token)?);
    Ok(())
}

pub(super) fn issue(role: Role, lifetime: SignedDuration) -> Result<Token> {
    Description::load_existing()?;
    installed::admin_paths()?;
    let authority = KeyFolder::new(Path::new(PKI)).read("ca").context("cannot read the authority's key")?;
    Token::issue(&authority, role, SystemClock.now() + lifetime)
}

fn advice(token: &Token) -> String {
    let danger = if token.role.has_master() { " It gives all rights in the cluster." } else { "" };
    format!("Run this on each machine that is to join, with its zone. It works until {}.{danger}", token.expires_at)
}

fn line(token: &Token) -> Result<String> {
    Ok(format!("trireme join {} --token {token} --zone {ZONE_PLACEHOLDER}", Description::load_existing()?.machine.address))
}

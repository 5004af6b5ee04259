//! `trireme token`: prints the line that joins another machine, and lists and revokes the tokens of such lines.

use std::path::Path;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use comfy_table::{Table, presets};
use jiff::SignedDuration;
use serde_json::json;
use trireme_admin::installed::PKI;
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat, remark, say};
use trireme_primitives::{
    clock::{Clock, SystemClock},
    plural::counted,
};
use trireme_storage::store::Store;
use trireme_transport::certificates::KeyDir;

use super::setup::ZONE_PLACEHOLDER;
use crate::{
    certificates::own_ca_bundle,
    cluster::Cluster,
    description::{Description, Role},
    joining::{
        messages::SIGNED_TOKENS,
        token::Token,
        token_records::{
            TokenRecord, {self},
        },
    },
};

pub(super) const DEFAULT_LIFETIME: SignedDuration = SignedDuration::from_hours(24);

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct TokenArgs {
    #[command(subcommand)]
    pub command: Option<TokenCommand>,
    /// Let the token join only nodes. A token that can join masters gives full access to the cluster.
    #[arg(long)]
    pub nodes_only: bool,
    /// How long the token is valid, such as `10m` or `7d` [default: 24h].
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    pub valid_for: Option<SignedDuration>,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// List the valid join tokens.
    List {
        #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
        output: OutputFormat,
    },
    /// Revoke a join token. Machines that have joined with it stay in the cluster.
    Revoke {
        /// The id that `trireme token list` shows, or the token itself.
        #[arg(required_unless_present = "all")]
        token: Option<String>,
        /// Revoke every token.
        #[arg(long, conflicts_with = "token")]
        all: bool,
    },
}

fn lifetime(text: &str) -> Result<SignedDuration, &'static str> {
    let is_allowed = |duration: &SignedDuration| (1..=MAX_DURATION_SECONDS.cast_signed()).contains(&duration.as_secs());
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u16>().ok());
    let duration =
        days.map(|days| SignedDuration::from_hours(24 * i64::from(days))).or(trireme_primitives::duration::parse(text));
    duration.filter(is_allowed).ok_or("expected a duration from 1s to 365d")
}

pub async fn run(args: &TokenArgs) -> Result<()> {
    match &args.command {
        Some(TokenCommand::List { output }) => list(*output).await,
        Some(TokenCommand::Revoke { token: Some(token), .. }) => revoke(token).await,
        Some(TokenCommand::Revoke { token: None, .. }) => revoke_all().await,
        None => {
            let role = if args.nodes_only { Role::Node } else { Role::Both };
            let token = issue(role, args.valid_for.unwrap_or(DEFAULT_LIFETIME)).await?;
            remark!("{}", advice(&token));
            say!("{}", line(&token)?);
            Ok(())
        }
    }
}

async fn list(output: OutputFormat) -> Result<()> {
    let records = Cluster::connect()?.tokens().await?;
    if output == OutputFormat::Json {
        say!("{}", serde_json::to_string_pretty(&records.iter().map(token_json).collect::<Vec<_>>())?);
        return Ok(());
    }
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(["ID", "ADMITS", "CREATED", "EXPIRES"]);
    for record in &records {
        table.add_row([
            record.id(),
            admitted_roles(record),
            &format!("{:.0}", record.created_at),
            &record.expires_at.to_string(),
        ]);
    }
    say!("{}", table.trim_fmt());
    Ok(())
}

async fn revoke(id_or_token: &str) -> Result<()> {
    let cluster = Cluster::connect()?;
    let token = id_or_token.parse::<Token>().ok();
    let ca = KeyDir::new(Path::new(PKI)).read("ca").context("cannot read the CA's key")?;
    if token.as_ref().is_some_and(|token| token.is_signed_by(&ca)) {
        cluster.revoke_token(SIGNED_TOKENS).await?;
        say!("That token is from before the upgrade. All such tokens are revoked.");
        return Ok(());
    }
    let digest = token.map(|token| token.digest());
    let records = cluster.tokens().await?;
    let Some(record) = records.iter().find(|record| record.id() == id_or_token || Some(&record.digest) == digest.as_ref()) else {
        bail!("no such token is valid; `trireme token list` shows those that are")
    };
    cluster.revoke_token(&record.digest).await?;
    say!("The token {} is revoked.", record.id());
    if record.role.has_master() {
        say!("It gave access to the key of the cluster's CA. If a stranger may have used it, run `trireme rotate-authority`.");
    }
    Ok(())
}

async fn revoke_all() -> Result<()> {
    let cluster = Cluster::connect()?;
    cluster.revoke_token(SIGNED_TOKENS).await?;
    let records = cluster.tokens().await?;
    for record in &records {
        cluster.revoke_token(&record.digest).await?;
    }
    say!("Revoked {}. No token is valid now.", counted(records.len(), "token"));
    Ok(())
}

/// This master's address, and a token with which a new machine joins as a node.
pub async fn for_new_node(store: &dyn Store, lifetime: SignedDuration) -> Result<(String, String)> {
    let (token, record) = generate(Role::Node, lifetime)?;
    token_records::add(store, &record).await?;
    Ok((Description::load_existing()?.machine.address.to_string(), token.to_string()))
}

pub(super) async fn say_line(role: Role, lifetime: SignedDuration) -> Result<()> {
    let token = issue(role, lifetime).await?;
    say!("{}\n\n  {}", advice(&token), line(&token)?);
    Ok(())
}

pub(super) async fn issue(role: Role, lifetime: SignedDuration) -> Result<Token> {
    let cluster = Cluster::connect()?;
    let (token, record) = generate(role, lifetime)?;
    cluster.add_token(&record).await?;
    Ok(token)
}

fn generate(role: Role, lifetime: SignedDuration) -> Result<(Token, TokenRecord)> {
    let now = SystemClock.now();
    let token = Token::generate(&own_ca_bundle()?, role, now + lifetime)?;
    let record = TokenRecord::for_token(&token, now);
    Ok((token, record))
}

fn advice(token: &Token) -> String {
    let danger = if token.role.has_master() { " It grants all permissions in the cluster." } else { "" };
    format!("Run this on each machine that is to join, with its zone. It works until {}.{danger}", token.expires_at)
}

fn line(token: &Token) -> Result<String> {
    Ok(format!("trireme join {} --token {token} --zone {ZONE_PLACEHOLDER}", Description::load_existing()?.machine.address))
}

fn admitted_roles(record: &TokenRecord) -> &'static str {
    if record.role.has_master() { "masters and nodes" } else { "nodes" }
}

fn token_json(record: &TokenRecord) -> serde_json::Value {
    json!({
        "id": record.id(),
        "admits": admitted_roles(record),
        "created_at": record.created_at,
        "expires_at": record.expires_at,
    })
}

//! `trireme network check`: says whether network policies allow a connection, and by which rule. It only reads.

mod parties;
mod services;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use serde::Serialize;
use trireme_network::{
    Protocol,
    policy::{Connection, Decision, Direction, Policy, decide},
};
use trireme_output::{OutputFormat, say};

use self::{parties::End, services::Destination};
use crate::{api_args::ApiArgs, listing::list};

#[derive(Debug, Args)]
pub struct NetworkArgs {
    #[command(subcommand)]
    pub command: NetworkCommand,
}

#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Check whether network policies allow a connection, and name the rule. The exit code is 1 if the connection is denied.
    Check(CheckArgs),
}

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The source: `POD`, `NAMESPACE/POD`, an IP address, or `@gateway`.
    #[arg(value_name = "FROM")]
    pub from: String,
    /// The destination, with a port number or name: `POD:80`, `NAMESPACE/POD:http`, `192.0.2.7:443`, `@gateway:443` or
    /// `@dns:53`. The address of a Service stands for all of its endpoints.
    #[arg(value_name = "TO:PORT")]
    pub to: String,
    /// `TCP`, `UDP` or `SCTP` [default: the protocol of a named port, otherwise TCP].
    #[arg(long, value_parser = parse_protocol)]
    pub protocol: Option<Protocol>,
    /// The namespace for pods that are given without a namespace.
    #[arg(short, long, default_value = "default")]
    pub namespace: String,
    #[command(flatten)]
    pub api: ApiArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

fn parse_protocol(text: &str) -> Result<Protocol, &'static str> {
    Protocol::parse(&text.to_uppercase()).ok_or("the protocols are TCP, UDP and SCTP")
}

#[derive(Serialize)]
struct Report {
    allowed: bool,
    /// Where a Service sends the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    egress: Side,
    ingress: Side,
}

/// What the policies of one end say.
#[derive(Serialize)]
struct Side {
    allowed: bool,
    /// The one that allows the connection, or all that isolate the pod.
    policies: Vec<String>,
    /// The field of the rule that allows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    rule: Option<String>,
    reason: String,
}

/// Runs `trireme network check`. For a Service, every ready endpoint is checked, and a denied one is reported if there is any.
///
/// # Errors
/// When the cluster cannot be read, or the connection is not allowed.
pub async fn run(args: NetworkArgs) -> Result<()> {
    let NetworkCommand::Check(args) = args.command;
    let (target, port) = args.to.rsplit_once(':').with_context(|| format!("`{0}` has no port; write `{0}:80`", args.to))?;
    let client = args.api.connect().await?;
    let from = End::find(&client, &args.from, &args.namespace).await?;
    let to = End::find(&client, target, &args.namespace).await?;
    let (protocol, port) = to.port(port, args.protocol)?;
    let called = format!("{} to {}, {} port {port}", from.name, to.name, protocol.name().to_uppercase());
    let endpoints = match to.plain_address() {
        Some(address) => services::endpoints(&client, &from, address, protocol, port).await?,
        None => None,
    };
    let is_service = endpoints.is_some();
    let policies: Vec<Policy> = list::<NetworkPolicy>(&client).await?.iter().map(Policy::new).collect();
    let mut reports = Vec::new();
    for to in endpoints.unwrap_or_else(|| vec![Destination::new(to, port)]) {
        let endpoint = is_service.then(|| format!("{}, port {}", to.end.name, to.port));
        reports.push(Report { endpoint, ..check(&policies, &from, &to, protocol)? });
    }
    // A connection to a Service may go to any endpoint.
    let report = reports.into_iter().min_by_key(|report| report.allowed).context("there is no destination")?;
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&report)?),
        OutputFormat::Table => {
            let verdict = if report.allowed { "allowed" } else { "denied" };
            say!("{verdict}: {called}");
            if let Some(endpoint) = &report.endpoint {
                say!("  endpoint: {endpoint}");
            }
            say!("  egress:  {}\n  ingress: {}", report.egress.reason, report.ingress.reason);
        }
    }
    if !report.allowed {
        bail!("the connection is not allowed");
    }
    Ok(())
}

fn check(policies: &[Policy], from: &End, to: &Destination, protocol: Protocol) -> Result<Report> {
    let evaluate = |direction, from: &End, end: &End, port| -> Result<Side> {
        let (source, destination) = from.parties(end)?;
        let connection = Connection { from: source, to: destination, protocol, port };
        let (subject, peer) = if direction == Direction::Egress { (from, end) } else { (end, from) };
        Ok(side(policies, direction, &connection, subject, peer))
    };
    let (called, called_port) = to.node_port.as_ref().map_or((&to.end, to.port), |(node, port)| (node, *port));
    let mut egress = evaluate(Direction::Egress, from, called, called_port)?;
    if let Some(alias) = &called.alias
        && !egress.allowed
    {
        egress = evaluate(Direction::Egress, from, alias, called_port)?;
    }
    let mut ingress = evaluate(Direction::Ingress, from, &to.end, to.port)?;
    if let Some(alias) = &from.alias
        && !ingress.allowed
    {
        ingress = evaluate(Direction::Ingress, alias, &to.end, to.port)?;
    }
    // Connections from outside may also enter at the endpoint's own node, and keep their source.
    if let Some(relay) = &to.relay
        && (ingress.allowed || from.node.is_some())
    {
        ingress = evaluate(Direction::Ingress, relay, &to.end, to.port)?;
        ingress.reason = format!("it arrives from {}; {}", relay.name, ingress.reason);
    }
    Ok(Report { allowed: egress.allowed && ingress.allowed, endpoint: None, egress, ingress })
}

fn side(policies: &[Policy], direction: Direction, connection: &Connection, subject: &End, peer: &End) -> Side {
    let name = &subject.name;
    let Some(node) = &subject.node else { return allowed_without_policy(format!("{name} is not on the pod network")) };
    match decide(policies, direction, connection) {
        Decision::NotIsolated => allowed_without_policy(format!("no policy selects {name}")),
        Decision::Itself => allowed_without_policy("a pod always reaches itself".to_owned()),
        Decision::Allowed { policy, rule } => {
            let rule = format!("spec.{}[{rule}]", if direction == Direction::Ingress { "ingress" } else { "egress" });
            let reason = format!("allowed by {rule} of the policy {policy}");
            Side { allowed: true, policies: vec![policy.to_string()], rule: Some(rule), reason }
        }
        Decision::Denied(_) if direction == Direction::Ingress && peer.addresses_are_among(&node.addresses) => {
            allowed_without_policy(format!("a pod's own node, {}, always reaches it", node.name))
        }
        Decision::Denied(isolating) => {
            let policies: Vec<String> = isolating.iter().map(ToString::to_string).collect();
            let mut reason = format!("no rule allows it, and these policies select {name}: {}", policies.join(", "));
            if !node.enforces_policies {
                reason += &format!(". But Trireme enforces no policies on {}", node.name);
            }
            Side { allowed: false, policies, rule: None, reason }
        }
    }
}

fn allowed_without_policy(reason: String) -> Side {
    Side { allowed: true, policies: Vec::new(), rule: None, reason }
}

//! `trireme network check`: says whether network policies allow a connection, and by which rule. It only reads.

mod parties;

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use serde::Serialize;
use trireme_network::{
    Protocol,
    policy::{Connection, Decision, Direction, Policy, decide},
};
use trireme_output::{OutputFormat, say};

use self::parties::End;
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
    /// The destination, with a port number or name: `POD:80`, `NAMESPACE/POD:http`, `192.0.2.7:443`, or `@dns:53`.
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

/// # Errors
/// When the cluster cannot be read, or the connection is not allowed.
pub async fn run(args: NetworkArgs) -> Result<()> {
    let NetworkCommand::Check(args) = args.command;
    let (target, port) = args.to.rsplit_once(':').with_context(|| format!("`{0}` has no port; write `{0}:80`", args.to))?;
    let client = args.api.connect().await?;
    let from = End::find(&client, &args.from, &args.namespace).await?;
    let to = End::find(&client, target, &args.namespace).await?;
    let (protocol, port) = to.port(port, args.protocol)?;
    let (source, destination) = from.parties(&to)?;
    let connection = Connection { from: source, to: destination, protocol, port };
    let policies: Vec<Policy> = list::<NetworkPolicy>(&client).await?.iter().map(Policy::new).collect();
    let egress = side(&policies, Direction::Egress, &connection, &from, &to);
    let ingress = side(&policies, Direction::Ingress, &connection, &to, &from);
    let report = Report { allowed: egress.allowed && ingress.allowed, egress, ingress };
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&report)?),
        OutputFormat::Table => {
            let verdict = if report.allowed { "allowed" } else { "denied" };
            say!("{verdict}: {} to {}, {} port {port}", from.name, to.name, protocol.name().to_uppercase());
            say!("  egress:  {}\n  ingress: {}", report.egress.reason, report.ingress.reason);
        }
    }
    if !report.allowed {
        bail!("the connection is not allowed");
    }
    Ok(())
}

fn side(policies: &[Policy], direction: Direction, connection: &Connection, subject: &End, peer: &End) -> Side {
    let open = |reason: String| Side { allowed: true, policies: Vec::new(), rule: None, reason };
    let name = &subject.name;
    let Some(node) = &subject.node else { return open(format!("{name} is not on the pod network")) };
    match decide(policies, direction, connection) {
        Decision::NotIsolated => open(format!("no policy selects {name}")),
        Decision::Itself => open("a pod always reaches itself".to_owned()),
        Decision::Allowed { policy, rule } => {
            let rule = format!("spec.{}[{rule}]", if direction == Direction::Ingress { "ingress" } else { "egress" });
            let reason = format!("allowed by {rule} of the policy {policy}");
            Side { allowed: true, policies: vec![policy.to_string()], rule: Some(rule), reason }
        }
        Decision::Denied(_) if direction == Direction::Ingress && peer.addresses_are_among(&node.addresses) => {
            open(format!("a pod's own node, {}, always reaches it", node.name))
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

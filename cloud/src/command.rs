//! The arguments of `trireme provider`.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use futures::future::LocalBoxFuture;
use trireme_localcluster::{args::DataDirArgs, layout::Layout};
use trireme_output::say;

use crate::{
    check, local,
    objects::{FenceAgent, ProviderSpec, Settings},
    plugin::{Plugin, messages::Operation},
};

#[derive(Debug, Args)]
pub struct ProviderArgs {
    #[command(subcommand)]
    command: ProviderCommand,
}

#[derive(Debug, Subcommand)]
enum ProviderCommand {
    /// Call a provider plugin as the leader would, and check its responses. This needs no cluster.
    Check(CheckArgs),
    /// Run the provider plugin for the nodes of a local cluster. The cluster's masters run this command.
    #[command(hide = true)]
    Local {
        operation: String,
        #[command(flatten)]
        dir: DataDirArgs,
    },
}

#[derive(Debug, Args)]
struct CheckArgs {
    /// The path of an executable, the name of a fence agent such as `fence_ipmilan`, or a gRPC service: `unix:PATH` or a URL.
    plugin: String,
    /// A setting, or an option of a fence agent. May be given more than once.
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    /// A key of the provider's Secret, and the file that contains its value. May be given more than once.
    #[arg(long = "secret-file", value_name = "KEY=FILE", value_parser = pair)]
    secret_files: Vec<(String, String)>,
    /// Also create a machine in this zone, power it off and delete it, and create and delete a load balancer. A cloud may charge
    /// for this.
    #[arg(long, value_name = "ZONE")]
    create_in: Option<String>,
    /// How long a call may take, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=600))]
    timeout_seconds: u32,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=')
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or("expected two parts with `=` between them")
}

impl CheckArgs {
    fn plugin(&self) -> Result<Plugin> {
        let settings = self.settings.iter().cloned().collect();
        let mut spec = ProviderSpec { settings, timeout_seconds: self.timeout_seconds, ..ProviderSpec::default() };
        if ["unix:", "http://", "https://"].iter().any(|scheme| self.plugin.starts_with(scheme)) {
            spec.grpc = Some(self.plugin.clone());
        } else if self.plugin.starts_with("fence_") {
            let nodes = BTreeMap::from([("the machine".to_owned(), Settings::new())]);
            spec.fence_agent = Some(FenceAgent { name: self.plugin.clone(), nodes });
        } else {
            spec.executable = Some(self.plugin.clone());
        }
        let mut secrets = Settings::new();
        for (key, file) in &self.secret_files {
            let text = trireme_text::read_file(Path::new(file)).with_context(|| format!("cannot read {file}"))?;
            secrets.insert(key.clone(), text.trim_end_matches(['\r', '\n']).to_owned());
        }
        Plugin::new(&spec, secrets, Path::new("."))
    }
}

pub fn run(args: ProviderArgs) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(dispatch(args))
}

async fn dispatch(args: ProviderArgs) -> Result<()> {
    match args.command {
        ProviderCommand::Check(args) => check::run(&args.plugin()?, args.create_in.as_deref()).await,
        ProviderCommand::Local { operation, dir } => {
            let operation = Operation::named(&operation).with_context(|| format!("there is no operation `{operation}`"))?;
            let request = serde_json::from_reader(std::io::stdin()).context("the standard input is not a valid JSON request")?;
            let response = local::respond(&Layout::find(dir.data_dir.as_deref())?, operation, request).await?;
            say!("{}", serde_json::to_string(&response)?);
            Ok(())
        }
    }
}

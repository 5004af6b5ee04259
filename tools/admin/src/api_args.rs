//! The arguments that say whose Kubernetes API a command uses.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use trireme_localcluster::{args::DataDirArgs, layout::Layout, spec::ClusterSpec};

#[derive(Debug, Args)]
pub struct ApiArgs {
    #[command(flatten)]
    pub folder: DataDirArgs,
    /// Another cluster than the local one: the current context of this file.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
}

impl ApiArgs {
    pub async fn connect(&self) -> Result<Client> {
        let path = match &self.kubeconfig {
            Some(path) => path.clone(),
            None => {
                let layout = Layout::find(self.folder.data_dir.as_deref())?;
                ClusterSpec::load_existing(&layout)?;
                layout.kubeconfig()
            }
        };
        let kubeconfig = Kubeconfig::read_from(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await;
        Ok(Client::try_from(config.with_context(|| format!("cannot use {}", path.display()))?)?)
    }
}

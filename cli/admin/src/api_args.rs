//! The arguments that say whose Kubernetes API a command uses.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use kube::{Client, Config};
use trireme_controlloop::client;
use trireme_localcluster::{args::DataDirArgs, layout::Layout, spec::ClusterSpec};
use trireme_transport::tls;

use crate::installed;

#[derive(Debug, Args)]
pub struct ApiArgs {
    #[command(flatten)]
    pub dir: DataDirArgs,
    /// Use the current context of this kubeconfig instead of this machine's cluster.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
}

impl ApiArgs {
    /// For this machine's cluster, the client fails over between the masters.
    pub async fn connect(&self) -> Result<Client> {
        if self.kubeconfig.is_none() && installed::is_meant(&self.dir) {
            let tls = tls::client(&installed::admin_paths()?)?;
            return client::connect(installed::masters()?.iter().map(|master| master.api().to_string()).collect(), tls);
        }
        client::kubeconfig::connect(&self.config().await?)
    }

    pub async fn config(&self) -> Result<Config> {
        if let Some(path) = &self.kubeconfig {
            return client::kubeconfig::load(path, None).await;
        }
        let path = if installed::is_meant(&self.dir) {
            installed::admin_paths().map(|_| installed::KUBECONFIG.into())?
        } else {
            let layout = Layout::find(self.dir.data_dir.as_deref())?;
            ClusterSpec::load_existing(&layout)?;
            layout.kubeconfig()
        };
        let mut config = client::kubeconfig::load(&path, None).await?;
        // A machine always reaches the masters of its own cluster directly.
        config.proxy_url = None;
        Ok(config)
    }
}

//! The arguments that say which cluster a command works on, and with which certificate.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use clap::Args;
use trireme_localcluster::{
    args::DataDirArgs,
    layout::Layout,
    spec::{ClusterSpec, MasterSpec},
};
use trireme_output::shell_word;
use trireme_transport::certificates::{self, TlsPaths};

use crate::{
    etcd_client::{Endpoint, EtcdClient},
    installed,
};

/// The masters of the local cluster, or any others.
#[derive(Clone, Debug, Args)]
pub struct ClusterArgs {
    #[command(flatten)]
    pub dir: DataDirArgs,
    /// The etcd API endpoints of masters on real machines, as `https://host:2379`, separated by commas [default: the masters of
    /// the local cluster].
    #[arg(long, env = "TRIREME_ENDPOINTS", value_name = "URLS", value_delimiter = ',')]
    pub endpoints: Vec<String>,
    /// The cluster's CA certificate [default: the CA of the local cluster].
    #[arg(long, env = "TRIREME_CACERT", value_name = "FILE", requires_all = ["cert", "key"])]
    pub cacert: Option<PathBuf>,
    /// An administrator's client certificate [default: the certificate of the local cluster's administrator].
    #[arg(long, env = "TRIREME_CERT", value_name = "FILE", requires_all = ["cacert", "key"])]
    pub cert: Option<PathBuf>,
    /// The private key of the client certificate [default: the key of the local cluster's administrator].
    #[arg(long, env = "TRIREME_KEY", value_name = "FILE", requires_all = ["cacert", "cert"])]
    pub key: Option<PathBuf>,
}

/// The cluster that a command works on.
pub enum SelectedCluster {
    Local(Box<LocalCluster>),
    /// Masters on real machines, whose processes the operator starts and stops.
    Remote(EtcdClient),
}

/// A cluster on this machine, whose supervisor starts and stops the masters.
pub struct LocalCluster {
    pub client: EtcdClient,
    pub layout: Layout,
    pub spec: ClusterSpec,
}

impl ClusterArgs {
    /// Another command for the same cluster, such as `member list`, as a user can paste it into a shell.
    pub fn command(&self, words: &str) -> Result<String> {
        if self.is_about_this_machine() {
            return Ok(format!("trireme {words}"));
        }
        if self.endpoints.is_empty() {
            return Ok(Layout::find(self.dir.data_dir.as_deref())?.command(words));
        }
        let mut command = format!("trireme {words} --endpoints {}", shell_word(&self.endpoints.join(",")));
        let paths = [("data-dir", &self.dir.data_dir), ("cacert", &self.cacert), ("cert", &self.cert), ("key", &self.key)];
        for (flag, path) in paths {
            if let Some(path) = path {
                command.push_str(&format!(" --{flag} {}", shell_word(&path.to_string_lossy())));
            }
        }
        Ok(command)
    }

    fn is_about_this_machine(&self) -> bool {
        self.endpoints.is_empty() && self.cert.is_none() && installed::is_meant(&self.dir)
    }

    /// Chooses the masters that a command talks to: this machine's cluster, the masters in `--endpoints`, or else the local
    /// cluster. Certificates that the flags name take precedence over the administrator's default certificates.
    pub fn select(&self) -> Result<SelectedCluster> {
        if self.is_about_this_machine() {
            return Ok(SelectedCluster::Remote(installed::etcd_client()?));
        }
        let layout = Layout::find(self.dir.data_dir.as_deref())?;
        let credentials = match (&self.cacert, &self.cert, &self.key) {
            (Some(ca), Some(certificate), Some(key)) => {
                TlsPaths { ca: ca.clone(), certificate: certificate.clone(), key: key.clone() }
            }
            _ if installed::is_meant(&self.dir) => installed::admin_paths()?,
            _ => certificates::admin_paths(&layout.pki()),
        };
        if self.endpoints.is_empty() {
            let spec = ClusterSpec::load(&layout)?.with_context(|| {
                let dir = layout.root().display();
                let up = layout.command("up");
                format!("{dir} holds no cluster; start one with `{up}`, or name masters elsewhere with --endpoints")
            })?;
            let endpoints = spec.masters.iter().map(|master| endpoint(&spec, master)).collect();
            return Ok(SelectedCluster::Local(Box::new(LocalCluster {
                client: EtcdClient::new(endpoints, &credentials)?,
                layout,
                spec,
            })));
        }
        let endpoints = self.endpoints.iter().map(|text| Endpoint::parse(text)).collect::<Result<_>>()?;
        if !credentials.certificate.exists() {
            bail!(
                "{} does not exist; specify the certificates with --cacert, --cert and --key",
                credentials.certificate.display()
            );
        }
        Ok(SelectedCluster::Remote(EtcdClient::new(endpoints, &credentials)?))
    }
}

impl SelectedCluster {
    pub fn client(&self) -> &EtcdClient {
        match self {
            Self::Local(cluster) => &cluster.client,
            Self::Remote(client) => client,
        }
    }
}

/// Where a master of a local cluster serves the etcd API.
pub fn endpoint(spec: &ClusterSpec, master: &MasterSpec) -> Endpoint {
    Endpoint { name: master.name.clone(), address: spec.etcd_address(master).to_string() }
}

//! The flags of `trireme bench api`, and the clusters that they name.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, builder::RangedI64ValueParser, value_parser};
use http::Uri;
use kube::Config;
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};

use super::target::TargetCluster;

#[derive(Debug, Args)]
pub struct ApiArgs {
    /// Start three masters on this machine, measure them, and delete them.
    #[arg(long, conflicts_with_all = ["kubeconfig", "server", "pids"])]
    pub local: bool,
    /// Run only these workloads. `create` selects every workload whose name starts with `create-`. The other names start with
    /// `get`, `update`, `patch`, `delete`, `watch`, `list`, `bind`, `heartbeat`, `tenant`, `admission`, `memory` and `roles`.
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub only: Vec<String>,
    /// How many times each workload runs. The report shows medians.
    #[arg(long, default_value_t = 3, value_parser = count())]
    pub rounds: u32,
    /// How long to measure gets, updates, patches and watches, and how long servers are idle before their memory is measured.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub seconds: u64,
    /// How many ConfigMaps a round creates or deletes; at most 1,000 for each client.
    #[arg(long, default_value_t = 5000, value_parser = count())]
    pub objects: u32,
    /// The size of the data in a ConfigMap.
    #[arg(long, default_value_t = 1024, value_parser = count())]
    pub value_bytes: u32,
    /// The numbers of clients that each verb is measured with.
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_parser = count())]
    pub clients: Vec<u32>,
    /// Send requests as client-go does: each client has its own connection, uses protobuf, and decodes its responses. This also
    /// applies to the pods of `bind`.
    #[arg(long)]
    pub as_client_go: bool,
    /// The numbers of watchers to measure with.
    #[arg(long, value_delimiter = ',', default_value = "1,100,5000", value_parser = count())]
    pub watchers: Vec<u32>,
    /// The numbers of pods to measure memory with. Lists use the first number.
    #[arg(long, value_delimiter = ',', default_value = "30000,150000", value_parser = count())]
    pub pods: Vec<u32>,
    /// How many lists a round has.
    #[arg(long, default_value_t = 6, value_parser = count())]
    pub lists: u32,
    /// How many clients list at once during the `heartbeat` and `tenant` workloads.
    #[arg(long, default_value_t = 100, value_parser = count())]
    pub listers: u32,
    /// How many Roles, and how many RoleBindings, exist during the `roles` workloads.
    #[arg(long, default_value_t = 10_000, value_parser = count())]
    pub roles: u32,
    /// Add the `bind` workloads, which create this many Node objects without node agents. The cluster needs a scheduler.
    #[arg(long, value_parser = count())]
    pub nodes: Option<u32>,
    /// Add the `admission` workloads, which create webhooks and policies. The servers must run on this machine.
    #[arg(long)]
    pub admission: bool,
    /// How many pods a round of `bind` creates; at most 110 for each node.
    #[arg(long, default_value_t = 10_000, value_parser = count())]
    pub bound_pods: u32,
    /// Do not delete the namespace and its pods at the end.
    #[arg(long)]
    pub keep: bool,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
    #[command(flatten, next_help_heading = "Clusters")]
    pub clusters: ClusterArgs,
}

fn count() -> RangedI64ValueParser<u32> {
    value_parser!(u32).range(1..=1_000_000)
}

/// The cluster must be named: a heavy load must not hit the current context of kubectl by accident.
#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// The URLs of the API servers. Clients are spread over them. By default, the one in the kubeconfig.
    #[arg(long, num_args = 1.., value_delimiter = ',', value_name = "URL", required_unless_present_any = ["kubeconfig", "local"])]
    server: Vec<Uri>,
    /// A kubeconfig with the credentials.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["cacert", "cert", "token"])]
    kubeconfig: Option<PathBuf>,
    /// The CA certificate that signed the servers' certificates.
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// The client's certificate.
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<String>,
    /// The client's key.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
    /// A bearer token.
    #[arg(long)]
    token: Option<String>,
    /// The process ids of the servers on this machine. Without them, CPU time and memory are not measured.
    #[arg(long, value_delimiter = ',', value_name = "PID", value_parser = value_parser!(i32).range(1..))]
    pids: Vec<i32>,
    /// The cluster's name in the report.
    #[arg(long, default_value = "trireme")]
    name: String,
    /// The kubeconfig of a second cluster to compare with. Each round runs against the first cluster, then against the second.
    #[arg(long, value_name = "FILE")]
    peer_kubeconfig: Option<PathBuf>,
    /// The URLs of the second cluster's API servers.
    #[arg(long, num_args = 1.., value_delimiter = ',', value_name = "URL", requires = "peer_kubeconfig")]
    peer_server: Vec<Uri>,
    /// The process ids of the second cluster, such as kube-apiserver and etcd.
    #[arg(long, value_delimiter = ',', value_name = "PID", value_parser = value_parser!(i32).range(1..), requires = "peer_kubeconfig")]
    peer_pids: Vec<i32>,
    /// The second cluster's name in the report.
    #[arg(long, default_value = "peer")]
    peer_name: String,
}

impl ClusterArgs {
    pub fn names_processes(&self) -> bool {
        !self.pids.is_empty() || !self.peer_pids.is_empty()
    }

    pub async fn targets(&self) -> Result<Vec<TargetCluster>> {
        let config = match &self.kubeconfig {
            Some(path) => trireme_controlloop::client::kubeconfig::load(path, None).await?,
            None => self.config_from_flags(),
        };
        let mut targets = vec![TargetCluster::new(&self.name, &config, &self.server, &self.pids).await?];
        if let Some(path) = &self.peer_kubeconfig {
            targets.push(
                TargetCluster::new(
                    &self.peer_name,
                    &trireme_controlloop::client::kubeconfig::load(path, None).await?,
                    &self.peer_server,
                    &self.peer_pids,
                )
                .await?,
            );
        }
        Ok(targets)
    }

    fn config_from_flags(&self) -> Config {
        let mut config = Config::new(Uri::default());
        config.root_cert_file = self.cacert.clone();
        config.auth_info.client_certificate = self.cert.clone();
        config.auth_info.client_key = self.key.clone();
        config.auth_info.token = self.token.clone().map(Into::into);
        config
    }
}

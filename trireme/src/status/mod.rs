//! `trireme status`: shows every master, node and zone of the local cluster, or of this machine's.

mod collect;
mod report;
mod tables;

use std::{net::SocketAddr, path::Path, sync::Arc};

use anyhow::Result;
use trireme_admin::{installed, split_brain};
use trireme_localcluster::{layout::Layout, spec::ClusterSpec};
use trireme_output::{OutputFormat, say};
use trireme_transport::{
    certificates::{self, TlsPaths},
    tls,
};

use crate::cli::StatusArgs;

pub async fn run(args: StatusArgs) -> Result<()> {
    let is_real = installed::is_meant(&args.dir);
    let layout = Layout::find(args.dir.data_dir.as_deref())?;
    if args.etcdctl_env {
        let text = if is_real {
            let admin = installed::admin_paths()?;
            etcdctl_env(installed::masters()?.iter().map(|master| master.endpoint().address), &admin)
        } else {
            etcdctl_env(etcd_addresses(&ClusterSpec::load_existing(&layout)?), &certificates::admin_paths(&layout.pki()))
        };
        trireme_output::print(format_args!("{text}"));
        return Ok(());
    }
    let status =
        if is_real { collect::real().await? } else { collect::local(&layout, &ClusterSpec::load_existing(&layout)?).await? };
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&status)?),
        OutputFormat::Table => tables::print(&status),
    }
    let answering = status.masters.iter().filter(|master| master.member.is_some());
    let answering: Vec<SocketAddr> = answering.filter_map(|master| master.api.parse().ok()).collect();
    if answering.is_empty() {
        return Ok(());
    }
    let admin = if is_real { installed::admin_paths()? } else { certificates::admin_paths(&layout.pki()) };
    split_brain::check(&answering, &Arc::new(tls::client(&admin)?)).await
}

fn etcd_addresses(spec: &ClusterSpec) -> impl Iterator<Item = String> {
    spec.masters.iter().map(|master| spec.etcd_address(master).to_string())
}

/// Shell commands that set the variables of etcdctl.
fn etcdctl_env(addresses: impl Iterator<Item = String>, admin: &TlsPaths) -> String {
    let endpoints: Vec<String> = addresses.map(|address| format!("https://{address}")).collect();
    let path = |path: &Path| path.display().to_string();
    let variables = [
        ("API", "3".to_owned()),
        ("ENDPOINTS", endpoints.join(",")),
        ("CACERT", path(&admin.ca)),
        ("CERT", path(&admin.certificate)),
        ("KEY", path(&admin.key)),
    ];
    let lines = variables.iter().map(|(name, value)| format!("export ETCDCTL_{name}={}\n", trireme_output::shell_word(value)));
    lines.collect()
}

#[cfg(test)]
mod tests {
    use trireme_containers::choice::RuntimeChoice;
    use trireme_localcluster::spec::{ClusterOptions, NetworkMode};

    use super::*;

    #[test]
    fn etcdctl_gets_every_master_and_the_administrators_certificate() {
        let options = ClusterOptions {
            masters: 2,
            nodes: 0,
            zones: vec!["zone-a".into()],
            runtime: RuntimeChoice::Hollow,
            port_base: 6443,
            network: NetworkMode::Shared,
            node_grace_seconds: None,
            certificate_lifetime: None,
            disabled: Vec::new(),
            api_switches: Default::default(),
            encrypt_pods: false,
            node_capacity: None,
        };
        let spec = ClusterSpec::new(&options, "0123456789".into(), 0);
        let dir = Path::new("/a folder/it's");
        let expected = concat!(
            "export ETCDCTL_API=3\n",
            "export ETCDCTL_ENDPOINTS=https://127.0.0.1:6744,https://127.0.0.1:6745\n",
            "export ETCDCTL_CACERT='/a folder/it'\\''s/ca.crt'\n",
            "export ETCDCTL_CERT='/a folder/it'\\''s/admin.crt'\n",
            "export ETCDCTL_KEY='/a folder/it'\\''s/admin.key'\n",
        );
        assert_eq!(etcdctl_env(etcd_addresses(&spec), &certificates::admin_paths(dir)), expected);
    }
}

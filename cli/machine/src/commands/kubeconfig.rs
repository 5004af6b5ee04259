//! `trireme kubeconfig`: the administrator's kubeconfig, for use on any machine.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::Args;
use trireme_admin::installed::{self, API_PORT, Master, PKI};
use trireme_localcluster::{
    args::DataDirArgs,
    kubeconfig::{self, Server, merge_for_user},
    layout::Layout,
    spec::ClusterSpec,
};
use trireme_output::{remark, say};
use trireme_transport::certificates::{KeyDir, Subject, create_private_dir, write_private};

use super::connect;
use crate::{
    certificates::api_certificate,
    joining::succession::origin,
    settings::{self, Chosen},
};

#[derive(Debug, Args)]
pub struct KubeconfigArgs {
    /// Merge the kubeconfig into the file that kubectl reads, and make it the current context. Other entries are kept [default:
    /// print the kubeconfig].
    #[arg(long)]
    pub merge: bool,
    /// The name of the context [default: `trireme-` and the cluster's id].
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// The URL of your own load balancer in front of the masters.
    #[arg(long, value_name = "URL")]
    pub server: Option<url::Url>,
    #[command(flatten)]
    pub dir: DataDirArgs,
}

/// What a kubeconfig says of a cluster.
struct Access {
    id: String,
    pki: PathBuf,
    /// The one address that leads to a living master, if there is one.
    balanced: Option<SocketAddr>,
    masters: Vec<(String, SocketAddr)>,
}

pub fn run(args: &KubeconfigArgs) -> Result<()> {
    let access = if installed::is_meant(&args.dir) { of_this_machine()? } else { of_local_cluster(&args.dir)? };
    let context = args.context.clone().unwrap_or_else(|| format!("trireme-{}", access.id));
    let server = args.server.as_ref().map(|url| url.as_str().trim_end_matches('/').to_owned());
    if let Some(url) = &args.server
        && installed::is_meant(&args.dir)
    {
        warn_unless_certified(url)?;
    }
    if !args.merge {
        trireme_output::print(format_args!("{}", add_to("", &access, &context, server)?));
        return Ok(());
    }
    let path = file_of_kubectl()?;
    let text = add_to(&kubeconfig::read(&path)?, &access, &context, server);
    let text = text.with_context(|| format!("cannot add to {}", path.display()))?;
    create_private_dir(path.parent().unwrap_or(Path::new("/")))?;
    write_private(&path, text.as_bytes())?;
    say!("The current context of {} is {context}.", path.display());
    Ok(())
}

fn warn_unless_certified(server: &url::Url) -> Result<()> {
    let host = server.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let Subject { dns_names, addresses, .. } = api_certificate()?.subject;
    let wildcard = host.split_once('.').map(|(_, domain)| format!("*.{domain}"));
    let is_certified = dns_names.iter().any(|name| name == host || Some(name) == wildcard.as_ref())
        || host.parse().is_ok_and(|address| addresses.contains(&address));
    if !is_certified {
        remark!("Warning: the API's certificate is not valid for {host}; run `trireme configure --api-name {host}`.");
    }
    Ok(())
}

fn of_this_machine() -> Result<Access> {
    installed::admin_paths()?;
    let masters = installed::masters()?.iter().map(|master| (master.name.clone(), Master::api(master))).collect();
    let balanced = Chosen::of_cluster()?.shared_address().map(|address| SocketAddr::new(address, API_PORT));
    Ok(Access { id: origin(&settings::own_cluster_id()?).to_owned(), pki: PKI.into(), balanced, masters })
}

fn of_local_cluster(dir: &DataDirArgs) -> Result<Access> {
    let layout = Layout::find(dir.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    let masters = spec.masters.iter().map(|master| (master.name.clone(), master.api)).collect();
    Ok(Access { id: spec.short_id().to_owned(), pki: layout.pki(), balanced: Some(spec.balancer()), masters })
}

/// The first file of `KUBECONFIG`, or `~/.kube/config`. A link stays a link.
fn file_of_kubectl() -> Result<PathBuf> {
    let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
    let first =
        std::env::split_paths(&listed).find(|path| !path.as_os_str().is_empty() && path != Path::new(installed::KUBECONFIG));
    let path = first
        .or_else(|| Some(std::env::home_dir()?.join(".kube/config")))
        .context("cannot find the home directory; set KUBECONFIG")?;
    Ok(path.canonicalize().or_else(|_| std::path::absolute(&path))?)
}

/// Adds `context`, which survives the loss of a master, and a context for each master.
fn add_to(existing: &str, access: &Access, context: &str, server: Option<String>) -> Result<String> {
    let files = KeyDir::new(&access.pki);
    let ca_bundle = files.read("ca")?.certificate;
    let admin = files.read("admin")?;
    let direct =
        |(name, api): &(String, SocketAddr)| Server { context: format!("{context}-{name}"), url: format!("https://{api}") };
    let mut servers: Vec<Server> = access.masters.iter().map(direct).collect();
    let user = format!("{context}-admin");
    let text = match server.or(access.balanced.map(|address| format!("https://{address}"))) {
        Some(url) => {
            servers.push(Server { context: context.to_owned(), url });
            existing.to_owned()
        }
        None => {
            let masters: Vec<SocketAddr> = access.masters.iter().map(|(_, api)| *api).collect();
            let (url, plugin) = connect::plugin(&masters, &ca_bundle, &admin);
            merge_for_user(existing, &[Server { context: context.to_owned(), url }], &ca_bundle, context, plugin)?
        }
    };
    kubeconfig::use_context(&merge_for_user(&text, &servers, &ca_bundle, &user, kubeconfig::credentials(&admin))?, context)
}

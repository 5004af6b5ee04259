//! `trireme pki`: creates certificates for clusters on real machines.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use trireme_localcluster::{
    args::LifetimeArgs,
    kubeconfig::{self, Server},
    pki::API_SERVICE_ADDRESS,
};
use trireme_output::say;
use trireme_transport::certificates::{
    CertificateAuthority, CertificateChange, CertificateIssuer, FileChange, KeyDir, write_private,
};

#[derive(Debug, Args)]
pub struct PkiArgs {
    #[command(subcommand)]
    pub command: PkiCommand,
}

#[derive(Debug, Subcommand)]
pub enum PkiCommand {
    /// Create the certificates of one master, and the cluster's CA if the directory has no CA yet.
    Master(PkiMasterArgs),
    /// Create the certificate of one node.
    Node(PkiNodeArgs),
    /// Create the administrator's kubeconfig.
    Admin(PkiAdminArgs),
    /// Create a client certificate for a program that stores its own data through the etcd API.
    EtcdClient(PkiEtcdClientArgs),
}

#[derive(Debug, Args)]
pub struct PkiMasterArgs {
    /// The master's name.
    pub name: String,
    /// The directory with the CA (`ca.crt`, `ca.key`). The new certificates are written to a subdirectory named after the master.
    #[arg(long, value_name = "DIR")]
    pub authority_dir: PathBuf,
    /// The cluster's id, the same as for `trireme master`.
    #[arg(long, value_name = "ID", value_parser = trireme_primitives::member::cluster_id)]
    pub cluster_id: String,
    /// An IP address at which others reach the master. May be given more than once.
    #[arg(long = "address", required = true, value_name = "IP")]
    pub addresses: Vec<IpAddr>,
    /// A DNS name at which others reach the master. May be given more than once.
    #[arg(long = "dns-name", value_name = "NAME")]
    pub dns_names: Vec<String>,
    /// The cluster IP of the `kubernetes` Service: the first address in the masters' `--service-cidr`.
    #[arg(long, value_name = "IP", default_value_t = API_SERVICE_ADDRESS)]
    pub service_address: IpAddr,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

#[derive(Debug, Args)]
pub struct PkiNodeArgs {
    /// The node's name.
    pub name: String,
    /// The directory with the CA. The new certificate is written to a subdirectory named after the node.
    #[arg(long, value_name = "DIR")]
    pub authority_dir: PathBuf,
    /// An IP address at which others reach the node. May be given more than once.
    #[arg(long = "address", required = true, value_name = "IP")]
    pub addresses: Vec<IpAddr>,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

#[derive(Debug, Args)]
pub struct PkiAdminArgs {
    /// The directory with the CA.
    #[arg(long, value_name = "DIR")]
    pub authority_dir: PathBuf,
    /// The API's URL, `https://host:port`.
    #[arg(long, value_name = "URL")]
    pub server: String,
    /// Where to write the kubeconfig. If the file exists, its other entries are kept.
    #[arg(long, value_name = "FILE")]
    pub output: PathBuf,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

#[derive(Debug, Args)]
pub struct PkiEtcdClientArgs {
    /// The program's name.
    pub name: String,
    /// The directory with the CA. The new certificate is written to a subdirectory named after the program.
    #[arg(long, value_name = "DIR")]
    pub authority_dir: PathBuf,
    /// The key prefix that the program may read and write, such as `/shop/`. Keys under `/registry/` are never included.
    #[arg(long, value_name = "PREFIX")]
    pub prefix: String,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

/// Runs `trireme pki`.
pub fn run(args: &PkiArgs, now: Timestamp) -> Result<()> {
    match &args.command {
        PkiCommand::Master(args) => create_master(args, now),
        PkiCommand::Node(args) => create_node(args, now),
        PkiCommand::Admin(args) => create_admin(args, now),
        PkiCommand::EtcdClient(args) => create_etcd_client(args, now),
    }
}

fn create_master(args: &PkiMasterArgs, now: Timestamp) -> Result<()> {
    let ca = CertificateAuthority::open(&args.authority_dir, now)?;
    let _lock = KeyDir::new(&args.authority_dir).lock()?;
    let dir = args.authority_dir.join(&args.name);
    let issuing = issuing(&ca, args.lifetime, now);
    let addresses = [args.addresses.as_slice(), &[args.service_address]].concat();
    say_reissued(&issuing.master(&dir, &args.name, &args.cluster_id, &addresses, &args.dns_names)?);
    say_next_step(&dir, &args.name);
    Ok(())
}

fn create_node(args: &PkiNodeArgs, now: Timestamp) -> Result<()> {
    let ca = CertificateAuthority::load(&args.authority_dir)?;
    let _lock = KeyDir::new(&args.authority_dir).lock()?;
    let dir = args.authority_dir.join(&args.name);
    say_reissued(&issuing(&ca, args.lifetime, now).node(&dir, &args.name, &args.addresses)?);
    say_next_step(&dir, &args.name);
    Ok(())
}

fn create_admin(args: &PkiAdminArgs, now: Timestamp) -> Result<()> {
    let ca = CertificateAuthority::load(&args.authority_dir)?;
    let files = KeyDir::new(&args.authority_dir);
    let _lock = files.lock()?;
    say_reissued(&[issuing(&ca, args.lifetime, now).admin(&args.authority_dir)?]);
    let servers = [Server { context: "trireme".to_owned(), url: args.server.clone() }];
    let text = kubeconfig::merge(&kubeconfig::read(&args.output)?, &servers, ca.certificate(), &files.read("admin")?);
    let text = text.with_context(|| format!("{} is not a kubeconfig", args.output.display()))?;
    write_private(&args.output, text.as_bytes())?;
    say!("{} is the administrator's kubeconfig", args.output.display());
    Ok(())
}

fn create_etcd_client(args: &PkiEtcdClientArgs, now: Timestamp) -> Result<()> {
    let ca = CertificateAuthority::load(&args.authority_dir)?;
    let _lock = KeyDir::new(&args.authority_dir).lock()?;
    let dir = args.authority_dir.join(&args.name);
    say_reissued(&[issuing(&ca, args.lifetime, now).etcd_client(&dir, &args.name, &args.prefix)?]);
    say!("give the files in {} to {}", dir.display(), args.name);
    Ok(())
}

fn issuing<'a>(ca: &'a CertificateAuthority, lifetime: LifetimeArgs, now: Timestamp) -> CertificateIssuer<'a> {
    CertificateIssuer { ca, lifetime: lifetime.lifetime().unwrap_or_default(), now }
}

/// Prints which certificates were replaced, and why.
fn say_reissued(changes: &[FileChange]) {
    for (path, change) in changes {
        if let CertificateChange::Reissued(reason) = change {
            say!("replaced {}: {reason}", path.display());
        }
    }
}

fn say_next_step(dir: &Path, name: &str) {
    say!("copy {} to the machine of {name}, and specify it there with --pki-dir", dir.display());
}

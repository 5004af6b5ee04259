//! `trireme certs`: shows and renews certificates, of a local cluster or in a directory.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use comfy_table::{Table, presets};
use jiff::Timestamp;
use serde::Serialize;
use trireme_localcluster::{
    args::{DataDirArgs, LifetimeArgs},
    kubeconfig,
    layout::Layout,
    pki,
    spec::ClusterSpec,
};
use trireme_output::{OutputFormat, remark, say};
use trireme_transport::certificates::{
    Certificate, CertificateAuthority, KeyDir, Lifetime, read_credentials,
    renew::{Renewal, Renewed, Which},
    write_private,
};

use crate::installed;

const DAY_SECONDS: i64 = 24 * 3600;
/// Warn this long before the CA expires. Replacing it takes time, because every certificate must be replaced with it.
const CA_WARNING_DAYS: i64 = 365;

#[derive(Debug, Args)]
pub struct CertsArgs {
    #[command(subcommand)]
    pub command: CertsCommand,
}

#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Show the certificates of the local cluster, or the certificates in a directory.
    Status(StatusArgs),
    /// Renew certificates, keeping their names and addresses. Running processes reload them.
    Renew(RenewArgs),
}

/// Where the certificates are.
#[derive(Debug, Args)]
pub struct LocationArgs {
    #[command(flatten)]
    pub local: DataDirArgs,
    /// A directory with the certificates of real machines, to use instead of a local cluster. Subdirectories are included.
    #[arg(long, value_name = "DIR", conflicts_with = "data_dir")]
    pub pki_dir: Option<PathBuf>,
}

impl LocationArgs {
    /// `None` for a local cluster.
    fn pki_dir(&self) -> Option<PathBuf> {
        self.pki_dir.clone().or_else(|| installed::is_meant(&self.local).then(|| installed::PKI.into()))
    }
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub location: LocationArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct RenewArgs {
    /// Whose certificates to renew: names of masters and nodes, or `admin` [default: all].
    pub names: Vec<String>,
    #[command(flatten)]
    pub location: LocationArgs,
    /// The directory with the CA's key, for `--pki-dir` [default: the same directory].
    #[arg(long, value_name = "DIR", requires = "pki_dir")]
    pub authority_dir: Option<PathBuf>,
    /// Renew only certificates with less than a third of their lifetime left.
    #[arg(long)]
    pub due: bool,
    /// An administrator's kubeconfig to update with the new certificate, for `--pki-dir`. A local cluster's kubeconfig is always
    /// updated.
    #[arg(long, value_name = "FILE", requires = "pki_dir")]
    pub kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    pub lifetime: LifetimeArgs,
}

/// What `trireme certs status` shows of one certificate.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    file: PathBuf,
    subject: String,
    /// The DNS names and addresses that it is valid for.
    names: Vec<String>,
    not_before: String,
    not_after: String,
    /// In whole days; negative after it has expired.
    days_left: i64,
    seconds_left: i64,
    #[serde(rename = "authority")]
    ca: String,
    key: KeyState,
    /// What is wrong now, or will be soon.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum KeyState {
    Fits,
    /// There is no key file, which is right for a copy of the CA's certificate.
    Absent,
    DoesNotFit,
}

pub fn run(args: &CertsArgs, now: Timestamp) -> Result<()> {
    match &args.command {
        CertsCommand::Status(args) => status(args, now),
        CertsCommand::Renew(args) => renew(args, now),
    }
}

fn load_local_cluster(args: &DataDirArgs) -> Result<(Layout, ClusterSpec)> {
    let layout = Layout::find(args.data_dir.as_deref())?;
    let spec = ClusterSpec::load_existing(&layout)?;
    Ok((layout, spec))
}

/// The directories with certificates, each with the name of its owner.
fn dirs_by_owner(args: &LocationArgs) -> Result<Vec<(String, PathBuf)>> {
    let Some(root) = &args.pki_dir() else {
        let (layout, spec) = load_local_cluster(&args.local)?;
        return Ok(pki::dirs(&layout, &spec));
    };
    let mut dirs = vec![("admin".to_owned(), root.clone())];
    for entry in std::fs::read_dir(root).with_context(|| format!("cannot read {}", root.display()))? {
        let path = entry.with_context(|| format!("cannot read {}", root.display()))?.path();
        if path.is_dir() && path.join("ca.crt").exists() {
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
            dirs.push((name, path));
        }
    }
    dirs.sort_by(|left, right| left.1.cmp(&right.1));
    Ok(dirs)
}

fn status(args: &StatusArgs, now: Timestamp) -> Result<()> {
    let mut rows = Vec::new();
    for (_, dir) in dirs_by_owner(&args.location)? {
        let files = KeyDir::new(&dir);
        let ca = files.certificate("ca");
        let ca_pem = trireme_text::read_file(&ca).with_context(|| format!("cannot read {}", ca.display()))?;
        let ca_certificates =
            Certificate::parse_all(&ca_pem).with_context(|| format!("{} is not a certificate", ca.display()))?;
        let names = std::iter::once("ca".to_owned()).chain(files.names()?);
        for name in names {
            rows.push(describe(&files, &name, &ca_certificates, now)?);
        }
    }
    match args.output {
        OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&rows)?),
        OutputFormat::Table => print(&rows),
    }
    Ok(())
}

fn describe(files: &KeyDir, name: &str, ca_certificates: &[Certificate], now: Timestamp) -> Result<Row> {
    let file = files.certificate(name);
    let key_file = files.key(name);
    let text = trireme_text::read_file(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let certificate = Certificate::parse(&text).with_context(|| format!("{} is not a certificate", file.display()))?;
    let key = match read_credentials(&file, &key_file) {
        Ok(_) => KeyState::Fits,
        Err(_) if !key_file.exists() => KeyState::Absent,
        Err(_) => KeyState::DoesNotFit,
    };
    let is_ca = name == "ca";
    let seconds_left = certificate.left_seconds(now);
    let is_signed = is_ca || ca_certificates.iter().any(|ca| certificate.is_signed_by(ca));
    let warning = if !is_signed {
        Some("it is not signed by the ca.crt in the same directory".to_owned())
    } else if key == KeyState::DoesNotFit || (key == KeyState::Absent && !is_ca) {
        Some("its key is missing or belongs to another certificate".to_owned())
    } else if let Some(why) = certificate.not_valid_yet(now) {
        Some(why)
    } else if seconds_left <= 0 {
        Some("it has expired".to_owned())
    } else if is_ca && seconds_left < CA_WARNING_DAYS * DAY_SECONDS {
        Some("the CA expires soon, and every certificate with it: replace it (`trireme rotate-authority`)".to_owned())
    } else if !is_ca && certificate.is_due(now) {
        Some("it is due for renewal".to_owned())
    } else {
        None
    };
    let addresses = certificate.subject.addresses.iter().map(ToString::to_string);
    Ok(Row {
        subject: certificate.subject_text.clone(),
        names: certificate.subject.dns_names.iter().cloned().chain(addresses).collect(),
        not_before: certificate.not_before.to_string(),
        not_after: certificate.not_after.to_string(),
        days_left: seconds_left.div_euclid(DAY_SECONDS),
        seconds_left,
        ca: certificate.issuer_text.clone(),
        key,
        warning,
        file,
    })
}

fn print(rows: &[Row]) {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(["FILE", "SUBJECT", "NOT AFTER", "DAYS LEFT", "AUTHORITY", "KEY", "NAMES AND ADDRESSES"]);
    if !std::io::stdout().is_terminal() {
        table.set_width(u16::MAX);
    }
    for row in rows {
        let key = match row.key {
            KeyState::Fits => "fits",
            KeyState::Absent => "-",
            KeyState::DoesNotFit => "does not fit",
        };
        table.add_row([
            row.file.display().to_string(),
            row.subject.clone(),
            row.not_after.clone(),
            row.days_left.to_string(),
            row.ca.clone(),
            key.to_owned(),
            row.names.join(","),
        ]);
    }
    say!("{table}");
    for row in rows {
        if let Some(warning) = &row.warning {
            remark!("{}: {warning}", row.file.display());
        }
    }
}

fn renew(args: &RenewArgs, now: Timestamp) -> Result<()> {
    let dirs = dirs_by_owner(&args.location)?;
    if let Some(unknown) = args.names.iter().find(|name| dirs.iter().all(|(owner, _)| owner != *name)) {
        let owners: Vec<&str> = dirs.iter().map(|(owner, _)| owner.as_str()).collect();
        bail!("there are no certificates for `{unknown}`; there are certificates for {}", owners.join(", "));
    }
    let which = if args.due { Which::Due } else { Which::All };
    let lifetime = args.lifetime.lifetime();
    let renewed = match &args.location.pki_dir() {
        None => {
            let (layout, spec) = load_local_cluster(&args.location.local)?;
            pki::renew(&layout, &spec, &args.names, which, lifetime, now)?
        }
        Some(root) => renew_dir(args, root, &dirs, which, lifetime, now)?,
    };
    for path in &renewed.files {
        say!("renewed {}", path.display());
    }
    if renewed.files.is_empty() && renewed.failures.is_empty() {
        say!("no certificate is due for renewal");
    }
    if !renewed.failures.is_empty() {
        bail!("{}", renewed.failures.join("\n"));
    }
    Ok(())
}

/// Renews certificates in a directory for real machines. The CA's key must be on this machine.
fn renew_dir(
    args: &RenewArgs,
    root: &Path,
    dirs: &[(String, PathBuf)],
    which: Which,
    lifetime: Option<Lifetime>,
    now: Timestamp,
) -> Result<Renewed> {
    let authority_dir = args.authority_dir.as_deref().unwrap_or(root);
    let ca = CertificateAuthority::load(authority_dir)
        .context("the CA's key is needed to renew certificates; specify its directory with --authority-dir")?;
    let _lock = KeyDir::new(authority_dir).lock()?;
    let admin = KeyDir::new(root);
    let old_admin = admin.read("admin").ok();
    let renewal = Renewal { ca: &ca, which, lifetime, now };
    let mut renewed = Renewed::default();
    for (owner, dir) in dirs {
        if args.names.is_empty() || args.names.contains(owner) {
            renewal.dir(dir, &KeyDir::new(dir).names()?, &mut renewed);
        }
    }
    if let Some(path) = &args.kubeconfig {
        let old_admin = old_admin.with_context(|| {
            format!("cannot read {}, which identifies the administrator in the kubeconfig", admin.certificate("admin").display())
        })?;
        let existing = kubeconfig::read(path)?;
        match kubeconfig::renew(&existing, kubeconfig::AdminUser::WithCertificate(&old_admin.certificate), &admin.read("admin")?)?
        {
            Some(text) => write_private(path, text.as_bytes())?,
            None => renewed.failures.push(format!("{} does not contain the administrator's old certificate", path.display())),
        }
    }
    Ok(renewed)
}

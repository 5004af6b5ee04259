//! `trireme rotate-authority`: replaces the cluster's certificate authority in two steps. Between them, both are trusted.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use trireme_admin::installed::PKI;
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{Certificate, CertificateAuthority, Credentials, KeyDir};

use crate::{
    certificates::own_ca_bundle,
    cluster::Cluster,
    control::{client::MachineClient, messages::Change},
    services::remove,
};

#[derive(Debug, Args)]
pub struct RotateAuthorityArgs {
    /// Run the second step: replace the certificates of all machines, and stop trusting the old CA.
    #[arg(long)]
    pub finish: bool,
}

/// Has the new CA between the two steps, on the machine that has made the first one.
fn next_dir() -> PathBuf {
    Path::new(PKI).join("next")
}

pub async fn run(args: &RotateAuthorityArgs) -> Result<()> {
    let cluster = Cluster::connect()?;
    let rotating = async {
        let unmanaged = cluster.unmanaged(&cluster.machines().await?).await?.join(", ");
        ensure!(unmanaged.is_empty(), "{unmanaged} did not join with a token, and would be locked out; remove them first");
        if args.finish { finish(&cluster).await } else { start(&cluster).await }
    };
    cluster.exclusively(rotating).await
}

async fn start(cluster: &Cluster) -> Result<()> {
    let survey = cluster.survey().await?.complete()?;
    let current = Certificate::parse(&own_ca_bundle()?)?;
    let next = Certificate::parse(CertificateAuthority::open(&next_dir(), SystemClock.now())?.certificate())?;
    // After an interrupted second step, some masters sign with the new CA.
    let has_begun_to_finish = survey.iter().flat_map(|(_, statuses)| statuses).any(|it| it.signer == next.key_digest);
    ensure!(!has_begun_to_finish, "the second step has begun; run `trireme rotate-authority --finish`");
    let both = [current.key_digest.clone(), next.key_digest.clone()];
    let behind = survey.into_iter().filter(|(_, statuses)| statuses.iter().any(|status| status.ca_bundle != both));
    let change = Change::Trust(current.to_pem() + &next.to_pem());
    cluster.roll(behind.map(|(client, _)| client).collect(), &[], &change, "trusts both CAs").await?;
    say!(
        "Now restart the pods that use the API, and hand out new kubeconfigs (`trireme kubeconfig`), so that they trust both too.\n\
         Then run `trireme rotate-authority --finish` on this machine."
    );
    Ok(())
}

async fn finish(cluster: &Cluster) -> Result<()> {
    const START_FIRST: &str = "run `trireme rotate-authority` on this machine first";
    let next = KeyDir::new(&next_dir()).read("ca").ok().context(START_FIRST)?;
    let digest = Certificate::parse(&next.certificate)?.key_digest;
    let survey = cluster.survey().await?.complete()?;
    for (client, statuses) in &survey {
        let is_trusted = statuses.iter().all(|status| status.ca_bundle.contains(&digest));
        ensure!(is_trusted, "{} does not trust the new CA; {START_FIRST}", client.machine.name);
    }
    let machines: Vec<MachineClient> = survey.into_iter().map(|(client, _)| client).collect();
    let (masters, nodes) = machines.iter().cloned().partition(|client| client.machine.role.has_master());
    let old = Certificate::parse_all(&own_ca_bundle()?)?.into_iter().filter(|ca| ca.key_digest != digest);
    let certificate = old.fold(next.certificate.clone(), |both, old| both + &old.to_pem());
    cluster.roll(masters, &[], &Change::SignWith(Credentials { certificate, key: next.key }), "has new certificates").await?;
    cluster.roll(nodes, &[], &Change::Renew, "has a new certificate").await?;
    // With the administrator's new certificate.
    let cluster = Cluster::connect()?;
    cluster.roll(cluster.machines().await?, &[], &Change::Trust(next.certificate), "trusts only the new CA").await?;
    remove(next_dir())?;
    say!("All certificates and tokens of the old CA are invalid. `trireme kubeconfig` prints a new kubeconfig.");
    Ok(())
}

//! What a master with the CA's key needs to sign CertificateSigningRequests.

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use trireme_apiserver::SignerConfig;
use trireme_consensus::Consensus;
use trireme_transport::certificates::{Certificate, CertificateAuthority, Lifetime, Subject, TlsPaths};

use crate::settings::MasterSettings;

/// `None` without the CA's key.
pub fn config(settings: &MasterSettings, consensus: Arc<Consensus>) -> Option<SignerConfig> {
    let authority_dir = settings.authority_dir.clone()?;
    let pki_dir = settings.pki_dir.clone();
    let chosen = settings.security.cluster_signing_duration.map(|duration| Lifetime::seconds(duration.as_secs().unsigned_abs()));
    Some(SignerConfig {
        load: Arc::new(move || load(&authority_dir, &pki_dir, &consensus).map_err(|error| format!("{error:#}"))),
        lifetime: chosen.unwrap_or_default(),
    })
}

fn load(authority_dir: &Path, pki_dir: &Path, consensus: &Consensus) -> Result<(CertificateAuthority, Subject)> {
    let ca = CertificateAuthority::load(authority_dir)?;
    let path = TlsPaths::in_dir(pki_dir, "api").certificate;
    let api = Certificate::parse(&trireme_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))?)?;
    ensure!(api.is_signed_by(&Certificate::parse(ca.certificate())?), "--authority-dir belongs to another cluster");
    let mut masters = api.subject;
    for member in consensus.status().members.into_iter().map(|listed| listed.member) {
        let host = member.address.rsplit_once(':').unwrap_or_default().0.trim_matches(['[', ']']);
        match host.parse() {
            Ok(address) => masters.addresses.push(address),
            Err(_) => masters.dns_names.push(host.to_owned()),
        }
        masters.dns_names.push(member.name);
    }
    Ok((ca, masters))
}

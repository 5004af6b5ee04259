//! A certificate authority for tests, and certificates that change while a group runs.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};
use trireme_consensus::{PeerTls, TlsError};
use trireme_transport::{certificates::Credentials, identity::PEERS};

use crate::cluster::{Cluster, converge, read, write};

pub struct CertificateAuthority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl CertificateAuthority {
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.distinguished_name.push(DnType::CommonName, "test CA");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Self { issuer }
    }

    /// A certificate with the name `dns_name`.
    pub fn keys(&self, dns_name: &str) -> PeerTls {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![dns_name.to_owned()]).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, PEERS);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        PeerTls {
            ca_pem: self.issuer.pem(),
            credentials: Credentials { certificate: certificate.pem(), key: key.serialize_pem() },
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_use_new_certificates_without_a_restart() {
    let mut cluster = Cluster::start().await;
    let (leader, _) = cluster.leader().await;
    write(&cluster.members[&leader], "key", "before").await.unwrap();
    for member in cluster.members.values() {
        let foreign = member.replace_keys(&cluster.ca.keys("somebody.else"));
        assert!(matches!(foreign, Err(TlsError::Name(_))), "{foreign:?}");
        let mut mixed = cluster.keys();
        mixed.credentials.key = cluster.keys().credentials.key;
        assert!(matches!(member.replace_keys(&mixed), Err(TlsError::Certificate(_))), "a key of another certificate");
        member.replace_keys(&cluster.keys()).unwrap();
    }
    // All connections of this member are opened again, in both directions.
    let follower = cluster.followers(leader)[0];
    cluster.kill(follower).await;
    cluster.restart(follower).await.unwrap();
    write(&cluster.members[&follower], "key", "after").await.unwrap();
    converge(&cluster).await;
    assert_eq!(read(&cluster.members[&leader], "key").await.unwrap().as_deref(), Some("after"));
    cluster.shutdown().await;
}

//! The settings of a listener's handshakes.

use std::sync::{Arc, LazyLock};

use rustls::{
    ServerConfig, ServerConnection,
    crypto::ring::{Ticketer, sign::any_supported_type},
    pki_types::{PrivateKeyDer, UnixTime},
    server::{NoServerSessionStorage, ProducesTickets, ResolvesServerCert, ResolvesServerCertUsingSni},
    sign::CertifiedKey,
};
use trireme_gateway_rules::table::{ListenerTls, Protocol};

use super::{ClientCertificate, provider, verifier::Verifier, versions};

/// What all listeners of a proxy share.
pub struct SharedTls {
    /// It lets clients resume their sessions.
    tickets: Option<Arc<dyn ProducesTickets>>,
    stand_in: LazyLock<Option<Arc<CertifiedKey>>>,
}

impl Default for SharedTls {
    fn default() -> Self {
        SharedTls { tickets: Ticketer::new().ok(), stand_in: LazyLock::new(stand_in) }
    }
}

fn stand_in() -> Option<Arc<CertifiedKey>> {
    let key = rcgen::KeyPair::generate().ok()?;
    let mut parameters = rcgen::CertificateParams::new(["ingress.local".to_owned()]).ok()?;
    parameters.distinguished_name.push(rcgen::DnType::CommonName, "Trireme Gateway Default Certificate");
    let certificate = parameters.self_signed(&key).ok()?;
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into())).ok()?;
    Some(Arc::new(CertifiedKey::new(vec![certificate.der().clone()], key)))
}

#[derive(Debug)]
pub struct ServerTls {
    /// Without certificates and protocols. `None` if no handshake can succeed.
    config: Option<ServerConfig>,
    verifier: Option<Arc<Verifier>>,
    has_http2: bool,
    pub stand_in: Option<Arc<CertifiedKey>>,
}

impl ServerTls {
    pub fn new(tls: &ListenerTls, shared: &SharedTls) -> ServerTls {
        let verifier = tls.clients.as_ref().map(|validation| Arc::new(Verifier::new(validation)));
        ServerTls {
            config: config(tls, verifier.clone(), shared),
            verifier,
            has_http2: !tls.without_http2,
            stand_in: if tls.has_stand_in { shared.stand_in.clone() } else { None },
        }
    }

    pub fn config(&self, protocol: Protocol, certificates: Arc<dyn ResolvesServerCert>) -> Option<Arc<ServerConfig>> {
        let mut config = self.config.clone()?;
        config.cert_resolver = certificates;
        if protocol == Protocol::Https {
            if self.has_http2 {
                config.alpn_protocols.push(b"h2".to_vec());
            }
            config.alpn_protocols.extend([b"http/1.1".to_vec(), b"http/1.0".to_vec()]);
        }
        Some(Arc::new(config))
    }

    /// `None` if the listener has not asked for one.
    pub fn client_certificate(&self, connection: &ServerConnection, now: UnixTime) -> Option<ClientCertificate> {
        Some(self.verifier.as_ref()?.judge(connection.peer_certificates().unwrap_or_default(), now))
    }
}

fn config(tls: &ListenerTls, verifier: Option<Arc<Verifier>>, shared: &SharedTls) -> Option<ServerConfig> {
    let builder =
        ServerConfig::builder_with_provider(provider(&tls.policy)).with_protocol_versions(&versions(&tls.policy)).ok()?;
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier.for_handshakes())),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(ResolvesServerCertUsingSni::new()));
    config.ignore_client_order = tls.policy.prefers_own_order;
    if tls.clients.is_some() {
        // A resumed session may be from before the listener asked for certificates, or from before their CA was removed.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    } else if let Some(tickets) = &shared.tickets {
        config.ticketer = tickets.clone();
    }
    Some(config)
}

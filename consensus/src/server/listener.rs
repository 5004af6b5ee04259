//! Accepts the connections of other members.

use std::{error::Error, net::SocketAddr, sync::Arc};

use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use trireme_primitives::member::MemberId;
use trireme_transport::{
    serve::{accept, handshake},
    tcp::{Listener, TcpConnection},
};

use super::{
    peer_server::{PeerServer, PeerServices},
    replication::without_repetitions,
    target_check::{ExpectedTarget, TargetCheck},
};
use crate::{
    raft::wire::proto::{open_stream::Call, peer_server},
    transport::{
        channel::Channels,
        frames::FramedConnection,
        protocol::{FRAMES, MAX_MESSAGE_BYTES},
    },
};

/// Serves the protocol between members.
#[derive(Clone)]
pub struct PeerListener {
    pub member_id: MemberId,
    pub channels: Channels,
    pub services: Arc<PeerServices>,
}

impl PeerListener {
    /// Serves other members on `listener` until `shutdown`, then closes every connection.
    pub async fn run(self, listener: Listener, shutdown: CancellationToken) {
        // Dropping the connections closes them.
        let _closed = accept(listener, &shutdown, |stream, peer| {
            let this = self.clone();
            async move {
                if let Err(reason) = this.serve_connection(stream, peer).await {
                    tracing::debug!(%peer, %reason, "the connection of a member ended");
                }
            }
        })
        .await;
    }

    async fn serve_connection(self, stream: TcpConnection, peer: SocketAddr) -> Result<(), Box<dyn Error + Send + Sync>> {
        let tls = self.channels.tls().clone();
        let Some(stream) = handshake(stream, peer, tls.server.clone()).await else { return Ok(()) };
        if !tls.is_member(stream.get_ref().1.peer_certificates()) {
            tracing::warn!(%peer, "refused a client whose certificate does not belong to a member of this cluster");
            return Err("not the certificate of a member".into());
        }
        let expected = Arc::new(ExpectedTarget {
            cluster: self.channels.cluster().clone(),
            member: self.member_id.0.to_string(),
            dir: self.services.dir.ids().own.to_string(),
            other_dir_expected: self.services.dir.other_dir_expected.clone(),
        });
        let server = PeerServer { services: self.services };
        if stream.get_ref().1.alpn_protocol() == Some(FRAMES) {
            let connection = FramedConnection::new(stream, self.channels.timing());
            return Ok(serve_frames(connection, &server, &expected).await?);
        }
        let server = peer_server::PeerServer::new(server)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let mut builder = auto::Builder::new(TokioExecutor::new()).http2_only();
        builder
            .http2()
            .timer(TokioTimer::new())
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20)
            .keep_alive_interval(self.channels.timing().keep_alive_interval)
            .keep_alive_timeout(self.channels.timing().keep_alive_timeout);
        builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(TargetCheck { expected, inner: server })).await
    }
}

async fn serve_frames(
    mut connection: FramedConnection<TlsStream<TcpConnection>>,
    server: &PeerServer,
    expected: &ExpectedTarget,
) -> Result<(), Status> {
    let opening = connection.opening().await?;
    let checked = expected.check_opening(&opening);
    match opening.call() {
        Call::AppendStream => {
            let checked = checked.and_then(|()| server.check_admitted());
            let append = |requests| checked.map(|()| without_repetitions(server.services.replication.append_stream(requests)));
            connection.serve(append).await
        }
        Call::Forward => connection.serve(|requests| checked.map(|()| server.services.forwarding.forward(requests))).await,
        Call::Unspecified => {
            connection.serve::<(), ()>(|_| Err(Status::unimplemented("this member does not know the call"))).await
        }
    }
}

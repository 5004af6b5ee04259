//! Connections to other members: opened when needed, one for each lane, so that a large message never delays a heartbeat.

use std::{collections::HashMap, io, pin::Pin, sync::Arc};

use futures::{Stream, StreamExt};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::runtime::Handle;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};
use trireme_primitives::member::MemberId;

use super::{
    dialer::{Dialer, PeerStream},
    frames::FramedConnection,
    peer_metrics::PeerMetrics,
    protocol::{ANY_MEMBER, CLUSTER_HEADER, DIR_HEADER, FRAMES, MAX_MESSAGE_BYTES, MessageStream, TARGET_HEADER},
    tls::{PeerTls, TlsEnds, TlsError},
};
use crate::{
    member::Member,
    raft::wire::proto::{self, open_stream::Call, peer_client::PeerClient},
    timing::Timing,
};

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TrafficClass {
    /// Heartbeats, votes, read indexes, status: small and urgent.
    Control,
    /// Log entries for a member that does not know frames.
    Replication,
    /// Proposals for such a leader.
    Forward,
    Snapshot,
}

/// The member that a request is for. Any other member at its address refuses the request, and so does the same member with
/// another data directory: after losing its data, it may lead a second group.
#[derive(Clone, Copy)]
pub struct Addressee<'a> {
    pub id: MemberId,
    pub address: &'a str,
    /// `None` for a member that has not registered yet.
    pub dir: Option<u64>,
}

impl<'a> Addressee<'a> {
    pub fn new(id: MemberId, member: &'a Member) -> Self {
        Self { id, address: &member.address, dir: member.dir }
    }

    /// Whichever member listens at `address`. Only [`PeerClient::join`] is served that way.
    pub fn any_at(address: &'a str) -> Self {
        Self { id: ANY_MEMBER, address, dir: None }
    }
}

/// A client of one other member.
pub type Client = PeerClient<InterceptedService<Channel, Addressing>>;

/// Adds to each request the cluster and the member that it is for.
#[derive(Clone)]
pub struct Addressing {
    cluster: MetadataValue<Ascii>,
    target: MetadataValue<Ascii>,
    dir: Option<MetadataValue<Ascii>>,
}

impl Interceptor for Addressing {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(CLUSTER_HEADER, self.cluster.clone());
        request.metadata_mut().insert(TARGET_HEADER, self.target.clone());
        if let Some(dir) = &self.dir {
            request.metadata_mut().insert(DIR_HEADER, dir.clone());
        }
        Ok(request)
    }
}

/// Runs the tasks of connections in the member's runtime.
#[derive(Clone)]
struct MemberExecutor(Handle);

impl hyper::rt::Executor<Pin<Box<dyn Future<Output = ()> + Send>>> for MemberExecutor {
    fn execute(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn(task);
    }
}

/// One connection for each.
type ChannelKey = (MemberId, String, TrafficClass);

struct Shared {
    executor: MemberExecutor,
    dialer: Arc<dyn Dialer>,
    tls: TlsEnds,
    cluster: MetadataValue<Ascii>,
    timing: Timing,
    open: Mutex<HashMap<ChannelKey, Channel>>,
}

type Connection = TlsStream<Box<dyn PeerStream>>;

impl Shared {
    async fn connect(&self, target: MemberId, address: &str, tls: &Arc<ClientConfig>) -> io::Result<Connection> {
        let connecting = async {
            let stream = self.dialer.dial(target, address).await?;
            TlsConnector::from(tls.clone()).connect(self.tls.name.clone(), stream).await
        };
        match tokio::time::timeout(self.timing.connect_timeout, connecting).await {
            Ok(Ok(stream)) if !self.tls.is_member(stream.get_ref().1.peer_certificates()) => {
                Err(io::Error::other(format!("the certificate at {address} does not belong to a member")))
            }
            Ok(connected) => connected,
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("connecting to {address} took too long"))),
        }
    }
}

/// The connections of this member, opened when first used and again whenever they break.
#[derive(Clone)]
pub struct Channels {
    shared: Arc<Shared>,
    pub metrics: PeerMetrics,
}

impl Channels {
    /// Connections run in the runtime that this is called in.
    ///
    /// # Errors
    /// When the certificate is not for this cluster.
    pub fn new(dialer: Arc<dyn Dialer>, tls: &PeerTls, cluster_id: &str, timing: &Timing) -> Result<Self, TlsError> {
        let tls = TlsEnds::new(tls, cluster_id)?;
        let cluster = cluster_id.parse().map_err(|_| TlsError::ClusterId(cluster_id.to_owned()))?;
        let shared = Shared {
            executor: MemberExecutor(Handle::current()),
            dialer,
            tls,
            cluster,
            timing: timing.clone(),
            open: Mutex::new(HashMap::new()),
        };
        Ok(Self { metrics: PeerMetrics::default(), shared: Arc::new(shared) })
    }

    /// Uses another certificate in new connections. Open connections stay.
    pub fn replace_keys(&self, tls: &PeerTls) -> Result<(), TlsError> {
        self.shared.tls.replace(tls)
    }

    pub(crate) fn tls(&self) -> &TlsEnds {
        &self.shared.tls
    }

    pub(crate) fn timing(&self) -> &Timing {
        &self.shared.timing
    }

    pub(crate) fn cluster(&self) -> &MetadataValue<Ascii> {
        &self.shared.cluster
    }

    /// A client that connects when it is first used.
    pub fn client(&self, Addressee { id: target, address, dir }: Addressee<'_>, class: TrafficClass) -> Client {
        let key = (target, address.to_owned(), class);
        let channel = self.shared.open.lock().entry(key).or_insert_with(|| self.channel(target, address)).clone();
        let addressing = Addressing {
            cluster: self.shared.cluster.clone(),
            target: MetadataValue::from(target.0),
            dir: dir.map(MetadataValue::from),
        };
        PeerClient::with_interceptor(channel, addressing)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Opens the stream that replicates the log to a member.
    ///
    /// # Errors
    /// When the member cannot be reached, or refuses the stream.
    pub async fn append_stream(
        &self,
        addressee: Addressee<'_>,
        requests: impl Stream<Item = proto::AppendRequest> + Send + 'static,
    ) -> Result<MessageStream<proto::AppendResponse>, Status> {
        match self.connect_with_frames(addressee).await? {
            Some(connection) => connection.call(&self.opening(Call::AppendStream, addressee), requests).await,
            None => Ok(self.client(addressee, TrafficClass::Replication).append_stream(requests).await?.into_inner().boxed()),
        }
    }

    /// Opens the stream that forwards proposals to the leader.
    ///
    /// # Errors
    /// When the leader cannot be reached, or refuses the stream.
    pub async fn forward(
        &self,
        addressee: Addressee<'_>,
        requests: impl Stream<Item = proto::ForwardRequest> + Send + 'static,
    ) -> Result<MessageStream<proto::ForwardResponse>, Status> {
        match self.connect_with_frames(addressee).await? {
            Some(connection) => connection.call(&self.opening(Call::Forward, addressee), requests).await,
            None => Ok(self.client(addressee, TrafficClass::Forward).forward(requests).await?.into_inner().boxed()),
        }
    }

    /// `None` if the member knows only gRPC.
    async fn connect_with_frames(&self, addressee: Addressee<'_>) -> Result<Option<FramedConnection<Connection>>, Status> {
        let connected = self.shared.connect(addressee.id, addressee.address, &self.shared.tls.frames_client).await;
        let connection = connected.map_err(|error| Status::unavailable(error.to_string()))?;
        let has_frames = connection.get_ref().1.alpn_protocol() == Some(FRAMES);
        Ok(has_frames.then(|| FramedConnection::new(connection, &self.shared.timing)))
    }

    fn opening(&self, call: Call, addressee: Addressee<'_>) -> proto::OpenStream {
        proto::OpenStream {
            call: call.into(),
            cluster: String::from_utf8_lossy(self.shared.cluster.as_encoded_bytes()).into_owned(),
            target: addressee.id.0.to_string(),
            dir: addressee.dir.map(|dir| dir.to_string()),
        }
    }

    fn channel(&self, target: MemberId, address: &str) -> Channel {
        let shared = self.shared.clone();
        let address = address.to_owned();
        let connector = tower::service_fn(move |_uri: http::Uri| {
            let shared = shared.clone();
            let address = address.clone();
            async move { shared.connect(target, &address, &shared.tls.grpc_client).await.map(TokioIo::new) }
        });
        // The URI is never resolved: the connector knows the address.
        Endpoint::from_static("http://peer")
            .executor(self.shared.executor.clone())
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(8 << 20)
            .http2_keep_alive_interval(self.shared.timing.keep_alive_interval)
            .keep_alive_timeout(self.shared.timing.keep_alive_timeout)
            .keep_alive_while_idle(true)
            .connect_with_connector_lazy(connector)
    }

    /// Whether the machine at `address` refuses connections, so that the process of `target` must be dead.
    pub async fn is_refused(&self, target: MemberId, address: &str) -> bool {
        let dial = self.shared.dialer.dial(target, address);
        match tokio::time::timeout(self.shared.timing.connect_timeout, dial).await {
            Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
            Ok(Ok(_)) | Err(_) => false,
        }
    }

    /// Drops every connection. Each closes once nothing uses it.
    pub fn close(&self) {
        self.shared.open.lock().clear();
    }
}

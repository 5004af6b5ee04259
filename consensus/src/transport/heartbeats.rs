//! A leader's heartbeats to one member, on a stream that stays open. The stream shares the connection of the votes, so the first
//! heartbeat of a new leader waits for no handshake.

use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming};

use super::channel::Client;
use crate::raft::wire::proto::{AppendRequest, AppendResponse};

#[derive(Default)]
pub enum Heartbeats {
    #[default]
    Closed,
    Open(mpsc::UnboundedSender<AppendRequest>, Box<Streaming<AppendResponse>>),
    /// Masters up to 0.3.0 need one call for each heartbeat.
    Calls,
}

impl Heartbeats {
    /// Takes the stream, and returns it with the response. So a failure or a timeout closes it, and a late response cannot pass
    /// for that of the next heartbeat.
    ///
    /// # Errors
    /// When the member cannot be reached, or refuses the heartbeat.
    pub async fn send(self, client: impl Fn() -> Client, request: AppendRequest) -> Result<(Self, AppendResponse), Status> {
        let (requests, mut responses) = match self {
            Self::Open(requests, responses) => {
                // If the stream is broken, its responses say why.
                let _ = requests.send(request);
                (requests, responses)
            }
            Self::Closed => {
                let (requests, outgoing) = mpsc::unbounded_channel();
                // Cannot fail, because the receiver is still here.
                let _ = requests.send(request.clone());
                match client().heartbeat_stream(UnboundedReceiverStream::new(outgoing)).await {
                    Ok(responses) => (requests, Box::new(responses.into_inner())),
                    Err(status) if status.code() == Code::Unimplemented => return Self::call(client(), request).await,
                    Err(status) => return Err(status),
                }
            }
            Self::Calls => return Self::call(client(), request).await,
        };
        let response = responses.message().await?.ok_or_else(|| Status::unknown("the member closed the stream"))?;
        Ok((Self::Open(requests, responses), response))
    }

    async fn call(mut client: Client, request: AppendRequest) -> Result<(Self, AppendResponse), Status> {
        Ok((Self::Calls, client.append(request).await?.into_inner()))
    }
}

//! The Watch service: many watchers share one stream. Each watcher is a task with its own watch on the store. The stream's task
//! creates and cancels them, and keeps the order that etcd's clients rely on: "created" comes before a watcher's first event,
//! "canceled" after its last.

mod queue;
mod stream;
mod watcher;

use std::pin::Pin;

use futures::Stream;
use tonic::{Request, Response, Status, Streaming};

use self::queue::ResponseQueue;
use crate::{
    caller::Caller,
    error::{EtcdError, refuse},
    proto::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch},
    server::{EtcdServer, requires_leader},
};

#[tonic::async_trait]
impl Watch for EtcdServer {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        let (responses, outgoing) = ResponseQueue::new();
        let server = self.clone();
        tokio::spawn(async move {
            let shutdown = server.inner.shutdown.clone();
            let caller = Caller::from_request(&request);
            let wants_leader = requires_leader(&request);
            tokio::select! {
                () = stream::serve(server.clone(), caller, request.into_inner(), responses.clone()) => {}
                () = server.leader_lost(), if wants_leader => responses.fail(refuse(EtcdError::NoLeader)),
                () = shutdown.cancelled() => responses.fail(Status::unavailable("etcdserver: server stopped")),
            }
        });
        Ok(Response::new(Box::pin(outgoing)))
    }
}

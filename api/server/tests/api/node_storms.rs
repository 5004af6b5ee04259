//! What keeps thousands of nodes that reconnect from holding up other clients, each other, and a master that has just started.

use std::{
    sync::{Arc, Barrier},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt;
use http::Request;
use http_body_util::Empty;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{net::TcpStream, runtime::Builder, time::timeout};

use crate::support::{CertificateAuthority, TestServer};

const SERVICES: &str = "/api/v1/services";

#[tokio::test]
async fn only_nodes_wait_while_their_threads_are_busy() {
    let server = TestServer::start().await;
    let ca = CertificateAuthority::new();
    let node_threads = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let address = server.listen_with(&ca, node_threads.handle().clone()).await;
    let busy = Arc::new(Barrier::new(2));
    let (api, of_thread) = (server.api.clone(), busy.clone());
    // It also leaves a read barrier unfinished.
    node_threads.spawn(async move { (api.newest_version().now_or_never(), of_thread.wait(), of_thread.wait()) });
    busy.wait();
    let list = async |user, group| {
        let tls = tokio_rustls::TlsConnector::from(Arc::new(ca.client_config(user, Some(group))));
        let stream = TcpStream::connect(address).await.unwrap();
        let stream = tls.connect(ServerName::try_from("localhost").unwrap(), stream).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let request = Request::get(SERVICES).header("host", "localhost").body(Empty::<Bytes>::new()).unwrap();
        sender.send_request(request).await.unwrap().status().as_u16()
    };
    let of_node = list("system:node:n", "system:nodes").shared();
    let early = timeout(Duration::from_millis(500), of_node.clone()).await.ok();
    let of_user = timeout(Duration::from_secs(20), list("admin", "system:masters")).await.ok();
    busy.wait();
    let late = of_node.await;
    node_threads.shutdown_background();
    assert_eq!((early, of_user, late), (None, Some(200), 200));
}

#[tokio::test]
async fn a_watch_waits_until_a_master_has_caught_up() {
    let server = TestServer::start().await;
    let catching_up = server.api.clone().catch_up_first();
    let code_of = async |query| server.get(&format!("{SERVICES}?timeoutSeconds=1&{query}")).await.code;
    let watch = code_of("watch=1&resourceVersion=1").shared();
    assert!(timeout(Duration::from_secs(2), watch.clone()).await.is_err());
    assert_eq!(code_of("resourceVersion=0").await, 200);
    catching_up.await;
    assert_eq!(watch.await, 200);
}

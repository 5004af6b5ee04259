//! Asks one server one question: over UDP, and over TCP if the response does not fit.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use hickory_proto::op::ResponseCode;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::{Instant, timeout},
};

use super::{
    question::{Extensions, Question},
    response::{Mismatch, Response},
};
use crate::dns::request::MAX_UDP_RESPONSE_BYTES;

/// How long the complete response may take when a truncated one has arrived. Some firewalls drop DNS over TCP without an error.
const TCP_TIMEOUT: Duration = Duration::from_millis(750);
/// When a query without a response is sent again. A late response to the first one still counts.
const RESEND_INTERVAL: Duration = Duration::from_millis(1600);

/// Sends a question to a server, and returns its response. `ids` are random, so that nobody else can answer.
pub async fn ask(server: SocketAddr, question: &Question, ids: [u16; 2]) -> io::Result<Response> {
    let response = ask_with(server, question, ids[0], Extensions::Edns).await?;
    match response.code() {
        // Old servers refuse queries with EDNS.
        ResponseCode::FormErr | ResponseCode::NotImp => ask_with(server, question, ids[1], Extensions::None).await,
        _ => Ok(response),
    }
}

async fn ask_with(server: SocketAddr, question: &Question, id: u16, extensions: Extensions) -> io::Result<Response> {
    let query = question.query(id, extensions);
    let response = over_udp(server, &query, id, question).await;
    // Some servers cut a response in the middle of a record, or send more than the query allows.
    if !response.as_ref().map_or_else(|error| error.kind() == io::ErrorKind::InvalidData, Response::is_truncated) {
        return response;
    }
    let complete = timeout(TCP_TIMEOUT, over_tcp(server, &query, id, question)).await;
    match complete.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(complete) => Ok(complete),
        Err(error) => {
            tracing::debug!(%server, %error, "failed to get a long response over TCP; using the truncated response");
            response
        }
    }
}

async fn over_udp(server: SocketAddr, query: &[u8], id: u16, question: &Question) -> io::Result<Response> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // The kernel chooses a random port for each query, and passes on only what comes from the server.
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut buffer = [0; MAX_UDP_RESPONSE_BYTES as usize];
    loop {
        let Ok(length) = timeout(RESEND_INTERVAL, socket.recv(&mut buffer)).await else {
            socket.send(query).await?;
            continue;
        };
        match Response::read(buffer[..length?].to_vec(), id, question, Instant::now()) {
            Ok(response) => return Ok(response),
            Err(Mismatch::OtherQuery) => {}
            Err(mismatch @ Mismatch::Malformed) => return Err(io::Error::new(io::ErrorKind::InvalidData, mismatch)),
        }
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8], id: u16, question: &Question) -> io::Result<Response> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let length = stream.read_u16().await?;
    let mut response = vec![0; length.into()];
    stream.read_exact(&mut response).await?;
    Response::read(response, id, question, Instant::now()).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

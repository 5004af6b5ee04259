//! A small HTTP server whose responses a test decides, down to where a connection ends.

use std::{
    collections::HashMap,
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path and the query.
    pub target: String,
    headers: HashMap<String, String>,
    pub body: String,
}

impl Request {
    /// Empty if the request does not have it.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

#[derive(Default)]
pub struct RegistryResponse {
    pub status: u16,
    pub headers: Vec<(&'static str, String)>,
    pub body: Vec<u8>,
    /// The connection ends after this many bytes of the body.
    pub cut_after: Option<usize>,
    /// The second half of the body waits for a message.
    pub gate: Option<std::sync::mpsc::Receiver<()>>,
}

impl RegistryResponse {
    pub fn new(status: u16, body: impl Into<Vec<u8>>) -> RegistryResponse {
        RegistryResponse { status, body: body.into(), ..RegistryResponse::default() }
    }

    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> RegistryResponse {
        self.headers.push((name, value.into()));
        self
    }
}

pub struct Server {
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Server {
    pub fn start(handler: impl Fn(&Request) -> RegistryResponse + Send + Sync + 'static) -> Server {
        Server::start_with(None, handler)
    }

    pub fn start_with(
        tls: Option<ServerConfig>,
        handler: impl Fn(&Request) -> RegistryResponse + Send + Sync + 'static,
    ) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server { address: listener.local_addr().unwrap(), requests: Arc::default() };
        let requests = server.requests.clone();
        let handler = Arc::new(move |request: &Request| {
            requests.lock().push(request.clone());
            handler(request)
        });
        let tls = tls.map(Arc::new);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let handler = handler.clone();
                let tls = tls.clone();
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream), &*handler),
                    None => serve(stream, &*handler),
                });
            }
        });
        server
    }

    /// The requests since the last call.
    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock())
    }
}

fn serve(stream: impl Read + Write, handler: &dyn Fn(&Request) -> RegistryResponse) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    if !stream.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return stream.get_mut().write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    }
    let request = read_request(&mut stream)?;
    let response = handler(&request);
    let stream = stream.get_mut();
    let headers: String = response.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    write!(
        stream,
        "HTTP/1.1 {} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
        response.status,
        response.body.len()
    )?;
    if request.method != "HEAD" {
        let body = &response.body[..response.cut_after.unwrap_or(usize::MAX).min(response.body.len())];
        let (first, second) = body.split_at(body.len() / 2);
        stream.write_all(first)?;
        if let Some(gate) = response.gate {
            gate.recv().map_err(io::Error::other)?;
        }
        stream.write_all(second)?;
    }
    stream.flush()
}

fn read_request(stream: &mut impl BufRead) -> io::Result<Request> {
    let lines: Vec<String> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let words: Vec<&str> = lines[0].split(' ').collect();
    let pairs = lines[1..].iter().filter_map(|line| line.split_once(": "));
    let headers: HashMap<_, _> = pairs.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = String::new();
    stream.take(headers.get("content-length").map_or(0, |length| length.parse().unwrap())).read_to_string(&mut body)?;
    Ok(Request { method: words[0].to_owned(), target: words[1].to_owned(), headers, body })
}

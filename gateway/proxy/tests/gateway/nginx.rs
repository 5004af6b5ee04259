//! Debian's nginx runs beside the gateway, with the directives that ingress-nginx uses. Both get the same bytes, and a backend
//! that does not parse HTTP shows what each passes on. `docs/reference/ingress-nginx.md` lists the differences for users.

use std::{net::SocketAddr, process::Stdio, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::stream;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hyper::{body::Incoming, server, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    process::{Child, Command},
    time::{sleep, timeout},
};
use trireme_network::services::Backends;

use crate::lab::{Lab, until, yaml};

const INGRESSES: &str = "
- {Ingress: i, paths: [/ Prefix v1], annotations: {proxy-read-timeout: 1, proxy-body-size: 1m}}
- {Ingress: rewrite, paths: ['r.test/app(/|$)(.*) ImplementationSpecific v1'], annotations: {rewrite-target: /$2}}
- {Ingress: grpc, paths: [grpc.test/ Prefix v2], annotations: {backend-protocol: GRPC, proxy-read-timeout: 1}}";
/// Both proxies add some of these, each in its own spelling.
const OWN_HEADERS: [&str; 9] =
    ["x-forwarded-", "x-real-ip", "x-scheme", "x-request-id", "cdn-loop", "date", "server", "connection", "x-reply"];

struct Pair {
    lab: Lab,
    nginx: SocketAddr,
    _process: Child,
}

impl Pair {
    /// nginx has HTTP/1 at its address, and HTTP/2 at the next port.
    async fn start(backend: SocketAddr) -> Pair {
        let mut lab = Lab::with(&yaml(INGRESSES)).await;
        for service in ["v1", "v2"] {
            lab.set_backends(service, Backends { near: vec![backend], ..Backends::default() });
        }
        let nginx = SocketAddr::new(lab.address("ingress", 80).unwrap().ip(), 8080);
        let ip = nginx.ip();
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;")).concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; error_log /dev/null; events {{}}
             http {{ {temporary} access_log off; client_max_body_size 1m; proxy_buffering off; proxy_buffer_size 16k; proxy_buffers 4 16k;
               proxy_http_version 1.1; proxy_read_timeout 1s; grpc_read_timeout 1s; proxy_redirect off;
               proxy_set_header Host $http_host; proxy_set_header Connection ''; proxy_set_header Proxy '';
               upstream backend {{ server {backend}; }}
               server {{ listen {nginx} default_server; location / {{ proxy_pass http://backend; }} }}
               server {{ listen {nginx}; server_name r.test;
                 location ~* ^/app(/|$)(.*) {{ rewrite (?i)/app(/|$)(.*) /$2 break; proxy_pass http://backend; }} }}
               server {{ listen {ip}:8081 http2; location / {{ grpc_pass grpc://backend; }} }} }}"
        );
        let dir = lab.dir.path();
        std::fs::write(dir.join("nginx.conf"), config).unwrap();
        let mut command = Command::new("/usr/sbin/nginx");
        command.arg("-p").arg(dir).args(["-c", "nginx.conf", "-e", "stderr"]).stdin(Stdio::null()).kill_on_drop(true);
        let process = command.spawn().expect("`make test` installs nginx");
        until("nginx listens", || std::net::TcpStream::connect((ip, 8081)).is_ok()).await;
        Pair { lab, nginx, _process: process }
    }

    fn gateway(&self) -> SocketAddr {
        self.lab.address("ingress", 80).unwrap()
    }
}

/// Notes each request, and responds with the bytes in its header `X-Reply`, in which `|` stands for a line break.
async fn raw_backend() -> (SocketAddr, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let seen = Arc::<Mutex<Vec<u8>>>::default();
    let noted = seen.clone();
    tokio::spawn(async move {
        loop {
            tokio::spawn(reply(BufReader::new(listener.accept().await.unwrap().0), noted.clone()));
        }
    });
    (address, seen)
}

async fn reply(mut stream: BufReader<TcpStream>, seen: Arc<Mutex<Vec<u8>>>) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && stream.read_until(b'\n', &mut head).await? > 0 {}
    let text = String::from_utf8_lossy(&head).into_owned();
    let header = |name: &str| text.lines().find(|line| line.to_lowercase().starts_with(name)).map(|line| &line[name.len()..]);
    let mut body = vec![0; header("content-length: ").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await?;
    *seen.lock() = [head, body].concat();
    let many = (0..150).map(|number| format!("X-{number}: y|")).collect::<String>();
    let reply =
        header("x-reply: ").unwrap_or("HTTP/1.1 200 OK|Content-Length: 2||ok").replace("MANY", &many).replace('|', "\r\n");
    let (first, second) = reply.split_once("PAUSE").unwrap_or((&reply, ""));
    stream.write_all(first.as_bytes()).await?;
    if reply.contains("PAUSE") {
        sleep(Duration::from_secs(3)).await;
    }
    stream.write_all(second.as_bytes()).await
}

/// The first line, the sorted headers except the proxies' own, and the body.
fn normalized(message: &[u8]) -> String {
    let text = message.escape_ascii().to_string();
    let (head, body) = text.split_once("\\r\\n\\r\\n").unwrap_or((&text, ""));
    let mut lines: Vec<&str> = head.split("\\r\\n").collect();
    lines[1..].sort_by_key(|line| line.split(':').next().map(str::to_lowercase));
    lines.retain(|line| !OWN_HEADERS.iter().any(|own| line.to_lowercase().starts_with(own)));
    format!("{}\n\n{body}", lines.join("\n"))
}

/// What the backend gets, and what the client gets. Of a proxy's own response, only the code counts.
async fn outcome(address: SocketAddr, request: &[u8], seen: &Mutex<Vec<u8>>) -> String {
    seen.lock().clear();
    let mut stream = TcpStream::connect(address).await.unwrap();
    drop(stream.write_all(request).await);
    let mut response = Vec::new();
    drop(timeout(Duration::from_secs(20), stream.read_to_end(&mut response)).await.expect("the connection stays open"));
    let seen = normalized(&seen.lock());
    let response = normalized(&response).replace("HTTP/1.0 ", "HTTP/1.1 ");
    let is_own = seen.trim().is_empty() || ["HTTP/1.1 502", "HTTP/1.1 504"].iter().any(|start| response.starts_with(start));
    format!("{seen}\n=> {}", if is_own { response.get(..12).unwrap_or_default() } else { &response })
}

/// `|` is a line break, and `^` the byte 0xE4. The request's first line may be only its target.
fn request(short: &str) -> Vec<u8> {
    let (first, rest) = short.split_once('|').unwrap_or((short, "|"));
    let first = if first.starts_with('/') { format!("GET {first} HTTP/1.1") } else { first.to_owned() };
    let host = if rest.contains("Host:") { "" } else { "Host: a.test|" };
    let many = (0..150).map(|number| format!("X-{number}: y|")).collect::<String>();
    let (headers, body) = rest.split_once("BODY").unwrap_or((rest, ""));
    let (headers, reply) = headers.split_once("REPLY").unwrap_or((headers, ""));
    let headers = format!("{first}|Connection: close|{host}{}|", headers.replace("MANY", &many).trim_matches('|'));
    let mut text = format!("{}|", headers.trim_end_matches('|')).replace('|', "\r\n");
    if !reply.is_empty() {
        text += &format!("X-Reply: {reply}\r\n");
    }
    text += &format!("\r\n{}", body.replace('|', "\r\n"));
    text.replace("PIPE", "|").bytes().map(|byte| if byte == b'^' { 0xe4 } else { byte }).collect()
}

const SAME: &[&str] = &[
    "/a/b?c=d&e",
    "/a%2Fb/%41?x=%zz",
    "//a//b",
    "/a?",
    "/a;b=c/d",
    "/büro?q=ü",
    "/a[1]?b[]=PIPE{}`\\",
    "/a\"b",
    "/a b",
    "/a\u{1}",
    "/app/a%20b/c?d=e|Host: r.test",
    "/APP|Host: r.test",
    "/app//a///b|Host: r.test",
    "/app/b%C3%BCro|Host: r.test",
    "/app/x/../y|Host: r.test",
    "/x/../app/y|Host: r.test",
    "/app/a%3Fb%23c%25|Host: r.test",
    "/|Host: A.test.:8080",
    "/|Host: a.test|Host: b.test",
    "/|Host: a/b",
    "GET / HTTP/1.0|",
    "GET a HTTP/1.1|",
    "OPTIONS * HTTP/1.1|",
    "HEAD / HTTP/1.1|REPLYHTTP/1.1 200 OK|Content-Length: 5||",
    "PROPFIND /dav HTTP/1.1|Depth: 1|Content-Length: 2|BODYab",
    "/|X-miXed-CASE: 1|SOAPAction: a|accept: */*",
    "/|X-Twice: 1|X-Twice: 2|Cookie: a=1|Cookie: b=2",
    "/|X-Latin: ^|X-Tab: a\tb",
    "/|api_key: 1|a.b: 2|Proxy: http://evil.test",
    "/|Keep-Alive: timeout=5|TE: gzip|Upgrade-Insecure-Requests: 1",
    "/|MANY",
    "/|X-Folded: a| b",
    "/|X-Space : a",
    "POST / HTTP/1.1|Content-Length: 0",
    "POST / HTTP/1.1|Content-Length: 3|BODYabc",
    "POST / HTTP/1.1|Transfer-Encoding: chunked|BODY1|a|2;ext=1|bc|0||",
    "POST / HTTP/1.1|Transfer-Encoding: chunked|BODY0||",
    "POST / HTTP/1.1|Transfer-Encoding: Chunked|BODY1|a|0|X-Sum: 1||",
    "GET / HTTP/1.1|Transfer-Encoding: chunked|BODY1|a|0||",
    "POST / HTTP/1.1|Transfer-Encoding: chunked|BODYx||",
    "POST / HTTP/1.1|Transfer-Encoding: gzip, chunked|BODY0||",
    "POST / HTTP/1.1|Content-Length: 1|Content-Length: 2|BODYab",
    "POST / HTTP/1.1|Content-Length: -1",
    "POST / HTTP/1.1|Content-Length: 2000000",
    "/|REPLYHTTP/1.1 200 OK|X-miXed-CASE: 1|Set-Cookie: a=1|Set-Cookie: b=2|Content-Length: 0||",
    "/|REPLYHTTP/1.1 200 OK|MANYContent-Length: 0||",
    "/|REPLYHTTP/1.1 299 My Own Reason|Content-Length: 0||",
    "/|REPLYHTTP/1.1 204 No Content||",
    "/|REPLYHTTP/1.1 304 Not Modified|ETag: \"1\"||",
    "/|REPLYHTTP/1.1 302 Found|Location: /next|Content-Length: 0||",
    "/|REPLYHTTP/1.1 200 OK|Transfer-Encoding: chunked||2|ok|0||",
    "/|REPLYHTTP/1.0 200 OK||all of it",
    "/|REPLYHTTP/1.1 200 OK|Keep-Alive: timeout=5|X_Under: 1|Content-Length: 0||",
    "/|REPLYHTTP/1.1 200 OK|Content-Length: 9||short",
    "/|REPLYHTTP/1.1 200 OK|Bad Name: 1|Content-Length: 0||",
    "/|REPLYHTTP/1.1 200",
    "/|REPLYPAUSEHTTP/1.1 200 OK|Content-Length: 0||",
    "/|REPLYHTTP/1.1 200 OK|Content-Length: 2||aPAUSEb",
];

/// With a part of the gateway's outcome that nginx's lacks.
const DIFFERENT: &[(&str, &str)] = &[
    // hyper's URLs cannot hold these bytes, so they are percent-encoded.
    ("/?j={\"a\":1}", "GET /?j={%22a%22:1} "),
    ("/<b>`?a=<b>&c=^", "GET /%3Cb%3E%60?a=%3Cb%3E&c=%E4 "),
    // A backend must not see another path than the one that was matched.
    ("/a/../b", "GET /b "),
    ("/a/..%2Fb", "=> HTTP/1.1 400"),
    ("/a#b", "GET /a "),
    // These are left to the backend.
    ("/../a", "GET /a "),
    ("/a%00", "GET /a%00 "),
    ("/100%", "GET /100% "),
    ("TRACE / HTTP/1.1|", "TRACE / "),
    ("get / HTTP/1.1|", "get / "),
    // A rewrite keeps the client's escapes.
    ("/app/a%2Fb%24|Host: r.test", "GET /a%2Fb%24 "),
    // RFC 9112, 3.2.2.
    ("GET http://b.test/x HTTP/1.1|", "Host: b.test"),
    // RFC 9112, 6.1.
    ("POST / HTTP/1.1|Content-Length: 5|Transfer-Encoding: chunked|BODY0||", "=> HTTP/1.1 200"),
    // A response must have a status line, and one length.
    ("/|REPLYhello, this is no HTTP||", "=> HTTP/1.1 502"),
    ("/|REPLYHTTP/1.1 200 OK|Content-Length: 1|Content-Length: 2||ab", "=> HTTP/1.1 502"),
    // Both refuse it, with different codes.
    ("CONNECT a.test:22 HTTP/1.1|", "=> HTTP/1.1 405"),
    // The gateway takes no orders from backends, and has no internal redirects.
    ("/|REPLYHTTP/1.1 200 OK|X-Accel-Buffering: no|Content-Length: 0||", "X-Accel-Buffering: no"),
    ("/|REPLYHTTP/1.1 200 OK|X-Accel-Redirect: /file|Content-Length: 0||", "X-Accel-Redirect: /file"),
];

#[tokio::test]
async fn odd_requests_and_responses_fare_as_behind_nginx() {
    let (backend, seen) = raw_backend().await;
    let pair = Pair::start(backend).await;
    let mut failures = Vec::new();
    for (short, difference) in
        SAME.iter().map(|short| (*short, None)).chain(DIFFERENT.iter().map(|(short, part)| (*short, Some(part))))
    {
        let theirs = outcome(pair.nginx, &request(short), &seen).await;
        let ours = outcome(pair.gateway(), &request(short), &seen).await;
        let is_expected = difference.map_or(ours == theirs, |part| ours.contains(part) && !theirs.contains(part));
        if !is_expected {
            failures.push(format!("{short}\n--- nginx\n{theirs:.600}\n--- the gateway\n{ours:.600}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n========\n"));
}

/// It allows four streams, sends its headers at once, and responds with the size of the upload when that has ended.
async fn grpc_backend() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let response = |request: Request<Incoming>| async {
        let size = stream::once(async { Ok::<_, hyper::Error>(request.collect().await?.to_bytes().len()) });
        let frames = futures::TryStreamExt::map_ok(size, |size| Frame::data(Bytes::from(size.to_string())));
        Response::builder().header("content-type", "application/grpc").body(StreamBody::new(frames))
    };
    tokio::spawn(async move {
        loop {
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            let mut builder = server::conn::http2::Builder::new(TokioExecutor::new());
            // nginx takes only the window updates for signs of life.
            builder.initial_stream_window_size(2);
            tokio::spawn(builder.max_concurrent_streams(4).serve_connection(stream, service_fn(response)));
        }
    });
    address
}

/// Sends one byte after each pause, and returns the response's body.
async fn upload(address: SocketAddr, pauses_ms: &'static [u64]) -> Option<Bytes> {
    let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let frames = futures::StreamExt::then(stream::iter(pauses_ms), |pause| async {
        sleep(Duration::from_millis(*pause)).await;
        Ok::<_, std::io::Error>(Frame::data(Bytes::from("x")))
    });
    let request = Request::post("http://grpc.test/a.Files/Put").header("content-type", "application/grpc");
    let response = sender.send_request(request.body(StreamBody::new(Box::pin(frames))).unwrap()).await.ok()?;
    Some(response.collect().await.ok()?.to_bytes())
}

#[tokio::test]
async fn grpc_streams_fare_as_behind_nginx() {
    let pair = Pair::start(grpc_backend().await).await;
    for address in [SocketAddr::new(pair.nginx.ip(), 8081), pair.gateway()] {
        assert_eq!(upload(address, &[0]).await.unwrap(), "1", "{address}");
        // They take longer than the read timeout, and are more than the backend allows on one connection.
        let uploads = futures::future::join_all((0..6).map(|_| upload(address, &[100; 25]))).await;
        assert_eq!(uploads, vec![Some(Bytes::from("25")); 6], "{address}");
        assert_eq!(upload(address, &[0, 4000]).await, None, "{address}");
    }
}

//! Tells load balancers outside the cluster whether this node has endpoints of a Service (`healthCheckNodePort`). The answers are
//! those of kube-proxy. They are plain HTTP, because load balancers expect that, and contain nothing secret.

use std::{
    collections::{BTreeMap, HashMap},
    convert::Infallible,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Response, StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::json;
use tokio::{
    net::TcpListener,
    sync::{Semaphore, watch},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use trireme_transport::{serve::accept, tcp::TcpConnection};

use super::service_plan::HealthCheck;

/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A limit for all ports together. Further connections are closed.
const MAX_CONNECTIONS: usize = 256;

/// What the answers depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Health {
    local_endpoints: usize,
    /// The rules of this node are up to date.
    is_current: bool,
}

struct Server {
    port: u16,
    addresses: Vec<IpAddr>,
    health: watch::Sender<Health>,
    /// Stops the server.
    _running: DropGuard,
}

/// The ports that are open.
pub struct HealthChecks {
    servers: HashMap<String, Server>,
    connections: Arc<Semaphore>,
}

impl HealthChecks {
    pub fn new() -> HealthChecks {
        HealthChecks { servers: HashMap::new(), connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)) }
    }

    /// Opens and closes ports, and updates the answers. Returns the Services whose port cannot be opened.
    pub async fn update(
        &mut self,
        wanted: &BTreeMap<String, HealthCheck>,
        addresses: &[IpAddr],
        is_current: bool,
    ) -> Vec<(String, io::Error)> {
        self.servers.retain(|service, server| {
            wanted.get(service).is_some_and(|check| check.port == server.port) && server.addresses == addresses
        });
        let mut failed = Vec::new();
        for (service, check) in wanted {
            let health = Health { local_endpoints: check.local_endpoints, is_current };
            if let Some(server) = self.servers.get(service) {
                server.health.send_replace(health);
                continue;
            }
            match self.open(service, check.port, addresses, health).await {
                Ok(server) => drop(self.servers.insert(service.clone(), server)),
                Err(error) => failed.push((service.clone(), error)),
            }
        }
        failed
    }

    async fn open(&self, service: &str, port: u16, addresses: &[IpAddr], health: Health) -> io::Result<Server> {
        let mut listeners = Vec::new();
        for address in addresses {
            match TcpListener::bind(SocketAddr::new(*address, port)).await {
                Ok(listener) => listeners.push(listener),
                // Clouds translate external addresses on the way to the machine.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
                Err(error) => return Err(error),
            }
        }
        let (health, _) = watch::channel(health);
        let stop = CancellationToken::new();
        for listener in listeners {
            let (service, health, stop) = (service.to_owned(), health.subscribe(), stop.clone());
            let connections = self.connections.clone();
            tokio::spawn(async move {
                let serve = |stream, _| {
                    let (service, health) = (service.clone(), health.clone());
                    let permit = connections.clone().try_acquire_owned();
                    async move {
                        if let Ok(_permit) = permit {
                            answer(stream, &service, &health).await;
                        }
                    }
                };
                drop(accept(listener, &stop, serve).await);
            });
        }
        Ok(Server { port, addresses: addresses.to_vec(), health, _running: stop.drop_guard() })
    }
}

async fn answer(stream: TcpConnection, service: &str, health: &watch::Receiver<Health>) {
    let respond = service_fn(async |_| Ok::<_, Infallible>(response(service, *health.borrow())));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(REQUEST_TIMEOUT).keep_alive(false);
    // A client that goes away early is no reason to log anything.
    let _ = tokio::time::timeout(2 * REQUEST_TIMEOUT, http.serve_connection(TokioIo::new(stream), respond)).await;
}

fn response(service: &str, Health { local_endpoints, is_current }: Health) -> Response<Full<Bytes>> {
    let (namespace, name) = service.split_once('/').unwrap_or_default();
    let body = json!({
        "service": { "namespace": namespace, "name": name },
        "localEndpoints": local_endpoints,
        "serviceProxyHealthy": is_current,
    });
    let mut response = Response::new(Full::new(Bytes::from(format!("{body:#}"))));
    *response.status_mut() = if local_endpoints > 0 && is_current { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    headers.insert("x-load-balancing-endpoint-weight", local_endpoints.into());
    response
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;

    async fn ask(port: u16) -> Option<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()?;
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n").await.ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.ok()?;
        Some(answer)
    }

    #[tokio::test]
    async fn a_load_balancer_learns_whether_the_node_has_endpoints() {
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = free.local_addr().unwrap().port();
        let localhost = [IpAddr::from(Ipv4Addr::LOCALHOST)];
        let mut checks = HealthChecks::new();
        let wanted = |local_endpoints| BTreeMap::from([("shop/web".to_owned(), HealthCheck { port, local_endpoints })]);
        assert_eq!(checks.update(&wanted(2), &localhost, true).await.len(), 1, "the port is in use");
        drop(free);
        for (local_endpoints, is_current, status) in [(2, true, "200 OK"), (0, true, "503"), (2, false, "503")] {
            assert!(checks.update(&wanted(local_endpoints), &localhost, is_current).await.is_empty());
            let answer = ask(port).await.unwrap();
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
            assert!(answer.contains(&format!("x-load-balancing-endpoint-weight: {local_endpoints}\r\n")), "{answer}");
            let body: serde_json::Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
            let service = json!({ "namespace": "shop", "name": "web" });
            assert_eq!(body, json!({ "service": service, "localEndpoints": local_endpoints, "serviceProxyHealthy": is_current }));
        }
        checks.update(&BTreeMap::new(), &localhost, true).await;
        tokio::time::timeout(Duration::from_secs(5), async {
            while ask(port).await.is_some() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await
        .expect("the port is closed");
    }
}

//! Tells load balancers outside the cluster whether this node has endpoints of a Service (`healthCheckNodePort`). The responses
//! are the same as kube-proxy's. They are plain HTTP, because load balancers expect that, and contain nothing secret.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    net::IpAddr,
};

use hyper::StatusCode;
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::DropGuard;

use super::{
    health_server::{self, Response, json_response},
    service_plan::HealthCheck,
};

/// What the responses depend on.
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
}

impl HealthChecks {
    pub fn new() -> HealthChecks {
        HealthChecks { servers: HashMap::new() }
    }

    /// Opens and closes ports, and updates the responses. Returns the Services whose port cannot be opened.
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
            match Self::open(service, check.port, addresses, health).await {
                Ok(server) => drop(self.servers.insert(service.clone(), server)),
                Err(error) => failed.push((service.clone(), error)),
            }
        }
        failed
    }

    async fn open(service: &str, port: u16, addresses: &[IpAddr], health: Health) -> io::Result<Server> {
        let (health, current) = watch::channel(health);
        let service = service.to_owned();
        let running = health_server::serve(addresses, port, move |_| response(&service, *current.borrow())).await?;
        Ok(Server { port, addresses: addresses.to_vec(), health, _running: running })
    }
}

fn response(service: &str, Health { local_endpoints, is_current }: Health) -> Response {
    let (namespace, name) = service.split_once('/').unwrap_or_default();
    let body = json!({
        "service": { "namespace": namespace, "name": name },
        "localEndpoints": local_endpoints,
        "serviceProxyHealthy": is_current,
    });
    let status = if local_endpoints > 0 && is_current { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let mut response = json_response(status, format!("{body:#}"));
    response.headers_mut().insert("x-load-balancing-endpoint-weight", local_endpoints.into());
    response
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, time::Duration};

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    async fn ask(port: u16) -> Option<String> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()?;
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n").await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(response)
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
            let response = ask(port).await.unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
            assert!(response.contains(&format!("x-load-balancing-endpoint-weight: {local_endpoints}\r\n")), "{response}");
            let body: serde_json::Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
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

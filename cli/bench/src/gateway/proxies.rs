//! The measured proxies and their backend. Each is one process. The gateway's proxy and nginx serve on one thread here; Traefik
//! uses all CPUs.

use std::{
    fs,
    io::Write,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use trireme_gateway_rules::{
    shards,
    table::{
        Backend, BackendTarget, Certificate, Handling, Host, Item, Listener, ListenerTls, Port, Protocol, Rule, ServicePort,
        Source, Timeouts, Upstream, Wildcard,
    },
};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{CertificateAuthority, Credentials, Lifetime, Subject};

use crate::stopwatch::now;

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Dropping it kills the process.
pub struct Proxy {
    pub name: &'static str,
    pub plain: SocketAddr,
    pub secure: SocketAddr,
    process: Child,
}

impl Proxy {
    pub fn pid(&self) -> i64 {
        self.process.id().into()
    }

    /// Waits until the last route works.
    fn ready(self, routes: u32) -> Result<Proxy> {
        let began = now();
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--fail",
            "--noproxy",
            "*",
            "--header",
            &format!("Host: {}", host(routes - 1)),
            &self.plain.to_string(),
        ]);
        while !curl.output().context("cannot run curl")?.status.success() {
            ensure!(began.elapsed() < START_TIMEOUT, "{} does not start", self.name);
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(self)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

fn host(route: u32) -> String {
    format!("route-{route}.test")
}

pub struct Setup {
    pub dir: PathBuf,
    port_base: u16,
    credentials: Credentials,
}

impl Setup {
    pub fn new(dir: &Path, port_base: u16) -> Result<Setup> {
        let time = SystemClock.now();
        let credentials =
            CertificateAuthority::open(dir, time)?.issue(&Subject::node("bench", Vec::new()), Lifetime::days(1), time)?;
        fs::write(dir.join("tls.crt"), &credentials.certificate)?;
        fs::write(dir.join("tls.key"), &credentials.key)?;
        Ok(Setup { dir: dir.to_owned(), port_base, credentials })
    }

    fn address(&self, offset: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port_base + offset).into()
    }

    fn start(&self, name: &'static str, offset: u16, command: &mut Command) -> Result<Proxy> {
        let process = command.current_dir(&self.dir).stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
        let process = process.with_context(|| format!("cannot start {name}; `make bench-gateway` installs it"))?;
        Ok(Proxy { name, plain: self.address(offset), secure: self.address(offset + 1), process })
    }

    fn start_nginx(&self, name: &'static str, offset: u16, http: &str) -> Result<Proxy> {
        let file = self.dir.join(format!("{name}.conf"));
        let start =
            format!("daemon off; master_process off; pid {name}.pid; error_log stderr; events {{ worker_connections 4096; }}");
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path tmp;")).concat();
        fs::write(&file, format!("{start} http {{ {temporary} keepalive_requests 100000000; {http} }}"))?;
        self.start(name, offset, Command::new("nginx").arg("-p").arg(&self.dir).arg("-c").arg(file))
    }

    pub fn backend(&self) -> Result<Proxy> {
        let server = format!("access_log off; server {{ listen {}; return 200 '{}'; }}", self.address(0), "x".repeat(200));
        self.start_nginx("backend", 0, &server)?.ready(1)
    }

    /// Only the first server has the certificate: with one for each, nginx would need much more memory.
    pub fn nginx(&self, routes: u32) -> Result<Proxy> {
        let mut http = format!(
            "access_log nginx.log combined buffer=64k; server_names_hash_max_size 32768; server_names_hash_bucket_size 128;
             upstream backend {{ server {}; keepalive 512; keepalive_requests 100000000; }}
             proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $http_host;
             proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Real-IP $remote_addr;
             proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Port $server_port;
             proxy_set_header X-Forwarded-Host $http_host; ssl_protocols TLSv1.2 TLSv1.3;",
            self.address(0)
        );
        for route in 0..routes {
            let certificate = if route == 0 { "ssl_certificate tls.crt; ssl_certificate_key tls.key;" } else { "" };
            let listen = format!("listen {}; listen {} ssl; {certificate}", self.address(2), self.address(3));
            http += &format!("server {{ {listen} server_name {}; location / {{ proxy_pass http://backend; }} }}\n", host(route));
        }
        self.start_nginx("nginx", 2, &http)?.ready(routes)
    }

    pub fn traefik(&self, program: &Path, routes: u32) -> Result<Proxy> {
        let mut routers = Map::new();
        for route in 0..routes {
            let rule = format!("Host(`{}`)", host(route));
            routers.insert(format!("plain-{route}"), json!({ "rule": rule, "service": "backend", "entryPoints": ["plain"] }));
            routers.insert(
                format!("tls-{route}"),
                json!({ "rule": rule, "service": "backend", "entryPoints": ["secure"], "tls": {} }),
            );
        }
        let backend = json!({ "loadBalancer": { "servers": [{ "url": format!("http://{}", self.address(0)) }] } });
        let stores = json!({ "default": { "defaultCertificate": { "certFile": "tls.crt", "keyFile": "tls.key" } } });
        let routing = json!({ "http": { "routers": routers, "services": { "backend": backend } }, "tls": { "stores": stores } });
        fs::write(self.dir.join("routes.yaml"), routing.to_string())?;
        let mut command = Command::new(std::path::absolute(program)?);
        command.args([
            "--providers.file.filename=./routes.yaml",
            "--providers.file.watch=false",
            "--global.checkNewVersion=false",
        ]);
        command.args([
            "--accesslog.filepath=traefik.log",
            "--accesslog.bufferingsize=1000",
            "--serversTransport.maxIdleConnsPerHost=512",
        ]);
        command
            .arg(format!("--entryPoints.plain.address={}", self.address(6)))
            .arg(format!("--entryPoints.secure.address={}", self.address(7)));
        self.start("traefik", 6, &mut command)?.ready(routes)
    }

    /// Sends the proxy what its agent would, for one Ingress to each route.
    pub fn trireme(&self, binary: &Path, routes: u32) -> Result<Proxy> {
        let service = ServicePort { namespace: "default".to_owned(), name: "backend".to_owned(), port: String::new() };
        let certificate =
            Certificate { chain: self.credentials.certificate.as_str().into(), key: self.credentials.key.as_str().into() };
        let listener = |offset: u16, protocol, certificates| {
            let port = Port { front: String::new(), public: 80, internal: self.port_base + offset, ..Port::default() };
            Item::Listener(Box::new(Listener {
                port,
                hostname: String::new(),
                protocol,
                certificates,
                routes: String::new(),
                holder: None,
                tls: ListenerTls::default(),
            }))
        };
        let mut items = vec![listener(4, Protocol::Http, Vec::new()), listener(5, Protocol::Https, vec![certificate])];
        for route in 0..routes {
            let target =
                BackendTarget::Upstream(Upstream { service: service.clone(), prefers_zone: true, ..Upstream::default() });
            let rule = Rule {
                source: Source { kind: "Ingress".to_owned(), namespace: "default".to_owned(), name: format!("route-{route}") },
                backends: vec![Backend::new(target)],
                timeouts: Timeouts { read: Some(60_000), ..Timeouts::default() },
                handling: Handling::of_ingress().into(),
                ..Rule::default()
            };
            items.push(Item::Host(Host {
                routes: String::new(),
                hostname: host(route),
                wildcard: Wildcard::OneLabel,
                rules: vec![rule],
                holder: None,
            }));
        }
        let settings = json!({ "addresses": [Ipv4Addr::LOCALHOST], "sources": [], "writes_access_log": true });
        let backends: Value = json!([[service, { "near": [self.address(0)], "far": [], "lost": [] }]]);
        let update = json!({ "Update": { "settings": settings, "shards": shards::split(items), "backends": backends } });
        let mut proxy =
            self.start("trireme", 4, Command::new(std::path::absolute(binary)?).arg("serve-gateway").arg(&self.dir))?;
        writeln!(proxy.process.stdin.as_mut().context("the proxy has no input")?, "{update}")?;
        proxy.ready(routes)
    }
}

//! Does what the API server, the leader and the agent do, between some objects and a proxy.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Uri;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use trireme_gateway::{
    messages::{Protected, Settings, Update},
    proxy::{Limits, Server},
};
use trireme_gateway_rules::{
    claims::Claims,
    plan::Plan,
    shards,
    table::{Item, ServicePort},
};
use trireme_network::services::Backends;
use trireme_primitives::clock::SystemClock;
use trireme_transport::certificates::Credentials;

use crate::{
    backend::Backend,
    client::Client,
    objects::{certificate, expand, inputs, split},
};

const BASE: &str = include_str!("../cases/base.yaml");
/// The proxy is told that these are addresses of the cluster's machines.
pub const NODE: &str = "127.0.0.98";
pub const MASTER: &str = "127.0.0.99";
/// The address of every load balancer. Nothing listens there.
pub const FRONT: &str = "127.0.0.200";

pub struct Lab {
    pub server: Server,
    pub dir: TempDir,
    address: IpAddr,
    objects: Vec<Value>,
    /// By the Service's namespace and name.
    pub backends: BTreeMap<String, Backend>,
    /// The credentials in the Secrets with `certificate`, by name.
    pub credentials: BTreeMap<String, Credentials>,
    /// All that one pass knows of the previous one, as with a new leader.
    pub stored: Vec<Item>,
    shards: Vec<String>,
    /// One line for each condition, address, warning and front.
    pub report: String,
    /// Everything that the proxy has got.
    pub table: Update,
}

pub fn yaml(text: &str) -> Value {
    trireme_text::yaml::from_str(text).unwrap()
}

pub async fn until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), waiting).await.expect(what);
}

impl Lab {
    pub async fn with(objects: &Value) -> Lab {
        Lab::with_limits(objects, Limits::default()).await
    }

    pub async fn with_limits(objects: &Value, limits: Limits) -> Lab {
        trireme_transport::tls::install_provider();
        // Proxies share their ports, so each needs an address of its own.
        static LABS: AtomicU8 = AtomicU8::new(1);
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = IpAddr::from([127, LABS.fetch_add(1, Ordering::Relaxed), high, low]);
        let dir = tempfile::tempdir().unwrap();
        let server = Server::new(dir.path(), limits, Arc::new(SystemClock)).unwrap();
        let (backends, credentials, stored, shards, report, table) = Default::default();
        let mut lab = Lab { server, dir, address, objects: Vec::new(), backends, credentials, stored, shards, report, table };
        lab.put(&yaml(BASE)).await;
        lab.apply(objects).await;
        lab
    }

    /// Creates or replaces objects. One with `delete: true` is deleted.
    async fn put(&mut self, objects: &Value) {
        for short in objects.as_array().into_iter().flatten() {
            let mut object = expand(short, self.objects.len());
            let issuer = short["issuer"].as_str().map(|name| &self.credentials[name]);
            let credentials = short.get("certificate").map(|names| certificate(names, issuer, short["authority"] == true));
            let key = format!(
                "{}/{}",
                object["metadata"]["namespace"].as_str().unwrap_or_default(),
                object["metadata"]["name"].as_str().unwrap()
            );
            if object["kind"] == "Service" {
                self.backends.retain(|known, _| known.split('#').next() != Some(&key));
                for number in 0..short["endpoints"].as_u64().unwrap_or(1) {
                    let suffix = if number == 0 { String::new() } else { format!("#{number}") };
                    let name = format!("{}{suffix}", short["Service"].as_str().unwrap());
                    self.backends.insert(format!("{key}{suffix}"), Backend::start(&name, credentials.as_ref()).await);
                }
                self.credentials.extend(credentials.clone().map(|own| (short["Service"].as_str().unwrap().to_owned(), own)));
                // Its CA is in a ConfigMap of the same name.
                let ca = credentials.map(|it| json!({ "ConfigMap": object["Service"], "data": { "ca.crt": it.certificate } }));
                self.objects.extend(ca.map(|ca| expand(&ca, 0)));
            } else if object["kind"] == "Secret" {
                let mut texts = short["texts"].clone();
                if let Some(own) = credentials {
                    let trusted = short["trusts"].as_str().map_or(&own, |name| &self.credentials[name]);
                    texts = json!({ "tls.crt": own.certificate, "tls.key": own.key, "ca.crt": trusted.certificate });
                    self.credentials.insert(short["Secret"].as_str().unwrap().to_owned(), own);
                }
                let encoded =
                    texts.as_object().unwrap().iter().map(|(key, text)| (key.clone(), STANDARD.encode(text.as_str().unwrap())));
                object["data"] = encoded.collect();
            }
            if let Some(old) = self.take(&object["kind"], &object["metadata"]) {
                object["metadata"]["creationTimestamp"] = old["metadata"]["creationTimestamp"].clone();
                object["metadata"]["generation"] = (old["metadata"]["generation"].as_u64().unwrap() + 1).into();
                object["status"] = old["status"].clone();
            }
            if short["delete"] != true {
                self.objects.push(object);
            }
        }
    }

    fn take(&mut self, kind: &Value, metadata: &Value) -> Option<Value> {
        let is_same = |old: &Value| {
            old["kind"] == *kind && ["namespace", "name"].iter().all(|field| old["metadata"][field] == metadata[field])
        };
        Some(self.objects.remove(self.objects.iter().position(is_same)?))
    }

    /// Gives the IngressClass a ConfigMap with these keys.
    pub async fn configure(&mut self, settings: &Value) {
        let parameters = json!({ "kind": "ConfigMap", "scope": "Namespace", "namespace": "infra", "name": "settings" });
        let class =
            json!({ "IngressClass": "trireme", "spec": { "controller": "trireme.io/gateway", "parameters": parameters } });
        self.put(&json!([class, { "ConfigMap": "settings", "data": settings }])).await;
    }

    pub async fn apply(&mut self, objects: &Value) {
        self.put(objects).await;
        // The first pass makes the Services, and the second one the statuses with their addresses.
        self.pass();
        self.pass();
        let plan = self.pass();
        assert!(plan.statuses.is_empty(), "the statuses never settle: {:?}", plan.statuses);
        self.report = self.objects.iter().map(status_lines).collect();
        self.report.extend(
            plan.warnings.iter().map(|it| format!("{} {}: {} {}\n", it.subject.kind, it.subject.name, it.reason, it.message)),
        );
        self.report
            .extend(plan.fronts.iter().map(|it| format!("front {} {:?} {:?}\n", it.service, it.ports.keys(), it.host_ports)));
        self.serve(plan.items);
    }

    fn pass(&mut self) -> Plan {
        let mut inputs = inputs(&self.objects);
        inputs.claims = Claims::of(std::mem::take(&mut self.stored));
        let plan = trireme_gateway_rules::plan(&inputs);
        self.stored = serde_json::from_value(json!(plan.items)).unwrap();
        for front in &plan.fronts {
            let owner =
                json!({ "apiVersion": "", "kind": front.owner.kind, "name": front.owner.name, "uid": "", "controller": true });
            let metadata =
                json!({ "namespace": front.service.namespace, "name": front.service.name, "ownerReferences": [owner] });
            self.take(&json!("Service"), &metadata);
            self.objects.push(json!({ "kind": "Service", "metadata": metadata, "status": { "loadBalancer": { "ingress": [{ "ip": FRONT }] } } }));
        }
        for status in &plan.statuses {
            let mut object = self
                .take(&json!(status.subject.kind), &json!({ "namespace": status.subject.namespace, "name": status.subject.name }))
                .unwrap();
            object["status"] = status.fields.clone();
            self.objects.push(object);
        }
        plan
    }

    fn serve(&mut self, mut items: Vec<Item>) {
        let protected =
            Protected { nodes: [NODE.parse().unwrap()].into(), others: [MASTER.parse().unwrap()].into(), has_loopback: false };
        let mut update = Update { settings: self.settings(), protected: Some(protected), ..Update::default() };
        for service in items.iter().flat_map(Item::services) {
            let name = format!("{}/{}", service.namespace, service.name);
            let own = self.backends.iter().filter(|(key, _)| key.split('#').next() == Some(&name));
            let near = own.map(|(_, backend)| backend.address).collect();
            update.backends.push((service.clone(), Some(Backends { near, ..Backends::default() })));
        }
        // A test takes no port of the machine.
        items.retain(|item| !matches!(item, Item::Listener(listener) if listener.port.is_on_host));
        update.shards.extend(self.shards.drain(..).map(|name| (name, None)));
        for (name, items) in shards::split(items) {
            let (bytes, omitted) = shards::encode(items).unwrap();
            self.report += &format!("omitted {omitted:?}\n");
            let secret = serde_json::from_value(json!({ "data": { shards::KEY: STANDARD.encode(bytes) } })).unwrap();
            self.shards.push(name.clone());
            update.shards.insert(name, Some(Arc::new(shards::decode(&secret).unwrap())));
        }
        self.table = update.clone();
        assert_eq!(self.server.update(update), [""; 0]);
    }

    fn settings(&self) -> Settings {
        Settings { addresses: vec![self.address], sources: Vec::new(), writes_access_log: true }
    }

    pub fn set_backends(&mut self, service: &str, backends: Backends) {
        let (namespace, name) = split(service);
        let service = ServicePort { namespace: namespace.to_owned(), name: name.to_owned(), port: "http".to_owned() };
        self.server.update(Update { settings: self.settings(), backends: vec![(service, Some(backends))], ..Update::default() });
    }

    /// `front` is the name of a Gateway, or `ingress`.
    pub fn address(&self, front: &str, public: u16) -> Option<SocketAddr> {
        let name = if front == "ingress" { "/ingress-trireme".to_owned() } else { format!("/gateway-{front}") };
        let mut ports = self.stored.iter().filter_map(|item| if let Item::Listener(it) = item { Some(&it.port) } else { None });
        let port = ports.find(|port| port.front.ends_with(&name) && port.public == public)?;
        Some(SocketAddr::new(self.address, port.internal))
    }

    /// Sends `FRONT METHOD URL | HEADER | …` over a new connection. A URL may be a path, or start with its host. In place of a
    /// header, `certificate: SECRET` gives the client one, and a line that starts with `PROXY` comes first on the connection.
    pub async fn ask(&self, request: &str) -> String {
        let mut parts = request.split(" | ");
        let [front, method, url] = parts.next().unwrap().split(' ').collect::<Vec<_>>()[..] else { panic!("{request}") };
        let scheme = if url.contains("://") {
            ""
        } else if url.starts_with('/') {
            "http://any.test"
        } else {
            "http://"
        };
        let url: Uri = format!("{scheme}{url}").parse().unwrap();
        let port = url.port_u16().unwrap_or(if matches!(url.scheme_str(), Some("https" | "h2")) { 443 } else { 80 });
        let Some(address) = self.address(front, port) else { return "no port".to_owned() };
        let mut headers: Vec<&str> = parts.collect();
        let mut take = |start: &str| Some(headers.remove(headers.iter().position(|header| header.starts_with(start))?));
        let own = take("certificate: ").map(|header| &self.credentials[&header["certificate: ".len()..]]);
        let Ok(mut client) = Client::connect_with(address, &url, own, take("PROXY ")).await else {
            return "no connection".to_owned();
        };
        client.send(method, &url, &headers).await.unwrap_or_else(|_| "no connection".to_owned())
    }
}

/// Such as `Gateway same http: Accepted=True Accepted`.
fn status_lines(object: &Value) -> String {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let subject = format!("{} {}", text(&object["kind"]), text(&object["metadata"]["name"]));
    let status = &object["status"];
    let mut lines = String::new();
    let mut places = vec![(subject.clone(), status.clone())];
    for place in [list(&status["listeners"]), list(&status["parents"]), list(&status["ancestors"])].concat() {
        let name = [&place["name"], &place["parentRef"]["name"], &place["ancestorRef"]["name"]].map(text).concat();
        let kinds: Vec<String> = list(&place["supportedKinds"]).iter().map(|kind| text(&kind["kind"])).collect();
        lines += &format!("{subject} {name}: {} routes of [{}]\n", place["attachedRoutes"], kinds.join(" "));
        places.push((format!("{subject} {name}"), place));
    }
    for (name, place) in places {
        for condition in list(&place["conditions"]) {
            assert_eq!(condition["observedGeneration"], object["metadata"]["generation"], "{name}");
            let [type_, status, reason, message] = ["type", "status", "reason", "message"].map(|field| text(&condition[field]));
            lines += &format!("{name}: {type_}={status} {reason} {message} (generation {})\n", condition["observedGeneration"]);
        }
    }
    for address in [list(&status["addresses"]), list(&status["loadBalancer"]["ingress"])].concat() {
        lines += &format!("{subject}: address {}{}\n", text(&address["value"]), text(&address["ip"]));
    }
    lines
}

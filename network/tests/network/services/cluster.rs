//! Two nodes that forward the traffic of Services, and a machine outside of the cluster.

use std::{
    fmt::Debug,
    fs::File,
    io::{ErrorKind, Read, Write},
    net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_containers::testing::namespace::{Namespace, ip};
use trireme_controlloop::{Informers, ObjectKey, RecorderSink, testing::FakeApi};
use trireme_network::{
    Avoided, AvoidedReceiver, VETH_PREFIX,
    services::{ServicesConfig, run},
};
use trireme_primitives::clock::SystemClock;

use crate::support::{Node, Pod, switch};

pub const PORT: u16 = 8080;
/// How long to wait for a response that may not come. A client sends its first packet again after a second.
const ABSENCE: Duration = Duration::from_millis(900);
/// How long a change may take.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub struct Cluster {
    pub api: FakeApi,
    pub nodes: [Node; 2],
    pub outside: Namespace,
    agents: Vec<Agent>,
    avoided: watch::Sender<Arc<Avoided>>,
    _switch: Namespace,
}

impl Cluster {
    /// `filters` is explained at [`switch`].
    pub fn start(filters: bool) -> Cluster {
        let machines = [Namespace::create(), Namespace::create()];
        let outside = Namespace::create();
        let addresses = [(&machines[0], "172.30.8.1/24"), (&machines[1], "172.30.8.2/24"), (&outside, "172.30.8.9/24")];
        let switch = switch(&addresses, filters);
        // A process needs a route to the addresses of Services. Nothing answers to packets that really take it.
        machines.iter().for_each(|machine| ip(&format!("-n {} route add default via 172.30.8.254", machine.name)));
        ip(&format!("-n {} route add default via 172.30.8.1", outside.name));
        let [first, second] = machines;
        let first = Node::new(first, "172.30.8.1", &["10.244.1.0/24", "fd00:244:1::/64"]);
        let second = Node::new(second, "172.30.8.2", &["10.244.2.0/24", "fd00:244:2::/64"]);
        first.configure(&[&second]);
        second.configure(&[&first]);
        let api = FakeApi::default();
        let nodes = [first, second];
        for (node, name) in nodes.iter().zip(["first", "second"]) {
            let addresses = json!([{ "type": "InternalIP", "address": node.address }]);
            api.put(json!({ "kind": "Node", "metadata": { "name": name }, "status": { "addresses": addresses } }));
        }
        let mut cluster = Cluster { api, nodes, outside, agents: Vec::new(), avoided: watch::Sender::default(), _switch: switch };
        cluster.start_agents();
        cluster
    }

    /// Starts the agents, or replaces them by new ones.
    pub fn start_agents(&mut self) {
        self.stop_agents();
        self.agents = self
            .nodes
            .iter()
            .zip(["first", "second"])
            .map(|(node, name)| Agent::start(node, name, &self.api, self.avoided.subscribe()))
            .collect();
    }

    pub fn stop_agents(&mut self) {
        self.agents.clear();
    }

    /// Makes the agents believe that the second node does not answer.
    pub fn silence_second(&self) {
        let mut avoided = Avoided::default();
        avoided.silent.names.insert("second".to_owned());
        avoided.silent.addresses = std::iter::once("10.244.2.0/24".parse().unwrap()).collect();
        self.avoided.send_replace(Arc::new(avoided));
    }

    pub fn set_headless_endpoints(&self, name: &str, pods: &[&Pod]) {
        let labels = json!({ "kubernetes.io/service-name": name, "service.kubernetes.io/headless": "" });
        let metadata = json!({ "namespace": "default", "name": name, "labels": labels });
        let endpoints: Vec<Value> = pods.iter().map(|pod| json!({ "addresses": [pod.address()] })).collect();
        self.api.put(json!({ "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4", "endpoints": endpoints }));
    }

    /// Creates or changes a Service and its endpoints.
    pub fn set_service(&self, name: &str, spec: &Value, endpoints: &[&Pod]) {
        let balancer = spec["loadBalancerIP"].as_str().map(|address| json!({ "ip": address }));
        let ingress: Vec<Value> = balancer.into_iter().collect();
        let metadata = json!({ "namespace": "default", "name": name });
        let status = json!({ "loadBalancer": { "ingress": ingress } });
        let ports: Vec<Value> = spec["ports"].as_array().unwrap().iter().map(slice_port).collect();
        self.api.put(json!({ "kind": "Service", "metadata": metadata, "spec": spec, "status": status }));
        for (version, is_ipv4) in [("IPv4", true), ("IPv6", false)] {
            let endpoint = |pod: &&Pod| {
                let address = pod.addresses.iter().find(|address| address.is_ipv4() == is_ipv4).unwrap();
                let is_first = pod.addresses[0].to_string().starts_with("10.244.1.");
                json!({ "addresses": [address], "nodeName": if is_first { "first" } else { "second" } })
            };
            let endpoints: Vec<Value> = endpoints.iter().map(endpoint).collect();
            let labels = json!({ "kubernetes.io/service-name": name });
            let metadata =
                json!({ "namespace": "default", "name": format!("{name}-{version}").to_lowercase(), "labels": labels });
            self.api.put(json!({ "kind": "EndpointSlice", "metadata": metadata, "addressType": version, "ports": ports,
                "endpoints": endpoints }));
        }
    }
}

fn slice_port(port: &Value) -> Value {
    let number = port["targetPort"].as_u64().unwrap_or(PORT.into());
    json!({ "name": port["name"], "protocol": port["protocol"], "port": number })
}

/// The part of a node agent that forwards the traffic of Services. Dropping it ends it, and the rules stay.
struct Agent {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl Agent {
    fn start(node: &Node, name: &str, api: &FakeApi, avoided: AvoidedReceiver) -> Agent {
        let (namespace, api, stop) = (node.machine.path(), api.clone(), CancellationToken::new());
        let config = ServicesConfig {
            masters: Vec::new(),
            avoided,
            node_name: name.to_owned(),
            answered_here: vec![ObjectKey::new("default", "kube-dns")],
            pod_interface_prefix: Some(VETH_PREFIX.to_owned()),
        };
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            setns(File::open(namespace).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let informers = Informers::new(api.client(), TaskTracker::new(), stopped.clone(), 0);
                let events = RecorderSink::new(Arc::new(SystemClock));
                let forwarding = run(&informers, config, events.recorder("kube-proxy"), Arc::new(SystemClock), stopped.clone());
                tokio::join!(forwarding, events.run(api.client(), stopped));
            });
        });
        Agent { stop, thread: Some(thread) }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.stop.cancel();
        self.thread.take().unwrap().join().unwrap();
    }
}

/// What a client gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    From { server: IpAddr, sees: IpAddr },
    Refused,
    Nothing,
}

impl Reply {
    pub fn server(self) -> Option<IpAddr> {
        if let Reply::From { server, .. } = self { Some(server) } else { None }
    }
}

/// Serves TCP and UDP in the namespace until the test ends: tells clients the server's address and theirs. TCP connections then
/// get back what they send.
pub fn serve(namespace: &Namespace, address: IpAddr, port: u16) {
    let (listener, socket) =
        namespace.run(async move || (TcpListener::bind((address, port)).unwrap(), UdpSocket::bind((address, port)).unwrap()));
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            thread::spawn(move || {
                let _ = writeln!(stream, "{address} {}", stream.peer_addr().unwrap().ip());
                let _ = std::io::copy(&mut stream.try_clone().unwrap(), &mut stream);
            });
        }
    });
    thread::spawn(move || {
        while let Ok((_, client)) = socket.recv_from(&mut [0]) {
            let _ = socket.send_to(format!("{address} {}\n", client.ip()).as_bytes(), client);
        }
    });
}

fn parse(line: &str) -> Reply {
    let (server, sees) = line.trim().split_once(' ').unwrap();
    Reply::From { server: server.parse().unwrap(), sees: sees.parse().unwrap() }
}

/// Connects by TCP, and keeps the connection.
pub fn open(from: &Namespace, address: &str) -> (Reply, Option<TcpStream>) {
    let address: SocketAddr = address.parse().unwrap();
    from.run(async move || {
        let mut stream = match TcpStream::connect_timeout(&address, ABSENCE) {
            Ok(stream) => stream,
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => return (Reply::Refused, None),
            Err(_) => return (Reply::Nothing, None),
        };
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            line.push(byte[0]);
        }
        (parse(&String::from_utf8(line).unwrap()), Some(stream))
    })
}

pub fn ask(from: &Namespace, address: &str) -> Reply {
    open(from, address).0
}

/// A UDP socket that is connected to the address.
pub fn udp_client(from: &Namespace, address: &str) -> UdpSocket {
    let address: SocketAddr = address.parse().unwrap();
    from.run(async move || {
        let socket = UdpSocket::bind(("0.0.0.0", 0)).unwrap();
        socket.connect(address).unwrap();
        socket.set_read_timeout(Some(ABSENCE)).unwrap();
        socket
    })
}

pub fn ask_udp(client: &UdpSocket) -> Reply {
    let mut line = [0; 100];
    match client.send(b"?").and_then(|_| client.recv(&mut line)) {
        Ok(length) => parse(std::str::from_utf8(&line[..length]).unwrap()),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Reply::Refused,
        Err(_) => Reply::Nothing,
    }
}

/// Waits until `ask` returns what is expected.
pub fn eventually<T: Clone + Debug>(what: &str, expected: impl Fn(T) -> bool, ask: impl Fn() -> T) {
    let began = tokio::time::Instant::now();
    loop {
        let reply = ask();
        if expected(reply.clone()) {
            return;
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "{what}: {reply:?}");
        thread::sleep(Duration::from_millis(20));
    }
}

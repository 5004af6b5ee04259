//! The kernels of all machines: their ports, their connections, and the packets on the way between them.

mod endpoint;
pub mod links;
pub mod socket;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    hash::Hash,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::Waker,
};

use parking_lot::Mutex;
use rand::{SeedableRng, rngs::SmallRng};
use xxhash_rust::xxh3::Xxh3;

use self::{
    endpoint::{Endpoint, Message, Payload, wake},
    links::Links,
};

const TIMER_INTERVAL_MS: u64 = 20;
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

pub type SharedNetwork = Arc<Mutex<Network>>;

/// Never used twice. The two ends of a connection differ in the lowest bit.
type EndpointId = u64;

fn other_end(id: EndpointId) -> EndpointId {
    id ^ 1
}

#[derive(Hash)]
struct Packet {
    from: SocketAddr,
    to: SocketAddr,
    receiver: EndpointId,
    message: Message,
}

#[derive(Default)]
struct OpenPort {
    /// Tells it from a port that the machine had before it lost its power.
    id: u64,
    waiting: VecDeque<EndpointId>,
    acceptor: Option<Waker>,
}

pub struct Network {
    pub now_ms: u64,
    pub links: Links,
    ports: BTreeMap<SocketAddr, OpenPort>,
    endpoints: BTreeMap<EndpointId, Endpoint>,
    /// The endpoints that may have something new to send.
    active: BTreeSet<EndpointId>,
    /// By their time of arrival.
    packets: BTreeMap<u64, Vec<Packet>>,
    next_id: u64,
    trace: Xxh3,
}

impl Network {
    pub fn new(seed: u64) -> Self {
        Self {
            now_ms: 0,
            links: Links { rules: Vec::new(), powered: BTreeSet::new(), random: SmallRng::seed_from_u64(seed) },
            ports: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            active: BTreeSet::new(),
            packets: BTreeMap::new(),
            next_id: 0,
            trace: Xxh3::new(),
        }
    }

    pub fn trace(&self) -> u64 {
        self.trace.digest()
    }

    pub fn power_off(&mut self, address: IpAddr) {
        self.links.powered.remove(&address);
        self.ports.retain(|port, _| port.ip() != address);
        self.endpoints.retain(|_, endpoint| endpoint.local.ip() != address);
    }

    /// Hands over the packets that are due.
    pub fn deliver(&mut self) {
        for packet in self.packets.remove(&self.now_ms).unwrap_or_default() {
            if self.links.powered.contains(&packet.to.ip()) {
                (self.now_ms, &packet).hash(&mut self.trace);
                self.receive(packet);
            }
        }
    }

    /// Sends what the processes have written in this step, and advances the time.
    pub fn finish_step(&mut self) {
        let now_ms = self.now_ms;
        while let Some(id) = self.active.pop_first() {
            while let Some(message) = self.endpoints.get_mut(&id).and_then(|endpoint| endpoint.next_to_send(now_ms)) {
                self.send(id, message);
            }
        }
        if now_ms.is_multiple_of(TIMER_INTERVAL_MS) {
            self.endpoints.retain(|_, endpoint| !endpoint.is_finished());
            let mut due = Vec::new();
            for (id, endpoint) in &mut self.endpoints {
                due.extend(endpoint.check_timers(now_ms).into_iter().map(|message| (*id, message)));
            }
            for (id, message) in due {
                self.send(id, message);
            }
        }
        self.now_ms += 1;
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 2;
        self.next_id
    }

    fn connect(&mut self, from: IpAddr, to: SocketAddr) -> EndpointId {
        let id = self.new_id();
        let port = FIRST_EPHEMERAL_PORT | (id / 2) as u16;
        let (endpoint, syn) = Endpoint::connect(SocketAddr::new(from, port), to, self.now_ms);
        self.endpoints.insert(id, endpoint);
        self.send(id, syn);
        id
    }

    fn close(&mut self, id: EndpointId) {
        if let Some(reset) = self.endpoints.get_mut(&id).and_then(Endpoint::close) {
            self.send(id, reset);
        }
        self.active.insert(id);
    }

    fn receive(&mut self, Packet { from, to, receiver, message }: Packet) {
        if matches!(message, Message::Segment { payload: Payload::Syn, .. })
            && !self.endpoints.contains_key(&receiver)
            && let Some(port) = self.ports.get_mut(&to)
        {
            self.endpoints.insert(receiver, Endpoint::new(to, from, self.now_ms));
            port.waiting.push_back(receiver);
            wake(&mut port.acceptor);
        }
        match self.endpoints.get_mut(&receiver) {
            Some(endpoint) => {
                if let Some(response) = endpoint.receive(message, self.now_ms) {
                    self.send(receiver, response);
                }
                // An acknowledgement makes room in the window.
                self.active.insert(receiver);
            }
            None if matches!(message, Message::Reset | Message::Ack { .. }) => {}
            None => {
                let Some(transit_ms) = self.links.transit_ms(to.ip(), from.ip()) else { return };
                let reset = Packet { from: to, to: from, receiver: other_end(receiver), message: Message::Reset };
                self.packets.entry(self.now_ms + transit_ms).or_default().push(reset);
            }
        }
    }

    fn send(&mut self, sender: EndpointId, message: Message) {
        let Some(endpoint) = self.endpoints.get_mut(&sender) else { return };
        let Some(transit_ms) = self.links.transit_ms(endpoint.local.ip(), endpoint.remote.ip()) else { return };
        endpoint.last_arrival_ms = endpoint.last_arrival_ms.max(self.now_ms + transit_ms);
        let packet = Packet { from: endpoint.local, to: endpoint.remote, receiver: other_end(sender), message };
        self.packets.entry(endpoint.last_arrival_ms).or_default().push(packet);
    }
}

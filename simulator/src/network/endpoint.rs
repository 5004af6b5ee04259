//! One end of a TCP connection: acknowledgements, retransmissions, flow control and keep-alive. No I/O and no clock.
//!
//! Segments are numbered instead of bytes. There is no fast retransmit and no congestion control, so a lost segment always costs
//! a timeout. The timeouts are those of Linux.

use std::{
    collections::{BTreeMap, VecDeque},
    io::ErrorKind,
    net::SocketAddr,
    task::Waker,
};

use bytes::{Bytes, BytesMut};

const SEGMENT_BYTES: usize = 64 << 10;
/// Linux's initial congestion window.
const MAX_SEGMENTS_IN_FLIGHT: usize = 10;
const SEND_BUFFER_BYTES: usize = 256 << 10;
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
const FIRST_CONNECT_TIMEOUT_MS: u64 = 1000;
const FIRST_RETRANSMIT_TIMEOUT_MS: u64 = 200;
/// After six retransmissions of the SYN.
const CONNECT_LIMIT_MS: u64 = 127_000;
/// The keep-alive of Trireme's connections.
const PROBE_AFTER_MS: u64 = 15_000;
const PROBE_INTERVAL_MS: u64 = 10_000;
const SILENCE_LIMIT_MS: u64 = 45_000;

#[derive(Clone, Debug, Hash)]
pub enum Payload {
    Syn,
    Data(Bytes),
    Fin,
}

#[derive(Clone, Debug, Hash)]
pub enum Message {
    Segment {
        number: u64,
        payload: Payload,
    },
    /// All segments before this one have arrived.
    Ack {
        expected: u64,
    },
    Probe,
    Reset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Connecting,
    Open,
    Failed(ErrorKind),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SendState {
    Open,
    /// The FIN follows the unsent data.
    Closing,
    Closed,
}

pub struct Endpoint {
    pub local: SocketAddr,
    pub remote: SocketAddr,
    pub phase: Phase,
    /// The application has closed it. It stays until the other end has everything.
    is_orphan: bool,
    pub reader: Option<Waker>,
    pub writer: Option<Waker>,
    /// When the last message of this end arrives. A later one does not overtake it.
    pub last_arrival_ms: u64,

    sending: SendState,
    unsent: BytesMut,
    in_flight: VecDeque<(u64, Payload)>,
    next_number: u64,
    retransmit_timeout_ms: u64,
    retransmit_at_ms: u64,

    expected: u64,
    /// Segments that have arrived after a lost one.
    early: BTreeMap<u64, Payload>,
    pub received: BytesMut,
    pub has_received_fin: bool,
    last_heard_ms: u64,
    next_probe_ms: u64,
}

impl Endpoint {
    /// A client's end, and its SYN.
    pub fn connect(local: SocketAddr, remote: SocketAddr, now_ms: u64) -> (Self, Message) {
        let mut endpoint = Self::new(local, remote, now_ms);
        endpoint.phase = Phase::Connecting;
        endpoint.retransmit_timeout_ms = FIRST_CONNECT_TIMEOUT_MS;
        let syn = endpoint.next_segment(Payload::Syn, now_ms);
        (endpoint, syn)
    }

    /// A server's end, which must receive the SYN next.
    pub fn new(local: SocketAddr, remote: SocketAddr, now_ms: u64) -> Self {
        Self {
            local,
            remote,
            phase: Phase::Open,
            is_orphan: false,
            reader: None,
            writer: None,
            last_arrival_ms: 0,
            sending: SendState::Open,
            unsent: BytesMut::new(),
            in_flight: VecDeque::new(),
            next_number: 0,
            retransmit_timeout_ms: FIRST_RETRANSMIT_TIMEOUT_MS,
            retransmit_at_ms: 0,
            expected: 0,
            early: BTreeMap::new(),
            received: BytesMut::new(),
            has_received_fin: false,
            last_heard_ms: now_ms,
            next_probe_ms: now_ms + PROBE_AFTER_MS,
        }
    }

    /// Returns how many bytes fit into the buffer.
    pub fn write(&mut self, data: &[u8]) -> Result<usize, ErrorKind> {
        match (self.phase, self.sending) {
            (Phase::Failed(error), _) => Err(error),
            (_, SendState::Closing | SendState::Closed) => Err(ErrorKind::BrokenPipe),
            (_, SendState::Open) => {
                let length = data.len().min(SEND_BUFFER_BYTES - self.unsent.len());
                self.unsent.extend_from_slice(&data[..length]);
                Ok(length)
            }
        }
    }

    pub fn shut_down(&mut self) {
        if self.sending == SendState::Open {
            self.sending = SendState::Closing;
        }
    }

    /// Closing with unread data resets the connection.
    pub fn close(&mut self) -> Option<Message> {
        self.is_orphan = true;
        self.shut_down();
        match self.phase {
            Phase::Open if self.received.is_empty() => None,
            Phase::Open => Some(self.reset()),
            Phase::Connecting | Phase::Failed(_) => {
                self.fail(ErrorKind::NotConnected);
                None
            }
        }
    }

    /// Whether this end is no longer needed.
    pub fn is_finished(&self) -> bool {
        let has_sent_all = self.sending == SendState::Closed && self.in_flight.is_empty();
        self.is_orphan && (has_sent_all || matches!(self.phase, Phase::Failed(_)))
    }

    /// The next new segment, if there is one and the window has room for it.
    pub fn next_to_send(&mut self, now_ms: u64) -> Option<Message> {
        if self.phase != Phase::Open || self.in_flight.len() >= MAX_SEGMENTS_IN_FLIGHT {
            return None;
        }
        let payload = if !self.unsent.is_empty() {
            wake(&mut self.writer);
            Payload::Data(self.unsent.split_to(self.unsent.len().min(SEGMENT_BYTES)).freeze())
        } else if self.sending == SendState::Closing {
            self.sending = SendState::Closed;
            Payload::Fin
        } else {
            return None;
        };
        Some(self.next_segment(payload, now_ms))
    }

    fn next_segment(&mut self, payload: Payload, now_ms: u64) -> Message {
        if self.in_flight.is_empty() {
            self.retransmit_at_ms = now_ms + self.retransmit_timeout_ms;
        }
        let number = self.next_number;
        self.next_number += 1;
        self.in_flight.push_back((number, payload.clone()));
        Message::Segment { number, payload }
    }

    /// Returns the response.
    pub fn receive(&mut self, message: Message, now_ms: u64) -> Option<Message> {
        self.last_heard_ms = now_ms;
        self.next_probe_ms = now_ms + PROBE_AFTER_MS;
        match (message, self.phase) {
            (Message::Reset, Phase::Connecting) => self.fail(ErrorKind::ConnectionRefused),
            (Message::Reset, Phase::Open) => self.fail(ErrorKind::ConnectionReset),
            (Message::Reset, Phase::Failed(_)) => {}
            (_, Phase::Failed(_)) => return Some(Message::Reset),
            (Message::Segment { payload: Payload::Data(_), .. }, _) if self.is_orphan => return Some(self.reset()),
            (Message::Segment { number, payload }, _) => {
                self.receive_segment(number, payload);
                return Some(Message::Ack { expected: self.expected });
            }
            (Message::Probe, _) => return Some(Message::Ack { expected: self.expected }),
            (Message::Ack { expected }, _) => self.receive_ack(expected, now_ms),
        }
        None
    }

    fn receive_segment(&mut self, number: u64, payload: Payload) {
        // A full buffer drops the segment, and the other end sends it again.
        if number >= self.expected && self.received.len() < RECEIVE_BUFFER_BYTES {
            self.early.insert(number, payload);
        }
        while let Some(payload) = self.early.remove(&self.expected) {
            self.expected += 1;
            match payload {
                Payload::Syn => {}
                Payload::Data(data) => self.received.extend_from_slice(&data),
                Payload::Fin => self.has_received_fin = true,
            }
            wake(&mut self.reader);
        }
    }

    fn receive_ack(&mut self, expected: u64, now_ms: u64) {
        self.in_flight.retain(|(number, _)| *number >= expected);
        // Any response shows that the path works again.
        self.retransmit_timeout_ms = FIRST_RETRANSMIT_TIMEOUT_MS;
        self.retransmit_at_ms = now_ms + FIRST_RETRANSMIT_TIMEOUT_MS;
        if self.phase == Phase::Connecting {
            self.phase = Phase::Open;
            wake(&mut self.writer);
        }
    }

    /// Returns the retransmissions and probes that are due.
    pub fn check_timers(&mut self, now_ms: u64) -> Vec<Message> {
        let limit_ms = match self.phase {
            Phase::Connecting => CONNECT_LIMIT_MS,
            Phase::Open => SILENCE_LIMIT_MS,
            Phase::Failed(_) => return Vec::new(),
        };
        if now_ms >= self.last_heard_ms + limit_ms {
            self.fail(ErrorKind::TimedOut);
        } else if self.in_flight.is_empty() && now_ms >= self.next_probe_ms {
            self.next_probe_ms = now_ms + PROBE_INTERVAL_MS;
            return vec![Message::Probe];
        } else if !self.in_flight.is_empty() && now_ms >= self.retransmit_at_ms {
            self.retransmit_timeout_ms *= 2;
            self.retransmit_at_ms = now_ms + self.retransmit_timeout_ms;
            return self.in_flight.iter().cloned().map(|(number, payload)| Message::Segment { number, payload }).collect();
        }
        Vec::new()
    }

    fn reset(&mut self) -> Message {
        self.fail(ErrorKind::ConnectionAborted);
        Message::Reset
    }

    fn fail(&mut self, error: ErrorKind) {
        self.phase = Phase::Failed(error);
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

pub fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

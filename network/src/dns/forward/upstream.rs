//! The servers that know names outside of the cluster: which one is asked, and what happens when it does not answer.

use std::{collections::VecDeque, io, net::SocketAddr, time::Duration};

use hickory_proto::op::ResponseCode;
use parking_lot::Mutex;
use rand::{Rng, rngs::StdRng};
use tokio::time::{Instant, timeout_at};

use super::{cache::Cache, exchange::ask, question::Question, response::Response};

/// Clients give up after five seconds.
const TOTAL_TIMEOUT: Duration = Duration::from_millis(4500);
/// How long one server may take before the next one is asked. The last one may take all the time that is left.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// For how long a server that did not answer is asked only after the others.
const PENALTY: Duration = Duration::from_secs(10);

pub struct Server {
    pub address: SocketAddr,
    state: Mutex<UpstreamHealth>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpstreamHealth {
    /// It has not been asked yet.
    New,
    Working {
        last_response: Instant,
    },
    Failing {
        until: Instant,
    },
    /// The upstream server forwards its queries back to this server, which is a loop.
    Looping,
}

/// The servers of a `resolv.conf`, in its order, and what they have answered.
#[derive(Default)]
pub struct Upstream {
    pub servers: Vec<Server>,
    pub cache: Mutex<Cache>,
}

impl Upstream {
    pub fn new(addresses: impl IntoIterator<Item = SocketAddr>) -> Upstream {
        let server = |address| Server { address, state: Mutex::new(UpstreamHealth::New) };
        Upstream { servers: addresses.into_iter().map(server).collect(), cache: Mutex::default() }
    }

    /// The servers to ask, the failing ones last.
    fn in_order(&self, now: Instant) -> Vec<&Server> {
        let mut working = Vec::new();
        let mut failing = Vec::new();
        for server in &self.servers {
            match *server.state.lock() {
                UpstreamHealth::Looping => {}
                UpstreamHealth::Failing { until } if until > now => failing.push(server),
                UpstreamHealth::New | UpstreamHealth::Working { .. } | UpstreamHealth::Failing { .. } => working.push(server),
            }
        }
        working.append(&mut failing);
        working
    }

    /// Queries the servers until one returns records, or says that there are none. `None` if none of them responds.
    ///
    /// A server that times out goes to the back of the queue. Once every server has been tried, an attempt may use all the time
    /// that is left. If the servers respond only with errors, the last error response is returned.
    pub async fn ask(&self, question: &Question, random: &Mutex<StdRng>) -> Option<Response> {
        let deadline = Instant::now() + TOTAL_TIMEOUT;
        let mut waiting = VecDeque::from(self.in_order(Instant::now()));
        let mut not_asked = waiting.len();
        let mut refusal = None;
        while let Some(server) = waiting.pop_front() {
            if Instant::now() >= deadline {
                break;
            }
            let ids = random.lock().next_u32();
            let asked = Instant::now();
            not_asked = not_asked.saturating_sub(1);
            let limit = if not_asked == 0 { deadline } else { deadline.min(asked + ATTEMPT_TIMEOUT) };
            match timeout_at(limit, ask(server.address, question, [(ids >> 16) as u16, ids as u16])).await {
                Ok(Ok(response)) => {
                    server.has_responded();
                    match response.code() {
                        ResponseCode::NoError | ResponseCode::NXDomain => return Some(response),
                        // Another server may know more.
                        _ => refusal = Some(response),
                    }
                }
                // This response is malformed, but the server's responses for other names may be fine.
                Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => server.has_responded(),
                // Socket errors are immediate and would repeat, so this server is not tried again.
                Ok(Err(error)) => server.has_failed(asked, &error),
                Err(_) => {
                    server.has_failed(asked, &"no response");
                    waiting.push_back(server);
                }
            }
        }
        refusal
    }
}

impl Server {
    fn has_responded(&self) {
        *self.state.lock() = UpstreamHealth::Working { last_response: Instant::now() };
    }

    /// There is no response to a question that was sent at `asked`.
    fn has_failed(&self, asked: Instant, error: &dyn std::fmt::Display) {
        let mut state = self.state.lock();
        match *state {
            UpstreamHealth::Looping => return,
            // It works. Perhaps the servers for this one name do not.
            UpstreamHealth::Working { last_response } if last_response > asked => return,
            UpstreamHealth::New | UpstreamHealth::Working { .. } => {
                tracing::warn!(server = %self.address, %error, "an upstream DNS server is not responding; trying others first");
            }
            UpstreamHealth::Failing { .. } => {}
        }
        *state = UpstreamHealth::Failing { until: Instant::now() + PENALTY };
    }

    pub fn is_working(&self) -> bool {
        matches!(*self.state.lock(), UpstreamHealth::Working { .. })
    }

    /// Stops using a server that forwards its queries back to this server. Returns whether the loop is newly found.
    pub fn set_looping(&self, is_looping: bool) -> bool {
        let mut state = self.state.lock();
        let is_new = (*state == UpstreamHealth::Looping) != is_looping;
        match (is_looping, *state) {
            (true, _) => *state = UpstreamHealth::Looping,
            (false, UpstreamHealth::Looping) => *state = UpstreamHealth::New,
            (false, _) => {}
        }
        is_new
    }
}

//! Decides how each query is answered: from the zone, from the cache, or by another server.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use hickory_proto::{
    op::ResponseCode,
    rr::{Name, Record, RecordType},
};
use rand::{SeedableRng, rngs::SmallRng, seq::SliceRandom};
use tokio::{sync::watch, time::Instant};

use super::{
    domain::{Domain, lower_case},
    forward::{Forwarder, Question, Response},
    lookup::{LookupEnd, LookupResult, lookup},
    request::{Authority, Content, Received, Request, Transport, receive},
    zone::Zone,
};

pub struct Handler {
    domain: Domain,
    /// `None` until the objects of the cluster are known.
    pub zone: watch::Receiver<Option<Arc<Zone>>>,
    pub forwarder: Arc<Forwarder>,
    /// The seed for the order of the next answers.
    next_seed: AtomicU64,
}

/// A response to a client.
pub struct Reply {
    pub message: Vec<u8>,
    pub reuse: Reuse,
}

impl Reply {
    pub fn once(message: Vec<u8>) -> Reply {
        Reply { message, reuse: Reuse::Never }
    }
}

/// Whether the same query may get the same response again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    UntilZoneChanges,
    Never,
}

/// What to do with a message from a client.
pub enum Reaction {
    Respond(Reply),
    /// Another server must be asked: pass this to [`Handler::finish`].
    Wait(Pending),
    Ignore,
}

/// A request whose name, or the name that it leads to, is outside of the cluster.
pub struct Pending {
    request: Box<Request>,
    /// The records that lead from the name in the request to `name`.
    aliases: Vec<Record>,
    name: Name,
}

impl Handler {
    pub fn new(domain: Domain, zone: watch::Receiver<Option<Arc<Zone>>>, forwarder: Arc<Forwarder>, seed: u64) -> Handler {
        Handler { domain, zone, forwarder, next_seed: AtomicU64::new(seed) }
    }

    /// Decides how to react to a client's message, without waiting. Names in the zone are resolved at once, and other names are
    /// left to the forwarder. Until a zone is loaded, names in the cluster's domain get SERVFAIL.
    pub fn handle(&self, message: &[u8], transport: Transport) -> Reaction {
        let request = match receive(message, transport) {
            Received::Request(request) => request,
            Received::Refused(response) => return Reaction::Respond(Reply::once(response)),
            Received::Ignored => return Reaction::Ignore,
        };
        let name = &request.question.name;
        let kind = request.question.query_type;
        if self.forwarder.is_loop(name, kind) {
            return Reaction::Ignore;
        }
        let zone = self.zone.borrow().clone();
        let result = match &zone {
            Some(zone) => lookup(&self.domain, zone, name, kind),
            None if self.domain.relative(&lower_case(name)).is_some() => {
                return Reaction::Respond(Reply::once(request.error(ResponseCode::ServFail)));
            }
            None => LookupResult { end: LookupEnd::Outside(name.clone()), ..LookupResult::default() },
        };
        let LookupResult { mut answers, additionals, end } = result;
        let code = match end {
            LookupEnd::Found => ResponseCode::NoError,
            LookupEnd::NoSuchName => ResponseCode::NXDomain,
            LookupEnd::Outside(name) => return self.outside(Pending { request, aliases: answers, name }),
        };
        let reuse = self.shuffle(&mut answers);
        let is_negative = kind != RecordType::CNAME && answers.iter().all(|record| record.record_type() == RecordType::CNAME);
        let serial = zone.map_or(0, |zone| zone.serial);
        let authorities = if is_negative { vec![self.domain.authority(serial)] } else { Vec::new() };
        let content = Content { answers: &answers, authorities: &authorities, additionals: &additionals };
        Reaction::Respond(Reply { message: request.respond(code, Authority::Own, &content), reuse })
    }

    /// Changes the order of the records, so that clients that take the first one use all. Aliases stay in front.
    fn shuffle(&self, answers: &mut [Record]) -> Reuse {
        let aliases = answers.iter().take_while(|record| record.record_type() == RecordType::CNAME).count();
        if answers.len() - aliases <= 1 {
            return Reuse::UntilZoneChanges;
        }
        let seed = self.next_seed.fetch_add(1, Ordering::Relaxed);
        answers[aliases..].shuffle(&mut SmallRng::seed_from_u64(seed));
        Reuse::Never
    }

    fn outside(&self, pending: Pending) -> Reaction {
        match self.forwarder.cached(&pending.question()) {
            Some(response) => Reaction::Respond(Reply::once(pending.respond(Some(&response)))),
            None => Reaction::Wait(pending),
        }
    }

    /// Asks other servers, and returns the response for the client.
    pub async fn finish(&self, pending: Pending) -> Vec<u8> {
        let response = self.forwarder.resolve(pending.question()).await;
        pending.respond(response.as_deref())
    }
}

impl Pending {
    fn question(&self) -> Question {
        Question::new(&self.request, &self.name)
    }

    /// `None` means that nobody knows.
    pub fn respond(&self, response: Option<&Response>) -> Vec<u8> {
        let now = Instant::now();
        match response {
            None => self.request.error(ResponseCode::ServFail),
            Some(response) if self.aliases.is_empty() => response.for_client(&self.request, now),
            Some(response) => match response.answers(now) {
                None => self.request.error(ResponseCode::ServFail),
                Some(more) => {
                    let answers = [self.aliases.as_slice(), &more].concat();
                    self.request.respond(response.code(), Authority::Own, &Content { answers: &answers, ..Content::default() })
                }
            },
        }
    }
}

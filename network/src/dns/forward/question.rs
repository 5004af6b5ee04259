//! A question for another DNS server. Clients that ask the same share one query.

use hickory_proto::rr::{Name, RecordType};

use crate::dns::request::{DnssecOk, MAX_UDP_RESPONSE_BYTES, Request};

const TYPE_AND_CLASS_BYTES: usize = 4;

/// The name, type and class as in messages, with the name in lower case, and the options that change the response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Question {
    pub wire: Vec<u8>,
    dnssec_ok: bool,
    checking_disabled: bool,
}

/// Whether a query tells the server that its sender understands EDNS. Some old servers refuse such queries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extensions {
    Edns,
    None,
}

impl Question {
    /// The question of a client, but for `name`.
    pub fn new(request: &Request, name: &Name) -> Question {
        Question {
            wire: lower_case(wire(name, request.question.query_type)),
            dnssec_ok: request.edns == Some(DnssecOk(true)),
            checking_disabled: request.metadata.checking_disabled,
        }
    }

    pub fn plain(name: &Name, kind: RecordType) -> Question {
        Question { wire: lower_case(wire(name, kind)), dnssec_ok: false, checking_disabled: false }
    }

    /// Whether its name is `domain`, which must be in lower case, or a name in it.
    pub fn is_below(&self, domain: &Name) -> bool {
        let mut labels = Vec::new();
        let mut rest = self.wire.as_slice();
        while let Some((length @ 1.., after)) = rest.split_first() {
            let Some((label, after)) = after.split_at_checked(usize::from(*length)) else { break };
            labels.push(label);
            rest = after;
        }
        labels.ends_with(&domain.iter().collect::<Vec<_>>())
    }

    /// Whether the question section of a response is this one. Servers may change the case of the name.
    pub fn is_in(&self, section: &[u8]) -> bool {
        let name = self.wire.len() - TYPE_AND_CLASS_BYTES;
        section.len() == self.wire.len()
            && section[..name].eq_ignore_ascii_case(&self.wire[..name])
            && section[name..] == self.wire[name..]
    }

    /// The message to send.
    pub fn query(&self, id: u16, extensions: Extensions) -> Vec<u8> {
        const RECURSION_DESIRED: u8 = 0x01;
        const CHECKING_DISABLED: u8 = 0x10;
        let mut query = Vec::with_capacity(12 + self.wire.len() + 11);
        query.extend(id.to_be_bytes());
        query.extend([RECURSION_DESIRED, if self.checking_disabled { CHECKING_DISABLED } else { 0 }]);
        query.extend([0, 1, 0, 0, 0, 0, 0, u8::from(extensions == Extensions::Edns)]);
        query.extend(&self.wire);
        if extensions == Extensions::Edns {
            query.extend(options(self.dnssec_ok, 0));
        }
        query
    }
}

/// Changes only the name: the number of a type can look like a letter.
fn lower_case(mut wire: Vec<u8>) -> Vec<u8> {
    let name = wire.len() - TYPE_AND_CLASS_BYTES;
    wire[..name].make_ascii_lowercase();
    wire
}

/// The question section for a name of the Internet class, with the case of the name.
pub fn wire(name: &Name, kind: RecordType) -> Vec<u8> {
    let mut wire = Vec::with_capacity(name.len() + 5);
    for label in name {
        wire.push(u8::try_from(label.len()).unwrap_or_default());
        wire.extend(label);
    }
    wire.push(0);
    wire.extend(u16::from(kind).to_be_bytes());
    wire.extend([0, 1]);
    wire
}

/// An OPT record (RFC 6891).
pub fn options(dnssec_ok: bool, extended_code: u8) -> [u8; 11] {
    let [size_high, size_low] = MAX_UDP_RESPONSE_BYTES.to_be_bytes();
    [0, 0, 41, size_high, size_low, extended_code, 0, if dnssec_ok { 0x80 } else { 0 }, 0, 0, 0]
}

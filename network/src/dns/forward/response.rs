//! Responses of other servers. They are kept and passed on as bytes, so that clients get records of every type unchanged. No I/O.

use std::time::Duration;

use hickory_proto::{
    op::{Message, ResponseCode},
    rr::Record,
};
use tokio::time::Instant;

use super::question::{Question, options, wire};
use crate::dns::request::{DnssecOk, Request};

const HEADER_BYTES: usize = 12;
const TRUNCATED: u8 = 0x02;
const AUTHENTIC_DATA: u8 = 0x20;
const OPT: u16 = 41;
const SOA: u16 = 6;

/// How long a response is remembered at most. Names that do not exist may soon exist.
const MAX_LIFETIME_SECONDS: u32 = 3600;
const MAX_NEGATIVE_LIFETIME_SECONDS: u32 = 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The message without its OPT record.
    bytes: Vec<u8>,
    /// Where the records' times to live are.
    ttl_offsets: Vec<usize>,
    question_end: usize,
    received: Instant,
    /// How long it may be used again.
    pub lifetime: Duration,
}

/// Why a message is not the response to a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    /// Perhaps somebody else guessed the port and sent it. The true response may still come.
    #[error("the message belongs to another query")]
    OtherQuery,
    #[error("the response is malformed")]
    Malformed,
}

impl Response {
    /// Reads the response to a query with this ID.
    pub fn read(mut bytes: Vec<u8>, id: u16, question: &Question, received: Instant) -> Result<Response, Mismatch> {
        let question_end = HEADER_BYTES + question.wire.len();
        let is_response = bytes.len() >= HEADER_BYTES && bytes[..2] == id.to_be_bytes() && bytes[2] & 0x80 != 0;
        if !is_response {
            return Err(Mismatch::OtherQuery);
        }
        // A server that cannot read the query may leave out the question.
        let has_question = bytes[4..6] == [0, 1];
        if !has_question {
            bytes.truncate(HEADER_BYTES);
            bytes[4..12].copy_from_slice(&[0, 1, 0, 0, 0, 0, 0, 0]);
            bytes.extend(&question.wire);
        }
        if !bytes.get(HEADER_BYTES..question_end).is_some_and(|asked| question.is_in(asked)) {
            return Err(Mismatch::OtherQuery);
        }
        let mut response = Response { bytes, ttl_offsets: Vec::new(), question_end, received, lifetime: Duration::ZERO };
        let lifetime = response.read_records().ok_or(Mismatch::Malformed)?;
        response.lifetime = Duration::from_secs(lifetime.into());
        Ok(response)
    }

    /// Finds the times to live, cuts off the OPT record, and returns for how many seconds the response may be used.
    fn read_records(&mut self) -> Option<u32> {
        let mut reader = Reader { bytes: &self.bytes, position: self.question_end };
        let counts = [6, 8, 10].map(|offset| u16::from_be_bytes([self.bytes[offset], self.bytes[offset + 1]]));
        let [answers, authorities, additionals] = counts.map(usize::from);
        let mut shortest = MAX_LIFETIME_SECONDS;
        let mut negative = None;
        let mut options_at = None;
        for number in 0..answers + authorities + additionals {
            let start = reader.position;
            reader.skip_name()?;
            let kind = reader.number()?;
            reader.skip(2)?;
            let ttl_offset = reader.position;
            let ttl = u32::from(reader.number()?) << 16 | u32::from(reader.number()?);
            let length = usize::from(reader.number()?);
            reader.skip(length)?;
            if kind == OPT {
                options_at = Some((start, number));
                break;
            }
            shortest = shortest.min(ttl);
            if kind == SOA && number >= answers && length >= 4 {
                // The last field of an SOA record limits how long a missing name is remembered (RFC 2308).
                let minimum: [u8; 4] = self.bytes[reader.position - 4..reader.position].try_into().ok()?;
                negative = Some(ttl.min(u32::from_be_bytes(minimum)));
            }
            self.ttl_offsets.push(ttl_offset);
        }
        if let Some((start, number)) = options_at {
            // The OPT record applies to one hop only. It is the last record, so nothing else is cut off.
            self.bytes.truncate(start);
            let additionals = u16::try_from(number.checked_sub(answers + authorities)?).ok()?;
            self.bytes[10..12].copy_from_slice(&additionals.to_be_bytes());
        }
        Some(match self.code() {
            _ if self.is_truncated() => 0,
            ResponseCode::NoError if answers > 0 => shortest,
            ResponseCode::NoError | ResponseCode::NXDomain => {
                negative.map_or(0, |limit| limit.min(MAX_NEGATIVE_LIFETIME_SECONDS))
            }
            // So that many clients with a name that fails do not overload the server (RFC 9520).
            _ => 1,
        })
    }

    pub fn code(&self) -> ResponseCode {
        ResponseCode::from(0, self.bytes[3] & 0x0F)
    }

    pub fn is_truncated(&self) -> bool {
        self.bytes[2] & TRUNCATED != 0
    }

    /// The size in memory.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity() + self.ttl_offsets.capacity() * size_of::<usize>()
    }

    /// The response to a client that asked exactly this question.
    ///
    /// The stored bytes are copied and patched instead of being encoded again: the ID, the flags, the spelling of the name and
    /// the remaining times to live. A response that is too large for the client is cut off after the question and marked as
    /// truncated.
    pub fn for_client(&self, request: &Request, now: Instant) -> Vec<u8> {
        const RECURSION_AVAILABLE: u8 = 0x80;
        let options = request.edns.map(|DnssecOk(dnssec_ok)| options(dnssec_ok, 0));
        let options = options.as_ref().map_or(&[][..], |options| options);
        let is_truncated = self.bytes.len() + options.len() > usize::from(request.max_response_bytes);
        let end = if is_truncated { self.question_end } else { self.bytes.len() };
        let mut bytes = Vec::with_capacity(end + options.len());
        bytes.extend(&self.bytes[..end]);
        let client = &request.metadata;
        bytes[..2].copy_from_slice(&client.id.to_be_bytes());
        bytes[2] = 0x80 | bytes[2] & TRUNCATED | u8::from(client.recursion_desired);
        // RFC 6840, section 5.8: only for clients that know this flag.
        let wants_authentic = client.authentic_data || request.edns == Some(DnssecOk(true));
        let authentic = if wants_authentic { bytes[3] & AUTHENTIC_DATA } else { 0 };
        bytes[3] = RECURSION_AVAILABLE | authentic | u8::from(client.checking_disabled) << 4 | bytes[3] & 0x0F;
        // The client compares the name with its own, in the same case. It has the same length.
        let question = wire(&request.question.name, request.question.query_type);
        bytes[HEADER_BYTES..self.question_end].copy_from_slice(&question);
        if is_truncated {
            bytes[2] |= TRUNCATED;
            bytes[6..12].fill(0);
        } else {
            self.age(&mut bytes, now);
        }
        if !options.is_empty() {
            let additionals = u16::from_be_bytes([bytes[10], bytes[11]]).saturating_add(1);
            bytes[10..12].copy_from_slice(&additionals.to_be_bytes());
            bytes.extend(options);
        }
        bytes
    }

    /// The records of the answer section, to be appended to this server's own records.
    pub fn answers(&self, now: Instant) -> Option<Vec<Record>> {
        let mut bytes = self.bytes.clone();
        self.age(&mut bytes, now);
        Message::from_vec(&bytes).ok().map(|message| message.answers)
    }

    /// Reduces the times to live by the time since the response was received.
    fn age(&self, bytes: &mut [u8], now: Instant) {
        let age = u32::try_from(now.saturating_duration_since(self.received).as_secs()).unwrap_or(u32::MAX);
        if age == 0 {
            return;
        }
        for offset in &self.ttl_offsets {
            if let Some(field) = bytes.get_mut(*offset..*offset + 4) {
                let ttl = u32::from_be_bytes([field[0], field[1], field[2], field[3]]);
                field.copy_from_slice(&ttl.saturating_sub(age).to_be_bytes());
            }
        }
    }
}

/// Reads records without decoding them.
struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl Reader<'_> {
    fn skip(&mut self, length: usize) -> Option<()> {
        self.position += length;
        if self.position > self.bytes.len() {
            return None;
        }
        Some(())
    }

    fn number(&mut self) -> Option<u16> {
        let start = self.position;
        self.skip(2)?;
        Some(u16::from_be_bytes([self.bytes[start], self.bytes[start + 1]]))
    }

    fn skip_name(&mut self) -> Option<()> {
        loop {
            match *self.bytes.get(self.position)? {
                0 => return self.skip(1),
                length @ 1..=63 => self.skip(usize::from(length) + 1)?,
                // A pointer to an earlier name ends this one.
                192..=255 => return self.skip(2),
                _ => return None,
            }
        }
    }
}

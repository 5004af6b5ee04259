//! Changes one name in a zone. A TXT record beside the name says which cluster it belongs to.

use std::{io, net::IpAddr, time::Duration};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode, UpdateMessage},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{CNAME, TXT},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use trireme_primitives::clock::Clock;

use super::{names::RecordTarget, zone::Zone};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The types that lead somewhere. Others, such as MX, stay beside ours.
const TYPES: [RecordType; 3] = [RecordType::A, RecordType::AAAA, RecordType::CNAME];
const OTHER_TYPES: [RecordType; 7] =
    [RecordType::MX, RecordType::TXT, RecordType::NS, RecordType::SRV, RecordType::CAA, RecordType::HTTPS, RecordType::SSHFP];

#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    #[error("the name has records that belong to another owner")]
    Taken,
    #[error("the server responded with \"{0}\"")]
    Refused(ResponseCode),
    #[error("the name cannot be written: {0}")]
    Invalid(String),
    /// No other name would fare better.
    #[error("{0}")]
    Server(#[from] io::Error),
}

pub struct Updater<'a> {
    pub zone: &'a Zone,
    /// The same for all leaders of a cluster.
    pub cluster: &'a str,
    pub clock: &'a dyn Clock,
}

struct Names {
    own: Name,
    marker: Name,
}

impl Names {
    fn of(name: &str) -> Result<Names, UpdateError> {
        let marker =
            name.strip_prefix("*.").map_or_else(|| format!("_trireme.{name}"), |rest| format!("_trireme-wildcard.{rest}"));
        Ok(Names { own: absolute(name)?, marker: absolute(&marker)? })
    }
}

fn absolute(name: &str) -> Result<Name, UpdateError> {
    Name::from_ascii(format!("{name}.")).map_err(|error| UpdateError::Invalid(error.to_string()))
}

/// A record without data. With the class NONE it says that there is no such record, and with ANY it deletes all.
fn of_type(name: &Name, type_: RecordType, class: DNSClass) -> Record {
    let mut record = Record::update0(name.clone(), 0, type_);
    record.dns_class = class;
    record
}

impl Updater<'_> {
    pub async fn set(&self, name: &str, target: &RecordTarget, ttl: u32) -> Result<(), UpdateError> {
        let names = Names::of(name)?;
        let data: Vec<RData> = match target {
            RecordTarget::Addresses(addresses) => addresses.iter().copied().map(IpAddr::into).collect(),
            RecordTarget::Alias(alias) => vec![RData::CNAME(CNAME(absolute(alias)?))],
            RecordTarget::Pending => return Ok(()),
        };
        let records: Vec<Record> = data.into_iter().map(|data| Record::from_rdata(names.own.clone(), ttl, data)).collect();
        let replacement = deletions(&names).chain(records.iter().cloned()).collect();
        let mut conditions = vec![self.marker(&names, 0)?];
        // A server would silently drop an alias beside other records.
        if matches!(target, RecordTarget::Alias(_)) {
            conditions.extend(OTHER_TYPES.map(|type_| of_type(&names.own, type_, DNSClass::NONE)));
        }
        if self.send(conditions, replacement).await? {
            return Ok(());
        }
        let absent: &[RecordType] = if matches!(target, RecordTarget::Alias(_)) { &[RecordType::ANY] } else { &TYPES };
        let mut conditions: Vec<Record> = absent.iter().map(|type_| of_type(&names.own, *type_, DNSClass::NONE)).collect();
        conditions.push(of_type(&names.marker, RecordType::TXT, DNSClass::NONE));
        let creation = records.into_iter().chain([self.marker(&names, ttl)?]).collect();
        if self.send(conditions, creation).await? { Ok(()) } else { Err(UpdateError::Taken) }
    }

    /// Succeeds even if the name is not this cluster's.
    pub async fn delete(&self, name: &str) -> Result<(), UpdateError> {
        let Ok(names) = Names::of(name) else { return Ok(()) };
        let changes = deletions(&names).chain([of_type(&names.marker, RecordType::TXT, DNSClass::ANY)]).collect();
        self.send(vec![self.marker(&names, 0)?], changes).await.map(drop)
    }

    fn marker(&self, names: &Names, ttl: u32) -> Result<Record, UpdateError> {
        let text = TXT::try_new([format!("trireme-cluster={}", self.cluster).into_bytes()].into_iter());
        Ok(Record::from_rdata(
            names.marker.clone(),
            ttl,
            RData::TXT(text.map_err(|error| UpdateError::Invalid(error.to_string()))?),
        ))
    }

    /// Returns whether the conditions held. If not, nothing has changed.
    async fn send(&self, conditions: Vec<Record>, changes: Vec<Record>) -> Result<bool, UpdateError> {
        let now = self.clock.now();
        // The connection has only this message, and the signature ties the response to it.
        let mut message = Message::new(now.subsec_microsecond() as u16, MessageType::Query, OpCode::Update);
        message.add_zone(Query::query(absolute(&self.zone.domain)?, RecordType::SOA));
        message.add_pre_requisites(conditions);
        message.add_updates(changes);
        let verifier = message.finalize(&self.zone.signer, now.as_second().unsigned_abs()).map_err(io::Error::other)?;
        let request = message.to_vec().map_err(|error| UpdateError::Invalid(error.to_string()))?;
        let response = timeout(TIMEOUT, exchange(&self.zone.server, &request)).await.map_err(io::Error::from)??;
        let Some(Ok(verified)) = verifier.map(|mut verifier| verifier.verify(&response)) else {
            let why = "the server's response has no valid signature; check the key's name, secret and algorithm, and the clocks";
            return Err(io::Error::other(why).into());
        };
        match verified.response_code {
            ResponseCode::NoError => Ok(true),
            ResponseCode::NXRRSet | ResponseCode::YXRRSet | ResponseCode::YXDomain => Ok(false),
            ResponseCode::NotAuth => Err(io::Error::other("the server is not the primary of this zone").into()),
            code => Err(UpdateError::Refused(code)),
        }
    }
}

fn deletions(names: &Names) -> impl Iterator<Item = Record> {
    TYPES.into_iter().map(|type_| of_type(&names.own, type_, DNSClass::ANY))
}

async fn exchange(server: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), request].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

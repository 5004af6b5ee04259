//! Messages that nobody sends by accident: the server never panics, never answers a response, and keeps to the sizes.

use std::sync::LazyLock;

use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{DNSClass, Name, RecordType},
};
use proptest::prelude::*;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    answer_tests::{handler, query, zone},
    domain::Domain,
    forward::{Question, Response},
    handler::{Handler, Reaction, Reply},
    lookup::lookup,
    request::{MAX_UDP_RESPONSE_BYTES, Received, Transport, receive},
    source::SliceSource,
};

static HANDLER: LazyLock<Handler> = LazyLock::new(|| handler(Some(zone())));

/// A valid query with some bytes changed and cut off.
fn damaged_query() -> impl Strategy<Value = Vec<u8>> {
    let names = prop::sample::select(
        &["db.shop.svc.cluster.local", "_sql._tcp.db.shop.svc.cluster.local", "20.0.1.10.in-addr.arpa", "a.b"][..],
    );
    let kinds = prop_oneof![Just(RecordType::A), Just(RecordType::SRV), Just(RecordType::PTR), Just(RecordType::ANY)];
    let changes = prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6);
    (names, kinds, changes, any::<prop::sample::Index>(), any::<bool>()).prop_map(|(name, kind, changes, end, is_cut)| {
        let mut bytes = query(name, kind).to_vec().unwrap();
        for (position, value) in changes {
            let position = position.index(bytes.len());
            bytes[position] = value;
        }
        if is_cut {
            bytes.truncate(end.index(bytes.len()));
        }
        bytes
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn every_message_gets_at_most_one_short_response(
        message in prop_oneof![3 => damaged_query(), 1 => prop::collection::vec(any::<u8>(), 0..600)]
    ) {
        match HANDLER.handle(&message, Transport::Udp) {
            Reaction::Respond(Reply { message: response, .. }) => {
                prop_assert!(message[2] & 0x80 == 0, "a response to a response");
                prop_assert!(response[2] & 0x80 != 0 && response[..2] == message[..2]);
                prop_assert!(response.len() <= usize::from(MAX_UDP_RESPONSE_BYTES));
                prop_assert!(Message::from_vec(&response).is_ok());
            }
            Reaction::Wait(_) | Reaction::Ignore => {}
        }
    }

    /// Whatever another server sends is either refused, or passed on with the client's ID and within its limit. Clients get the
    /// contents of records unchecked, because they may know types that this server does not.
    #[test]
    fn responses_of_other_servers_are_checked(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4), cut in 0..20_usize
    ) {
        let asked = query("www.example.com", RecordType::A);
        let Received::Request(request) = receive(&asked.to_vec().unwrap(), Transport::Udp) else { panic!("a valid query") };
        let question = Question::new(&request, &request.question.name);
        // Any response with records will do.
        let Reaction::Respond(Reply { message: mut bytes, .. }) = HANDLER.handle(&query("db.shop.svc.cluster.local", RecordType::A).to_vec().unwrap(), Transport::Udp)
            else { panic!("a name of the cluster") };
        let records = bytes.split_off(12 + "db.shop.svc.cluster.local".len() + 6);
        bytes.truncate(12);
        bytes.extend(&question.wire);
        bytes.extend(&records);
        for (position, value) in changes {
            let position = position.index(bytes.len());
            bytes[position] = value;
        }
        bytes.truncate(bytes.len() - cut);
        let now = Instant::now();
        if let Ok(response) = Response::read(bytes, 7, &question, now) {
            let for_client = response.for_client(&request, now);
            prop_assert!(for_client.len() <= 512 && for_client[..2] == [0, 7]);
            let _ = response.answers(now);
        }
    }
}

#[test]
fn what_the_server_does_not_do_is_refused() {
    let handler = handler(Some(zone()));
    let code = |message: &Message| match handler.handle(&message.to_vec().unwrap(), Transport::Tcp) {
        Reaction::Respond(reply) => Some(Message::from_vec(&reply.message).unwrap().metadata.response_code),
        Reaction::Wait(_) | Reaction::Ignore => None,
    };
    let valid = query("web.shop.svc.cluster.local", RecordType::A);
    assert_eq!(code(&valid), Some(ResponseCode::NoError));
    assert_eq!(code(&query("cluster.local", RecordType::AXFR)), Some(ResponseCode::Refused));
    assert_eq!(code(&valid.clone().into_response()), None);
    let mut two = valid.clone();
    two.add_query(Query::new());
    assert_eq!(code(&two), Some(ResponseCode::FormErr));
    let mut chaos = valid.clone();
    chaos.queries[0].query_class = DNSClass::CH;
    assert_eq!(code(&chaos), Some(ResponseCode::Refused));
    let mut future = valid.clone();
    future.edns = Some(hickory_proto::op::Edns::new());
    future.edns.as_mut().unwrap().set_version(1);
    assert_eq!(u16::from(code(&future).unwrap()), 16, "BADVERS");
    let mut update = valid;
    update.metadata.op_code = hickory_proto::op::OpCode::Notify;
    assert_eq!(code(&update), Some(ResponseCode::NotImp));
}

/// An EndpointSlice of less than 1 MiB has room for 20 million pairs of an endpoint and a port.
#[test]
fn no_more_records_are_built_than_fit_into_a_response() {
    let endpoints: Vec<Value> = (0..1000).map(|number| json!({ "addresses": [format!("fd00::{number}")] })).collect();
    let ports: Vec<Value> = (1..=1000).map(|port| json!({ "name": format!("p{port}"), "port": port })).collect();
    let metadata = json!({ "labels": { "kubernetes.io/service-name": "db" } });
    let slice = json!({ "metadata": metadata, "addressType": "IPv6", "endpoints": endpoints, "ports": ports });
    let mut zone = zone();
    let _ =
        zone.set_slice("db.shop", "a", SliceSource::from_slice(&serde_json::from_value(slice).unwrap()).map(|(_, slice)| slice));
    let domain = Domain::new("cluster.local").unwrap();
    let records = |name: &str| lookup(&domain, &zone, &Name::from_ascii(name).unwrap(), RecordType::SRV).answers.len();
    assert_eq!(records("db.shop.svc.cluster.local."), 4096);
    assert_eq!(records("_p7._tcp.db.shop.svc.cluster.local."), 1000);
}

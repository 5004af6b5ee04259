//! Compares responses with `tests/dns/answers.txt`, for the objects in `tests/dns/objects.yaml`.

use std::{fmt::Write, sync::Arc};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query},
    rr::{Name, Record, RecordType},
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::watch;
use trireme_controlloop::Change;

use super::{
    domain::Domain,
    follow::{change_namespace, change_service, change_slice},
    forward::Forwarder,
    handler::{Handler, Reaction},
    request::Transport,
    zone::{Effect, Zone},
};
use crate::avoided::{Avoided, NodeSet};

const OBJECTS: &str = include_str!("../../tests/dns/objects.yaml");
const ANSWERS: &str = include_str!("../../tests/dns/answers.txt");

pub fn zone() -> Zone {
    fn added<K: DeserializeOwned>(object: &Value) -> Change<K> {
        Change::Added(Arc::new(serde_json::from_value(object.clone()).unwrap()))
    }
    let mut zone = Zone::default();
    zone.serial = 1_700_000_000;
    for document in OBJECTS.split("\n---\n") {
        let object: Value = trireme_text::yaml::from_str(document).unwrap();
        let effect = match object["kind"].as_str().unwrap() {
            "Namespace" => change_namespace(&mut zone, &added(&object)),
            "Service" => change_service(&mut zone, &added(&object)),
            "EndpointSlice" => change_slice(&mut zone, &added(&object)),
            other => panic!("{other} is no kind that the zone needs"),
        };
        let has_no_records = object["metadata"]["name"] == "address";
        assert_eq!(effect == Effect::Unchanged, has_no_records, "{object}");
    }
    zone
}

pub fn handler(zone: Option<Zone>) -> Handler {
    let (_, zone) = watch::channel(zone.map(Arc::new));
    Handler::new(Domain::new("cluster.local").unwrap(), zone, Forwarder::new([0; 32]), 0)
}

pub fn query(name: &str, kind: RecordType) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(format!("{}.", name.trim_end_matches('.'))).unwrap(), kind));
    message
}

/// The response in the form of `answers.txt`.
fn respond(handler: &Handler, name: &str, kind: &str) -> String {
    let query = query(name, kind.parse().unwrap());
    let response = match handler.handle(&query.to_vec().unwrap(), Transport::Tcp) {
        Reaction::Respond(reply) => Message::from_vec(&reply.message).unwrap(),
        Reaction::Wait(_) => return format!("{name} {kind}: forwarded\n"),
        Reaction::Ignore => return format!("{name} {kind}: ignored\n"),
    };
    assert_eq!((response.metadata.id, &response.queries), (7, &query.queries));
    assert!(response.metadata.authoritative && response.metadata.recursion_available && !response.metadata.truncation);
    let is_negative = response.answers.iter().all(|record| record.record_type() == RecordType::CNAME && kind != "CNAME");
    let authorities: Vec<RecordType> = response.authorities.iter().map(Record::record_type).collect();
    assert_eq!(authorities, if is_negative { vec![RecordType::SOA] } else { Vec::new() }, "{name} {kind}");
    let mut text = format!("{name} {kind}: {}\n", response.metadata.response_code);
    let sorted = |records: &[Record]| {
        let mut lines: Vec<String> = records.iter().map(ToString::to_string).collect();
        // The aliases come first, in their order.
        let aliases = records.iter().take_while(|record| record.record_type() == RecordType::CNAME).count();
        lines[aliases..].sort();
        lines
    };
    sorted(&response.answers).iter().for_each(|line| writeln!(text, "  {line}").unwrap());
    sorted(&response.additionals).iter().for_each(|line| writeln!(text, "  + {line}").unwrap());
    text
}

#[test]
fn each_question_has_its_answer() {
    let handler = handler(Some(zone()));
    let lines = ANSWERS.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    let mut cases: Vec<String> = Vec::new();
    for line in lines {
        match cases.last_mut() {
            Some(case) if line.starts_with(' ') => writeln!(case, "{line}").unwrap(),
            _ => cases.push(format!("{line}\n")),
        }
    }
    for expected in &cases {
        let (question, _) = expected.split_once(':').unwrap();
        let (name, kind) = question.split_once(' ').unwrap();
        assert_eq!(&respond(&handler, name, kind), expected);
    }
    assert!(cases.len() > 50);
}

#[test]
fn the_name_of_a_headless_service_avoids_silent_machines() {
    let addresses = |silent: &str, names_all_pods: bool, name: &str| {
        let mut zone = zone();
        let silent = NodeSet { addresses: silent.split(' ').map(|range| range.parse().unwrap()).collect(), ..NodeSet::default() };
        zone.avoided = Arc::new(Avoided { silent, ..Avoided::default() });
        let mut service = zone.service("db.shop").unwrap().clone();
        service.names_all_pods = names_all_pods;
        let _ = zone.set_service("db.shop", Some(service));
        let answer = respond(&handler(Some(zone)), &format!("{name}.shop.svc.cluster.local"), "A");
        answer.lines().skip(1).map(|line| line.rsplit(' ').next().unwrap()).collect::<Vec<_>>().join(" ")
    };
    let all = "10.1.0.20 10.1.0.21 10.1.0.22";
    assert_eq!(addresses("10.1.0.20/31", false, "db"), "10.1.0.22");
    assert_eq!(addresses("10.1.0.20/31", false, "db-0.db"), "10.1.0.20", "a pod keeps its own name");
    assert_eq!(addresses("10.1.0.20/31", true, "db"), all);
    assert_eq!(addresses("10.1.0.0/24 fd00:1::/64", false, "db"), all, "a Service keeps its endpoints if all would go");
}

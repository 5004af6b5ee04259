//! Tests the server over real sockets, with fake upstream servers.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use hickory_proto::{
    op::{Edns, Message, ResponseCode},
    rr::{
        Name, RData, Record, RecordType,
        rdata::{A, SOA},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream, UdpSocket},
    time::{sleep, timeout},
};

use super::{
    answer_tests::{handler, query, zone},
    forward::Question,
    handler::Handler,
    listen::Sockets,
    source::{Endpoint, SliceSource},
    zone::Zone,
};

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The port that the kernel chooses for TCP may be in use for UDP.
async fn on_free_port<T, F: Future<Output = io::Result<T>>>(bind: impl Fn() -> F) -> T {
    loop {
        match bind().await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound.unwrap(),
        }
    }
}

async fn bind_both() -> io::Result<(TcpListener, UdpSocket)> {
    let listener = TcpListener::bind(ANY_PORT).await?;
    let socket = UdpSocket::bind(listener.local_addr()?).await?;
    Ok((listener, socket))
}

async fn serve(zone: Option<Zone>, upstream: &[SocketAddr]) -> (SocketAddr, Arc<Handler>) {
    let sockets = on_free_port(|| Sockets::bind(ANY_PORT)).await;
    let address = sockets.local_address().unwrap();
    let handler = Arc::new(handler(zone));
    handler.forwarder.set_servers(upstream.iter().copied());
    tokio::spawn(sockets.serve(handler.clone()));
    (address, handler)
}

/// Sends a query over UDP, and returns the response and its size.
async fn ask(server: SocketAddr, query: &Message) -> (Message, usize) {
    let socket = UdpSocket::bind(ANY_PORT).await.unwrap();
    socket.send_to(&query.to_vec().unwrap(), server).await.unwrap();
    let mut buffer = [0; 65535];
    let length = timeout(Duration::from_secs(10), socket.recv(&mut buffer)).await.expect("no response").unwrap();
    (Message::from_vec(&buffer[..length]).unwrap(), length)
}

async fn ask_for(server: SocketAddr, name: &str) -> Message {
    ask(server, &query(name, RecordType::A)).await.0
}

/// A query as it is sent over TCP.
fn framed(query: &Message) -> Vec<u8> {
    let bytes = query.to_vec().unwrap();
    [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes.as_slice()].concat()
}

fn addresses(message: &Message) -> Vec<String> {
    let mut found: Vec<String> = message.answers.iter().map(|record| record.data.to_string()).collect();
    found.sort();
    found
}

/// A headless Service with many endpoints.
fn large_zone(endpoints: u8) -> Zone {
    let mut zone = zone();
    let endpoints = (0..endpoints).map(|number| Endpoint::try_from(format!("10.2.0.{number}")).unwrap()).collect();
    let slice = SliceSource { endpoints, ..SliceSource::default() };
    let _ = zone.set_slice("db.shop", "large", Some(slice));
    zone
}

#[tokio::test]
async fn long_responses_are_cut_to_what_the_client_accepts() {
    let (server, _) = serve(Some(large_zone(200)), &[]).await;
    let mut query = query("db.shop.svc.cluster.local", RecordType::A);
    for (accepted, limit) in [(None, 512), (Some(100), 512), (Some(900), 900), (Some(65000), 1232)] {
        query.edns = accepted.map(|accepted| {
            let mut edns = Edns::new();
            edns.set_max_payload(accepted);
            edns
        });
        let (response, length) = ask(server, &query).await;
        assert!(response.metadata.truncation && length <= limit && length > limit - 40, "{accepted:?}: {length}");
        assert_eq!(response.edns.is_some(), accepted.is_some());
    }

    // Two queries at once, and the first half of a third.
    let mut stream = TcpStream::connect(server).await.unwrap();
    let framed = framed(&query);
    let (half, rest) = framed.split_at(9);
    stream.write_all(&[&framed, &framed, half].concat()).await.unwrap();
    for number in 0..3 {
        if number == 2 {
            stream.write_all(rest).await.unwrap();
        }
        let mut response = vec![0; stream.read_u16().await.unwrap().into()];
        stream.read_exact(&mut response).await.unwrap();
        let response = Message::from_vec(&response).unwrap();
        assert_eq!((response.answers.len(), response.metadata.truncation), (203, false));
    }
    // A query that is too long ends the connection.
    stream.write_all(&[0xFF; 2]).await.unwrap();
    assert_eq!(stream.read(&mut [0; 10]).await.unwrap_or(0), 0);
}

#[tokio::test]
async fn clients_get_all_addresses_in_changing_order() {
    let (server, _) = serve(Some(large_zone(5)), &[]).await;
    let mut first = std::collections::BTreeSet::new();
    for _ in 0..100 {
        let response = ask_for(server, "db.shop.svc.cluster.local").await;
        assert_eq!(response.answers.len(), 8);
        first.insert(response.answers[0].data.to_string());
    }
    assert_eq!(first.len(), 8);
}

/// A DNS server for other names. `respond` gets each query and its number.
async fn upstream(respond: impl Fn(&mut Message, usize) + Send + Sync + Clone + 'static) -> (SocketAddr, Arc<AtomicUsize>) {
    let (listener, socket) = on_free_port(bind_both).await;
    let address = listener.local_addr().unwrap();
    let queries = Arc::new(AtomicUsize::new(0));
    let react = {
        let queries = queries.clone();
        move |query: &[u8]| {
            let mut message = Message::from_vec(query).unwrap().into_response();
            respond(&mut message, queries.fetch_add(1, Ordering::SeqCst));
            message.to_vec().unwrap()
        }
    };
    let over_tcp = react.clone();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut query = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut query).await.unwrap();
            let mut message = Message::from_vec(&over_tcp(&query)).unwrap();
            message.metadata.truncation = false;
            let response = message.to_vec().unwrap();
            stream.write_u16(response.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&response).await.unwrap();
        }
    });
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await.unwrap();
            sleep(Duration::from_millis(50)).await;
            socket.send_to(&react(&buffer[..length]), client).await.unwrap();
        }
    });
    (address, queries)
}

fn add_address(message: &mut Message, ttl: u32, last: u8) {
    let name = message.queries[0].name.clone();
    message.add_answer(Record::from_rdata(name, ttl, RData::A(A(Ipv4Addr::new(192, 0, 2, last)))));
}

/// A DNS server for other names that answers with 192.0.2.1. There is no response for names that begin with `dead`, an unreadable
/// one for `broken`, a late one for `slow`, and only a truncated one for `long`, because connections get no response.
async fn unreliable_upstream() -> SocketAddr {
    let (listener, socket) = on_free_port(bind_both).await;
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let _listener = listener;
        let mut buffer = [0; 4096];
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await.unwrap();
            let mut message = Message::from_vec(&buffer[..length]).unwrap().into_response();
            let name = message.queries[0].name.to_ascii();
            add_address(&mut message, 60, 1);
            message.metadata.truncation = name.starts_with("long");
            let mut response = message.to_vec().unwrap();
            if name.starts_with("broken") {
                response.pop();
            }
            if name.starts_with("slow") {
                sleep(Duration::from_secs(2)).await;
            }
            if !name.starts_with("dead") {
                socket.send_to(&response, client).await.unwrap();
            }
        }
    });
    address
}

#[tokio::test]
async fn clients_that_ask_for_dead_names_leave_sockets_for_others() {
    let (server, _) = serve(Some(zone()), &[unreliable_upstream().await]).await;
    for client in ["127.0.0.2", "127.0.0.3"] {
        let socket = UdpSocket::bind((client, 0)).await.unwrap();
        socket.connect(server).await.unwrap();
        for number in 0..600 {
            let query = query(&format!("dead-{number}.{client}.example.com"), RecordType::A);
            socket.send(&query.to_vec().unwrap()).await.unwrap();
            let is_refused = timeout(Duration::from_millis(1), socket.recv(&mut [0; 512])).await.is_ok();
            if is_refused {
                break;
            }
        }
    }
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.1"]);
    let open_files = std::fs::read_dir("/proc/self/fd").unwrap().count();
    assert!(open_files < 512, "{open_files}");
}

#[tokio::test]
async fn questions_count_for_their_client_after_it_has_broken_its_connection() {
    let (server, _) = serve(Some(zone()), &[unreliable_upstream().await]).await;
    for connection in 0..12 {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let mut stream = socket.connect(server).await.unwrap();
        let queries =
            (0..30).flat_map(|number| framed(&query(&format!("dead-{number}.{connection}.example.com"), RecordType::A)));
        // A query that is too long ends the connection.
        stream.write_all(&queries.chain([0xFF; 2]).collect::<Vec<u8>>()).await.unwrap();
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.1"]);
}

#[tokio::test]
async fn a_slow_server_is_waited_for() {
    let (server, _) = serve(Some(zone()), &[unreliable_upstream().await]).await;
    assert_eq!(addresses(&ask_for(server, "slow.example.com").await), ["192.0.2.1"]);
}

#[tokio::test]
async fn a_response_that_is_longer_than_allowed_is_fetched_over_tcp() {
    let (other, queries) = upstream(|message, _| (0..200).for_each(|last| add_address(message, 60, last))).await;
    let (server, _) = serve(Some(zone()), &[other]).await;
    assert_eq!(ask_for(server, "large.example.com").await.metadata.response_code, ResponseCode::NoError);
    assert_eq!(queries.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn a_server_stays_the_first_if_only_one_name_fails() {
    let (second, _) = upstream(|message, _| add_address(message, 60, 2)).await;
    let (server, _) = serve(Some(zone()), &[unreliable_upstream().await, second]).await;
    let dead = tokio::spawn(ask_for(server, "dead.example.com"));
    let mut number = 0;
    while !dead.is_finished() {
        number += 1;
        assert_eq!(addresses(&ask_for(server, &format!("www-{number}.example.com")).await), ["192.0.2.1"]);
        sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(addresses(&dead.await.unwrap()), ["192.0.2.2"]);
    assert_eq!(addresses(&ask_for(server, "broken.example.com").await), ["192.0.2.2"]);
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.1"]);
}

#[tokio::test]
async fn clients_get_a_truncated_response_if_a_firewall_drops_tcp() {
    let (server, _) = serve(Some(zone()), &[unreliable_upstream().await]).await;
    let response = ask_for(server, "long.example.com").await;
    assert_eq!((response.metadata.response_code, response.metadata.truncation), (ResponseCode::NoError, true));
}

#[tokio::test]
async fn responses_of_former_servers_are_not_remembered() {
    let (new, _) = upstream(|message, _| add_address(message, 60, 2)).await;
    let serving = Arc::new(OnceLock::<Arc<Handler>>::new());
    let handler = serving.clone();
    // The node moves to another network just before the response arrives.
    let (former, _) = upstream(move |message, _| {
        handler.get().unwrap().forwarder.set_servers([new]);
        add_address(message, 60, 1);
    })
    .await;
    let (server, handler) = serve(Some(zone()), &[former]).await;
    assert!(serving.set(handler).is_ok());
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.1"]);
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.2"]);
}

#[tokio::test]
async fn the_longest_domain_chooses_the_server() {
    let (of_node, _) = upstream(|message, _| add_address(message, 60, 1)).await;
    let (corp, _) = upstream(|message, _| add_address(message, 60, 2)).await;
    let (lab, _) = upstream(|message, _| add_address(message, 60, 3)).await;
    let (server, handler) = serve(Some(zone()), &[of_node]).await;
    let mut domains =
        std::collections::BTreeMap::from([("corp.test".to_owned(), vec![corp]), ("lab.corp.test".into(), vec![lab])]);
    handler.forwarder.set_domain_servers(&domains);
    for (name, expected) in [("mycorp.test", 1), ("Corp.Test", 2), ("a.corp.test", 2), ("a.lab.corp.test", 3)] {
        assert_eq!(addresses(&ask_for(server, name).await), [format!("192.0.2.{expected}")], "{name}");
    }
    domains.insert(String::new(), vec![lab]);
    handler.forwarder.set_domain_servers(&domains);
    assert_eq!(addresses(&ask_for(server, "mycorp.test").await), ["192.0.2.3"]);
}

#[tokio::test]
async fn other_names_are_forwarded_and_remembered() {
    let (other, queries) = upstream(|message, _| add_address(message, 2, 1)).await;
    let (server, _) = serve(Some(zone()), &[other]).await;
    // The same question of ten clients is one query, whatever the case of the name.
    let names = ["www.example.com", "WWW.Example.com"].into_iter().cycle().take(10);
    for response in futures::future::join_all(names.map(|name| async move { (name, ask_for(server, name).await) })).await {
        let (name, response) = response;
        assert_eq!(addresses(&response), ["192.0.2.1"]);
        assert_eq!(response.queries[0].name.to_ascii(), format!("{name}."));
        assert_eq!(response.answers[0].name.to_ascii(), format!("{name}."));
        assert!(response.metadata.recursion_available && !response.metadata.authoritative && response.edns.is_none());
    }
    assert_eq!(queries.load(Ordering::SeqCst), 1);
    // The time to live decreases, and then the server is asked again.
    sleep(Duration::from_millis(1100)).await;
    assert_eq!(ask_for(server, "www.example.com").await.answers[0].ttl, 1);
    assert_eq!(queries.load(Ordering::SeqCst), 1);
    sleep(Duration::from_millis(1000)).await;
    assert_eq!(ask_for(server, "www.example.com").await.answers[0].ttl, 2);
    assert_eq!(queries.load(Ordering::SeqCst), 2);

    let external = ask_for(server, "docs.shop.svc.cluster.local").await;
    assert_eq!(addresses(&external), ["192.0.2.1", "www.example.com."]);
    assert_eq!(external.answers[0].record_type(), RecordType::CNAME);
    assert_eq!(queries.load(Ordering::SeqCst), 2, "the target is remembered");
}

#[tokio::test]
async fn a_query_that_just_missed_the_cache_is_not_forwarded_again() {
    let (other, queries) = upstream(|message, _| add_address(message, 60, 1)).await;
    let (_, handler) = serve(Some(zone()), &[other]).await;
    let question = Question::plain(&Name::from_ascii("www.example.com.").unwrap(), RecordType::A);
    for _ in 0..2 {
        assert!(handler.forwarder.resolve(question.clone()).await.is_some());
    }
    assert_eq!(queries.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn missing_names_are_remembered_for_a_short_time() {
    let (other, queries) = upstream(|message, _| {
        message.metadata.response_code = ResponseCode::NXDomain;
        let data = SOA::new(Name::root(), Name::root(), 1, 1, 1, 1, 60);
        message.add_authority(Record::from_rdata(Name::root(), 600, RData::SOA(data)));
    })
    .await;
    let (server, _) = serve(Some(zone()), &[other]).await;
    for _ in 0..2 {
        assert_eq!(ask_for(server, "gone.example.com").await.metadata.response_code, ResponseCode::NXDomain);
    }
    assert_eq!(queries.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn another_server_is_asked_if_one_fails() {
    // It receives queries and never answers.
    let silent = UdpSocket::bind(ANY_PORT).await.unwrap();
    let (refusing, refusals) = upstream(|message, _| message.metadata.response_code = ResponseCode::Refused).await;
    let (working, _) = upstream(|message, _| add_address(message, 60, 3)).await;
    let (server, _) = serve(Some(zone()), &[silent.local_addr().unwrap(), refusing, working]).await;
    assert_eq!(addresses(&ask_for(server, "www.example.com").await), ["192.0.2.3"]);
    assert_eq!(refusals.load(Ordering::SeqCst), 1);
    // From now on, the silent server is the last.
    let next = timeout(Duration::from_secs(1), ask_for(server, "other.example.com")).await.unwrap();
    assert_eq!(addresses(&next), ["192.0.2.3"]);
}

#[tokio::test]
async fn long_responses_are_fetched_over_tcp() {
    let (other, queries) = upstream(|message, number| {
        message.metadata.truncation = number == 0;
        (0..if number == 0 { 1 } else { 200 }).for_each(|last| add_address(message, 60, last));
    })
    .await;
    let (server, _) = serve(Some(zone()), &[other]).await;
    let response = ask_for(server, "large.example.com").await;
    assert!(response.metadata.truncation && response.answers.is_empty());
    assert_eq!(queries.load(Ordering::SeqCst), 2);
    let mut stream = TcpStream::connect(server).await.unwrap();
    stream.write_all(&framed(&query("large.example.com", RecordType::A))).await.unwrap();
    let mut response = vec![0; stream.read_u16().await.unwrap().into()];
    stream.read_exact(&mut response).await.unwrap();
    assert_eq!(Message::from_vec(&response).unwrap().answers.len(), 200);
    assert_eq!(queries.load(Ordering::SeqCst), 2, "the complete response is remembered");
}

#[tokio::test]
async fn the_clusters_names_work_without_other_servers() {
    let dir = tempfile::tempdir().unwrap();
    let (server, handler) = serve(Some(zone()), &[]).await;
    let missing = dir.path().join("resolv.conf");
    let following = handler.forwarder.clone();
    tokio::spawn(async move { following.follow_resolv_conf(&missing, Vec::new).await });
    assert_eq!(addresses(&ask_for(server, "web.shop.svc.cluster.local").await), ["10.96.0.7"]);
    assert_eq!(ask_for(server, "www.example.com").await.metadata.response_code, ResponseCode::ServFail);
    assert_eq!(ask_for(server, "docs.shop.svc.cluster.local").await.metadata.response_code, ResponseCode::ServFail);

    let (server, _) = serve(None, &[]).await;
    let unknown = ask_for(server, "web.shop.svc.cluster.local").await;
    assert_eq!(unknown.metadata.response_code, ResponseCode::ServFail, "nobody knows yet whether the name exists");
}

#[tokio::test]
async fn a_server_that_asks_this_one_is_not_used() {
    // Forwards every query to the server under test, like a resolver on the node that uses the cluster's DNS.
    let relay = UdpSocket::bind(ANY_PORT).await.unwrap();
    let relay_address = relay.local_addr().unwrap();
    let (server, handler) = serve(Some(zone()), &[]).await;
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        loop {
            let length = relay.recv(&mut buffer).await.unwrap();
            relay.send_to(&buffer[..length], server).await.unwrap();
        }
    });
    handler.forwarder.set_servers([relay_address]);
    handler.forwarder.clone().test_for_loops().await;
    let response = timeout(Duration::from_secs(1), ask_for(server, "www.example.com")).await.expect("an immediate response");
    assert_eq!(response.metadata.response_code, ResponseCode::ServFail);
}

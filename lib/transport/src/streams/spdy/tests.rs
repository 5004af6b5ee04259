//! Frames of any kind and order, and bytes that are none.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime,
    sync::mpsc,
    task::JoinSet,
};

use super::{
    connection::{Event, SpdyConnection, server_ping},
    dictionary::DICTIONARY,
    frames::{self, FLAG_FIN, SYN_STREAM, Spdy},
    headers::{Decoder, Encoder, Headers},
};
use crate::streams::{connection, writer::Framing};

#[derive(Clone, Debug)]
enum Sent {
    Open(Vec<(String, String)>),
    Data(u32, Vec<u8>),
    End(u32),
    Other(u16, u8, Vec<u8>),
}

fn headers() -> impl Strategy<Value = Vec<(String, String)>> {
    vec(("[a-z-]{1,20}", ".{0,40}"), 0..5)
}

fn encode(sent: &[Sent]) -> Vec<u8> {
    let mut encoder = Encoder::new();
    let mut streams = 0;
    let frame = |sent: &Sent| match sent {
        Sent::Open(headers) => {
            streams += 1;
            let id: u32 = streams * 2 - 1;
            frames::control(SYN_STREAM, 0, &[&id.to_be_bytes(), &[0; 6], &encoder.encode(&to_headers(headers))])
        }
        Sent::Data(stream, data) => Spdy.data(stream * 2 + 1, data),
        Sent::End(stream) => Spdy.end(stream * 2 + 1).unwrap(),
        Sent::Other(kind, flags, payload) => frames::control(*kind, *flags, &[payload]),
    };
    sent.iter().map(frame).collect::<Vec<Bytes>>().concat()
}

fn to_headers(headers: &[(String, String)]) -> Headers {
    Headers::new(&headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect::<Vec<_>>())
}

/// Gives the bytes to a server, and returns what it has received on each stream.
fn receive(bytes: &[u8]) -> BTreeMap<u32, (Headers, Vec<u8>)> {
    let test = async {
        let (mut client, server) = tokio::io::duplex(1000);
        let (input, mut output, queue) = connection::split(server, server_ping());
        let (events, mut opened) = mpsc::channel(1);
        let receive = SpdyConnection::server(input, queue, events, |_| true).receive();
        let write = async {
            let _ = client.write_all(bytes).await;
            let _ = client.shutdown().await;
            let _ = tokio::io::copy(&mut client, &mut tokio::io::sink()).await;
        };
        let accept = async {
            let mut streams = JoinSet::new();
            while let Some(event) = opened.recv().await {
                let Event::Opened(mut stream) = event else { continue };
                streams.spawn(async move {
                    let mut data = Vec::new();
                    stream.reader.read_to_end(&mut data).await.unwrap();
                    (stream.id, (stream.headers, data))
                });
            }
            streams.join_all().await.into_iter().collect()
        };
        let receive = async {
            tokio::select! {
                _ = receive => {}
                _ = async { tokio::join!(output.send(), write) } => unreachable!("the connection is open"),
            }
        };
        tokio::join!(receive, accept).1
    };
    runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(test)
}

#[test]
fn the_dictionary_is_that_of_the_specification() {
    let checksum = DICTIONARY.iter().fold((1u32, 0u32), |(a, b), byte| {
        let a = (a + u32::from(*byte)) % 65521;
        (a, (b + a) % 65521)
    });
    assert_eq!(checksum.1 << 16 | checksum.0, 0xe3c6_a7c2);
}

#[test]
fn headers_that_decompress_to_too_much_are_refused() {
    let bomb = Headers::new(&[("a", &"a".repeat(1_000_000))]);
    let error = Decoder::new().decode(&Encoder::new().encode(&bomb)).unwrap_err();
    assert_eq!(error.to_string(), "the headers of a SPDY stream are too long");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn streams_carry_their_headers_and_data(opened in vec(headers(), 1..8), data in vec((0u32..8, vec(any::<u8>(), 0..300)), 0..30)) {
        let mut sent: Vec<Sent> = opened.iter().cloned().map(Sent::Open).collect();
        sent.extend(data.iter().cloned().map(|(stream, data)| Sent::Data(stream, data)));
        sent.extend((0..4).map(Sent::End));
        let received = receive(&encode(&sent));
        let expected = opened.iter().enumerate().map(|(index, headers)| {
            let own = data.iter().filter(|(stream, _)| *stream as usize == index).flat_map(|(_, data)| data.clone());
            (index as u32 * 2 + 1, (to_headers(headers), own.collect()))
        });
        prop_assert_eq!(received, expected.collect());
    }

    #[test]
    fn any_frames_end_without_a_panic(
        sent in vec(
            prop_oneof![
                headers().prop_map(Sent::Open),
                (0u32..4, vec(any::<u8>(), 0..50)).prop_map(|(stream, data)| Sent::Data(stream, data)),
                (0u32..4).prop_map(Sent::End),
                (0u16..12, prop_oneof![Just(0), Just(FLAG_FIN), any::<u8>()], vec(any::<u8>(), 0..50))
                    .prop_map(|(kind, flags, payload)| Sent::Other(kind, flags, payload)),
            ],
            0..20,
        ),
        garbage in vec(any::<u8>(), 0..100),
    ) {
        receive(&[encode(&sent), garbage].concat());
    }

    #[test]
    fn any_header_blocks_are_decoded_or_refused(headers in headers(), block in vec(any::<u8>(), 0..300), cut in 0usize..300) {
        let mut decoder = Decoder::new();
        let valid = Encoder::new().encode(&to_headers(&headers));
        prop_assert_eq!(&decoder.decode(&valid).unwrap(), &to_headers(&headers));
        let _ = decoder.decode(&block);
        let _ = Decoder::new().decode(&block);
        let _ = Decoder::new().decode(&[&valid[..cut.min(valid.len())], &block].concat());
    }
}

//! Messages of any shape, and bytes that are none.

use proptest::{collection::vec, prelude::*};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime,
};
use tungstenite::protocol::frame::{FrameHeader, coding::OpCode};

use super::{
    channels::{self, Codec},
    frames,
    messages::Messages,
};
use crate::streams::{connection, reader};

/// A frame of a client.
fn frame(opcode: u8, is_final: bool, mask: [u8; 4], payload: &[u8]) -> Vec<u8> {
    let header = FrameHeader { is_final, opcode: OpCode::from(opcode), mask: Some(mask), ..FrameHeader::default() };
    let mut frame = Vec::new();
    header.format(payload.len() as u64, &mut frame).unwrap();
    frame.extend(payload.iter().zip(mask.into_iter().cycle()).map(|(byte, mask)| byte ^ mask));
    frame
}

/// A message in frames, with pings between them.
fn message() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let chunk = prop_oneof![vec(any::<u8>(), 0..10), vec(any::<u8>(), 100..200), Just(vec![7; 70_000])];
    vec((chunk, any::<[u8; 4]>(), any::<bool>()), 1..4).prop_map(|chunks| {
        let mut bytes = Vec::new();
        let mut content = Vec::new();
        for (index, (chunk, mask, ping)) in chunks.iter().enumerate() {
            bytes.extend(frame(if index == 0 { 2 } else { 0 }, index + 1 == chunks.len(), *mask, chunk));
            content.extend_from_slice(chunk);
            if *ping {
                bytes.extend(frame(9, true, *mask, b"?"));
            }
        }
        (bytes, content)
    })
}

fn block_on<T>(test: impl Future<Output = T>) -> T {
    runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(test)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn messages_arrive_whole(messages in vec(message(), 0..5)) {
        let (bytes, contents): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        let received = block_on(async {
            let (mut client, server) = tokio::io::duplex(1000);
            let (input, mut output, queue) = connection::split(server, frames::ping());
            let write = async {
                client.write_all(&bytes.concat()).await.unwrap();
                client.shutdown().await.unwrap();
                tokio::io::copy(&mut client, &mut tokio::io::sink()).await.unwrap();
            };
            let read = async {
                let mut messages = Messages::new(input, queue);
                let mut received = vec![Vec::new()];
                while let Some(part) = messages.next().await.unwrap() {
                    received.last_mut().unwrap().extend_from_slice(&part.bytes);
                    if part.is_last {
                        received.push(Vec::new());
                    }
                }
                received
            };
            tokio::select! {
                received = read => received,
                _ = async { tokio::join!(output.send(), write) } => unreachable!("the messages are not read"),
            }
        });
        prop_assert_eq!(received[..received.len() - 1].concat(), contents.concat());
        prop_assert_eq!(received.len() - 1, contents.len());
    }

    #[test]
    fn any_frames_end_without_a_panic(
        frames in vec((0u8..16, any::<bool>(), any::<[u8; 4]>(), vec(any::<u8>(), 0..200)), 0..20),
        garbage in vec(any::<u8>(), 0..100),
        codec in prop_oneof![Just(Codec::Binary), Just(Codec::BinaryWithEnds), Just(Codec::Base64)],
    ) {
        let mut bytes: Vec<u8> = frames.iter().flat_map(|(code, last, mask, data)| frame(*code, *last, *mask, data)).collect();
        bytes.extend(garbage);
        block_on(async {
            let (mut client, server) = tokio::io::duplex(1000);
            let (input, mut output, queue) = connection::split(server, super::frames::ping());
            let (feed, mut stdin) = reader::channel();
            let receive = channels::receive(Messages::new(input, queue), codec, vec![Some(feed)]);
            let write = async {
                let _ = client.write_all(&bytes).await;
                let _ = client.shutdown().await;
                let _ = tokio::io::copy(&mut client, &mut tokio::io::sink()).await;
                std::future::pending::<()>().await;
            };
            let mut data = Vec::new();
            let read = async { tokio::join!(stdin.read_to_end(&mut data), output.send(), write) };
            tokio::select! {
                _ = receive => {}
                _ = read => unreachable!("the connection is open"),
            }
            assert!(data.len() <= bytes.len());
        });
    }
}

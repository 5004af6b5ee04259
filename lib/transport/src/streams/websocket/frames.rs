//! The frames that a WebSocket server sends.

use bytes::Bytes;
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{Control, Data, OpCode},
};

/// The status of a connection that has served its purpose.
const NORMAL_CLOSURE: u16 = 1000;

pub(in crate::streams) fn binary(parts: &[&[u8]]) -> Bytes {
    frame(OpCode::Data(Data::Binary), parts)
}

pub(in crate::streams) fn text(parts: &[&[u8]]) -> Bytes {
    frame(OpCode::Data(Data::Text), parts)
}

pub(in crate::streams) fn ping() -> Bytes {
    frame(OpCode::Control(Control::Ping), &[])
}

pub(super) fn pong(payload: &[u8]) -> Bytes {
    frame(OpCode::Control(Control::Pong), &[payload])
}

pub(in crate::streams) fn close() -> Bytes {
    frame(OpCode::Control(Control::Close), &[&NORMAL_CLOSURE.to_be_bytes()])
}

fn frame(opcode: OpCode, parts: &[&[u8]]) -> Bytes {
    let header = FrameHeader { opcode, ..FrameHeader::default() };
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut frame = Vec::with_capacity(header.len(length as u64) + length);
    header.format(length as u64, &mut frame).expect("writing to memory cannot fail");
    for part in parts.iter() {
        frame.extend_from_slice(part);
    }
    frame.into()
}

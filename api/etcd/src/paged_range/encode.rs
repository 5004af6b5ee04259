//! Encodes a `RangeResponse` row by row, directly from the engine's memory. `prost` would produce the same bytes.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use prost::{
    Message,
    encoding::{encode_varint, encoded_len_varint},
};
use trireme_storage::rows::Row;

use crate::{
    convert::signed,
    proto::etcdserverpb::{RangeResponse, ResponseHeader},
};

/// The size of a DATA frame that fills one TLS record together with its header.
pub const FRAME_BYTES: usize = (16 << 10) - 9;
/// The size of one allocation, which holds several frames.
const SLAB_BYTES: usize = 8 * FRAME_BYTES;
/// Space before the first row for gRPC's prefix (5 bytes) and the response header (at most 46), which are known last.
const FRONT_BYTES: usize = 64;

/// Which fields of each key-value are in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowFields {
    All,
    AllButValue,
}

impl RowFields {
    fn value<'r>(self, row: &Row<'r>) -> &'r [u8] {
        match self {
            Self::All => row.value,
            Self::AllButValue => &[],
        }
    }
}

// Protobuf tags (field number and wire type) of `kvs` in `RangeResponse` and of the fields in `mvccpb.KeyValue`.
const KVS: u8 = 2 << 3 | 2;
const KEY: u8 = 1 << 3 | 2;
const CREATE_REVISION: u8 = 2 << 3;
const MOD_REVISION: u8 = 3 << 3;
const VERSION: u8 = 4 << 3;
const VALUE: u8 = 5 << 3 | 2;
const LEASE: u8 = 6 << 3;

fn number_field_bytes(number: u64) -> usize {
    if number == 0 { 0 } else { 1 + encoded_len_varint(number) }
}

fn bytes_field_bytes(content: &[u8]) -> usize {
    if content.is_empty() { 0 } else { 1 + encoded_len_varint(content.len() as u64) + content.len() }
}

fn put_number_field(head: &mut impl BufMut, tag: u8, number: u64) {
    if number != 0 {
        head.put_u8(tag);
        encode_varint(number, head);
    }
}

/// The lease id as protobuf encodes an `int64`: a negative one has ten bytes.
fn lease(row: &Row<'_>) -> u64 {
    row.lease.0.cast_unsigned()
}

/// The size of a row without its tag and length.
fn message_bytes(row: &Row<'_>, fields: RowFields) -> usize {
    bytes_field_bytes(row.key)
        + number_field_bytes(row.create_revision.0)
        + number_field_bytes(row.mod_revision.0)
        + number_field_bytes(row.version)
        + bytes_field_bytes(fields.value(row))
        + number_field_bytes(lease(row))
}

/// The size of a row in the response.
pub fn row_bytes(row: &Row<'_>, fields: RowFields) -> usize {
    let message = message_bytes(row, fields);
    1 + encoded_len_varint(message as u64) + message
}

/// One page of a message, as frames.
#[derive(Debug, Default)]
pub struct Frames {
    full: Vec<BytesMut>,
    current: BytesMut,
    bytes: usize,
}

impl Frames {
    /// The first page of a message. It starts with free space for [`Frames::into_first`].
    pub fn first() -> Self {
        let mut current = BytesMut::with_capacity(1024);
        current.put_bytes(0, FRONT_BYTES);
        Self { full: Vec::new(), current, bytes: 0 }
    }

    /// Any other page.
    pub fn following() -> Self {
        Self { full: Vec::new(), current: BytesMut::with_capacity(SLAB_BYTES), bytes: 0 }
    }

    /// The size of everything that was put so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn put(&mut self, mut chunk: &[u8]) {
        self.bytes += chunk.len();
        loop {
            let room = SLAB_BYTES - self.current.len();
            if chunk.len() <= room {
                self.current.extend_from_slice(chunk);
                return;
            }
            let (now, later) = chunk.split_at(room);
            self.current.extend_from_slice(now);
            self.full.push(std::mem::replace(&mut self.current, BytesMut::with_capacity(SLAB_BYTES)));
            chunk = later;
        }
    }

    /// Appends a row with its tag and length.
    pub fn put_row(&mut self, row: &Row<'_>, fields: RowFields) {
        let mut scratch = [0; 64];
        let mut head = scratch.as_mut_slice();
        head.put_u8(KVS);
        encode_varint(message_bytes(row, fields) as u64, &mut head);
        if !row.key.is_empty() {
            head.put_u8(KEY);
            encode_varint(row.key.len() as u64, &mut head);
        }
        let left = head.len();
        self.put(&scratch[..scratch.len() - left]);
        self.put(row.key);

        let mut head = scratch.as_mut_slice();
        put_number_field(&mut head, CREATE_REVISION, row.create_revision.0);
        put_number_field(&mut head, MOD_REVISION, row.mod_revision.0);
        put_number_field(&mut head, VERSION, row.version);
        let value = fields.value(row);
        if !value.is_empty() {
            head.put_u8(VALUE);
            encode_varint(value.len() as u64, &mut head);
        }
        let left = head.len();
        self.put(&scratch[..scratch.len() - left]);
        self.put(value);
        if row.lease.0 != 0 {
            let mut head = scratch.as_mut_slice();
            put_number_field(&mut head, LEASE, lease(row));
            let left = head.len();
            self.put(&scratch[..scratch.len() - left]);
        }
    }

    /// Appends the bytes that follow the last row.
    pub fn put_end(&mut self, end: &[u8]) {
        self.put(end);
    }

    /// The frames of the first page. `start` are the bytes before the first row, `message_bytes` the size of the whole message.
    pub fn into_first(mut self, start: &[u8], message_bytes: u32) -> VecDeque<Bytes> {
        let mut front = Vec::with_capacity(FRONT_BYTES);
        // Not compressed.
        front.put_u8(0);
        front.put_u32(message_bytes);
        front.put_slice(start);
        let unused = FRONT_BYTES - front.len();
        let slab = self.full.first_mut().unwrap_or(&mut self.current);
        slab[unused..FRONT_BYTES].copy_from_slice(&front);
        self.split(unused)
    }

    /// The frames of any other page.
    pub fn into_following(self) -> VecDeque<Bytes> {
        self.split(0)
    }

    /// Splits the slabs into frames, without the first `unused` bytes.
    fn split(self, unused: usize) -> VecDeque<Bytes> {
        let mut frames = VecDeque::with_capacity((unused + self.bytes) / FRAME_BYTES + 2);
        let mut skipped = unused;
        for slab in self.full.into_iter().chain([self.current]) {
            let mut slab = slab.freeze().split_off(std::mem::take(&mut skipped));
            while !slab.is_empty() {
                frames.push_back(slab.split_to(slab.len().min(FRAME_BYTES)));
            }
        }
        frames
    }
}

/// The bytes of the message before the first row.
pub fn start(header: Option<ResponseHeader>) -> Vec<u8> {
    RangeResponse { header, ..RangeResponse::default() }.encode_to_vec()
}

/// The bytes of the message after the last row.
pub fn end(more: bool, count: u64) -> Vec<u8> {
    RangeResponse { more, count: signed(count), ..RangeResponse::default() }.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use trireme_storage::model::{KeyValue, LeaseId, Revision};

    use super::*;
    use crate::convert;

    fn key_values() -> impl Strategy<Value = Vec<KeyValue>> {
        let bytes = |longest: usize| {
            (any::<u8>(), prop_oneof![0..200_usize, 0..longest]).prop_map(|(byte, length)| Bytes::from(vec![byte; length]))
        };
        let number = || prop_oneof![Just(0), 0..1000_u64, any::<u64>().prop_map(|number| number >> 1)];
        let lease = prop_oneof![Just(0), any::<i64>()];
        let key_value = (bytes(400), bytes(150_000), number(), number(), number(), lease).prop_map(
            |(key, value, create, modified, version, lease)| KeyValue {
                key,
                value,
                create_revision: Revision(create),
                mod_revision: Revision(modified),
                version,
                lease: LeaseId(lease),
            },
        );
        prop::collection::vec(key_value, 0..12)
    }

    fn joined(frames: VecDeque<Bytes>) -> Vec<u8> {
        assert!(frames.iter().all(|frame| !frame.is_empty() && frame.len() <= FRAME_BYTES));
        frames.into_iter().flatten().collect()
    }

    proptest! {
        /// Two pages make the same bytes as prost, and the size functions give their exact sizes.
        #[test]
        fn the_bytes_are_those_of_prost(
            key_values in key_values(),
            split in any::<prop::sample::Index>(),
            values in any::<bool>(),
            more in any::<bool>(),
            count in 0..9_u64,
        ) {
            let fields = if values { RowFields::All } else { RowFields::AllButValue };
            let header = ResponseHeader { cluster_id: u64::MAX, member_id: 2, revision: 300, raft_term: 0 };
            let kvs = key_values.iter().cloned().map(|mut key_value| {
                if fields == RowFields::AllButValue {
                    key_value.value.clear();
                }
                convert::key_value(key_value)
            });
            let expected = RangeResponse { header: Some(header), kvs: kvs.collect(), more, count: count as i64 }.encode_to_vec();

            let (first, second) = key_values.split_at(split.index(key_values.len() + 1));
            let mut frames = Frames::first();
            first.iter().for_each(|key_value| frames.put_row(&Row::from(key_value), fields));
            let mut following = Frames::following();
            second.iter().for_each(|key_value| following.put_row(&Row::from(key_value), fields));
            following.put_end(&end(more, count));
            let rows: usize = key_values.iter().map(|key_value| row_bytes(&Row::from(key_value), fields)).sum();
            prop_assert_eq!(frames.bytes() + following.bytes(), rows + end(more, count).len());
            prop_assert_eq!(start(Some(header)).len() + rows + end(more, count).len(), expected.len());

            let mut sent = joined(frames.into_first(&start(Some(header)), expected.len() as u32));
            sent.extend(joined(following.into_following()));
            let mut framed = vec![0];
            framed.put_u32(expected.len() as u32);
            framed.extend(expected);
            prop_assert!(sent == framed);
        }
    }
}

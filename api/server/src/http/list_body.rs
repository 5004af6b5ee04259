//! Encodes a list in chunks. The next chunk is made when the client has received the one before. A list of all pods may have a
//! gigabyte, but only one chunk of it is in memory in addition to the cache.

use std::{io::Write, sync::Arc, vec};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use futures::stream;
use serde_json::{Value, json};
use trireme_kinds::registry::Resource;
use trireme_schema::{protobuf, types};

use super::{
    body,
    body::{BodyError, ResponseBody},
    chunks::Chunker,
    negotiate::{Encoding, Form},
    response::ListResponse,
    response_options::ResponseOptions,
    table,
};
use crate::{
    limits::{unsent::Unsent, work_pool::WorkPool},
    objects::form,
};

/// The size of the objects that are encoded at a time.
const CHUNK_BYTES: usize = 256 * 1024;
/// The field with the items in the message of every list.
const ITEMS_FIELD: u32 = 2;

/// A list that is being encoded.
pub struct ListBody {
    resource: Arc<Resource>,
    options: ResponseOptions,
    /// The objects that are not encoded yet.
    items: vec::IntoIter<Bytes>,
    /// What follows the last object; `None` when that is encoded, too.
    tail: Option<&'static [u8]>,
    encoded: Chunker,
    compression: Option<GzEncoder<Vec<u8>>>,
}

impl ListBody {
    /// `items` are the objects of the list in the format of the options.
    pub fn new(list: ListResponse, items: Vec<Bytes>, options: ResponseOptions) -> Self {
        let mut metadata = table::list_metadata(&list.revision.to_string(), list.continue_token.as_deref(), list.remaining);
        let (api_version, kind) = options.accepted.form.list_kind(&list.resource);
        // Kubernetes always writes the token of a custom kind, and untyped clients rely on that.
        if list.resource.is_custom() && kind == list.resource.list_kind && list.continue_token.is_none() {
            metadata["continue"] = "".into();
        }
        let (head, tail) = if options.accepted.encoding == Encoding::Protobuf {
            (protobuf_head(&api_version, kind, metadata, &items), protobuf::BODY_TAIL)
        } else {
            let field = match options.accepted.form {
                Form::Table { .. } => &format!("\"columnDefinitions\":{},\"rows\"", table::columns(&list.resource)),
                Form::Full | Form::Metadata { .. } => "\"items\"",
            };
            (
                format!("{{\"kind\":\"{kind}\",\"apiVersion\":\"{api_version}\",\"metadata\":{metadata},{field}:[").into(),
                &b"]}\n"[..],
            )
        };
        let mut encoded = Chunker::default();
        encoded.copy(&head);
        Self { resource: list.resource, options, items: items.into_iter(), tail: Some(tail), encoded, compression: None }
    }

    /// The whole list in one chunk.
    pub fn into_document(mut self) -> Bytes {
        std::iter::from_fn(|| self.next_plain()).collect::<Vec<_>>().concat().into()
    }

    /// Compresses all chunks.
    pub fn compressed(mut self) -> Self {
        self.compression = Some(GzEncoder::new(Vec::new(), Compression::fast()));
        self
    }

    /// A body that encodes the chunks on threads of the caller's class.
    pub fn into_body(self, pool: Arc<WorkPool>) -> ResponseBody {
        body::try_stream(stream::try_unfold((Unsent::new(self), pool), move |(unsent, pool)| async move {
            let mut list = unsent.take().ok_or_else(|| BodyError::new("the client has stopped reading the list"))?;
            let is_copied = list.options.accepted.form == Form::Full && list.compression.is_none();
            let (chunk, list) = if is_copied {
                pool.throttle_bulk_step().await;
                (list.next_chunk(), list)
            } else {
                pool.run(list.options.class, move || (list.next_chunk(), list)).await
            };
            unsent.put_back(list);
            Ok(chunk.map(|chunk| (chunk, (unsent, pool))))
        }))
    }

    /// The next bytes to send; `None` at the end.
    fn next_chunk(&mut self) -> Option<Bytes> {
        loop {
            // Writes to memory cannot fail.
            let Some(plain) = self.next_plain() else { return self.compression.take()?.finish().ok().map(Bytes::from) };
            let Some(compression) = &mut self.compression else { return Some(plain) };
            let _ = compression.write_all(&plain);
            let compressed = std::mem::take(compression.get_mut());
            if !compressed.is_empty() {
                return Some(compressed.into());
            }
        }
    }

    fn next_plain(&mut self) -> Option<Bytes> {
        if self.encoded.size_bytes() == 0 {
            let count = count_within(self.items.as_slice().iter().map(Bytes::len), CHUNK_BYTES);
            self.encoded
                .reserve(self.items.as_slice()[..count].iter().map(|item| item.len() + 4).sum::<usize>().min(2 * CHUNK_BYTES));
            for _ in 0..count {
                self.encode_item();
            }
            if self.items.len() == 0 {
                self.encoded.copy(self.tail.take()?);
            }
        }
        self.encoded.pop()
    }

    fn encode_item(&mut self) {
        let Some(item) = self.items.next() else { return };
        let ResponseOptions { accepted, include, now, .. } = self.options;
        if accepted.encoding == Encoding::Protobuf {
            self.encoded.copy(&item_header(&item));
            return self.encoded.push(&item);
        }
        match accepted.form {
            Form::Full => self.encoded.push(&item),
            Form::Metadata { version } => self.encoded.copy(&form::partial_metadata(&item, version)),
            Form::Table { version } => self.encoded.copy(&table::row(&self.resource, &item, include, now, version)),
        }
        if self.items.len() > 0 {
            self.encoded.copy(b",");
        }
    }
}

/// How many of the first sizes it takes to reach a limit; all if they stay below it.
pub fn count_within(sizes: impl Iterator<Item = usize>, limit: usize) -> usize {
    let mut count = 0;
    let mut total = 0;
    for size in sizes {
        if total >= limit {
            break;
        }
        total += size;
        count += 1;
    }
    count
}

fn protobuf_head(api_version: &str, kind: &str, metadata: Value, items: &[Bytes]) -> Vec<u8> {
    let start = protobuf::message(&types::of_kind("v1", "List").unwrap_or_default(), &json!({ "metadata": metadata }));
    let items_bytes: usize = items.iter().map(|item| item_header(item).len() + item.len()).sum();
    [protobuf::body_head(api_version, kind, start.len() + items_bytes), start].concat()
}

fn item_header(item: &[u8]) -> Vec<u8> {
    let mut header = Vec::new();
    protobuf::put_header(&mut header, ITEMS_FIELD, item.len());
    header
}

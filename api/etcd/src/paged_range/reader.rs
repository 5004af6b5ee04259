//! Reads a range from the store: the first page together with the size of the whole range, then the following pages.

use std::{collections::VecDeque, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use trireme_storage::{
    model::{KeyRange, RangeContent, RangeRequest, Revision},
    rows::Row,
    store::Store,
};

use super::{
    encode::{self, Frames, RowFields},
    size_cache::{RangeSize, RangeSizeCache, SizeAtRevision},
};
use crate::{error::EtcdError, proto::etcdserverpb::ResponseHeader};

/// How many rows are read before the next check whether the request was cancelled.
const ROWS_PER_CANCELLATION_CHECK: u64 = 1024;
/// etcd's limit for a response.
const MAX_MESSAGE_BYTES: u64 = i32::MAX as u64;

/// The sizes of pages, which limit the memory that a response needs.
#[derive(Clone, Copy, Debug)]
pub struct PageBytes {
    /// A range of up to this size is read in one scan and sent as one page.
    pub first: usize,
    /// Each later page. Two of them are in memory: one is sent while the next one is read.
    pub following: usize,
}

impl PageBytes {
    pub const DEFAULT: Self = Self { first: 2 << 20, following: 512 << 10 };
}

/// Reads the pages of one response. Both read methods block.
pub struct PageReader {
    store: Arc<dyn Store>,
    sizes: Arc<RangeSizeCache>,
    request: RangeRequest,
    pages: PageBytes,
    /// Cancelled when the client has disconnected.
    cancelled: CancellationToken,
}

/// The first page of a response.
pub struct FirstPage {
    pub frames: VecDeque<Bytes>,
    /// The size of the message without this page.
    pub unread_bytes: u64,
    pub remainder: Option<Remainder>,
}

/// The unread part of a response.
#[derive(Clone, Debug)]
pub struct Remainder {
    /// The first key of the next page.
    start: Bytes,
    rows: u64,
    /// Every page is read at this revision.
    revision: Revision,
    /// The bytes that follow the last row.
    end: Vec<u8>,
}

/// Any page but the first.
pub struct Page {
    pub frames: VecDeque<Bytes>,
    pub bytes: u64,
    pub remainder: Option<Remainder>,
}

impl PageReader {
    pub fn new(
        store: Arc<dyn Store>,
        sizes: Arc<RangeSizeCache>,
        request: RangeRequest,
        pages: PageBytes,
        cancelled: CancellationToken,
    ) -> Self {
        Self { store, sizes, request, pages, cancelled }
    }

    /// Only the sizes of whole ranges at the newest revision are cached.
    fn has_cacheable_size(&self) -> bool {
        let RangeRequest { revision, limit, content, .. } = &self.request;
        revision.is_none() && limit.is_none() && *content != RangeContent::CountOnly
    }

    /// The size of the range at the newest revision, if the cache can tell.
    pub async fn cached_size(&self) -> Option<SizeAtRevision> {
        if !self.has_cacheable_size() {
            return None;
        }
        self.sizes.current(self.store.as_ref(), &self.request.range, self.fields()).await
    }

    /// Removes the range from the cache, because its size was wrong.
    pub fn forget_size(&self) {
        self.sizes.remove(&self.request.range, self.fields());
    }

    fn fields(&self) -> RowFields {
        match self.request.content {
            RangeContent::Values => RowFields::All,
            RangeContent::KeysOnly | RangeContent::CountOnly => RowFields::AllButValue,
        }
    }

    /// The maximum number of rows in the response.
    fn limit(&self) -> u64 {
        match self.request.content {
            RangeContent::CountOnly => 0,
            RangeContent::Values | RangeContent::KeysOnly => self.request.limit.unwrap_or(u64::MAX),
        }
    }

    /// Reads the first page. Without a `cached` size it visits every row, to find the size of the range.
    pub fn read_first(
        &self,
        cached: Option<SizeAtRevision>,
        header_at: impl FnOnce(Revision) -> Option<ResponseHeader>,
    ) -> Result<FirstPage, EtcdError> {
        let fields = self.fields();
        let limit = self.limit();
        let mut frames = Frames::first();
        let mut size = RangeSize::default();
        let mut rows_in_page = 0;
        let mut next = None;
        let requested = self.request.revision.or(cached.map(|cached| cached.revision));
        let newest = self.store.visit(&self.request.range, requested, &mut |row: Row<'_>| {
            size.rows += 1;
            if size.rows <= limit {
                let bytes = encode::row_bytes(&row, fields);
                size.bytes += bytes as u64;
                if next.is_none() && (rows_in_page == 0 || frames.bytes() + bytes <= self.pages.first) {
                    frames.put_row(&row, fields);
                    rows_in_page += 1;
                } else if next.is_none() {
                    next = Some(Bytes::copy_from_slice(row.key));
                    if cached.is_some() {
                        return ControlFlow::Break(());
                    }
                }
            }
            self.continue_unless_cancelled(size.rows)
        })?;
        self.check_not_cancelled()?;
        // The header has the revision of the data, so that the client can start a watch after it.
        let revision = cached.map_or(newest, |cached| cached.revision);
        let size = match cached {
            Some(cached) if next.is_some() => cached.size,
            _ => size,
        };
        let start = encode::start(header_at(revision));
        let more = self.request.content != RangeContent::CountOnly && size.rows > limit;
        let end = encode::end(more, size.rows);
        let message_bytes = start.len() as u64 + size.bytes + end.len() as u64;
        let length = match u32::try_from(message_bytes) {
            Ok(length) if message_bytes <= MAX_MESSAGE_BYTES => length,
            _ => return Err(EtcdError::ResponseTooLarge { bytes: message_bytes, limit: MAX_MESSAGE_BYTES }),
        };
        let read_bytes = (start.len() + frames.bytes()) as u64;
        let remainder = match next {
            None => {
                frames.put_end(&end);
                None
            }
            Some(next_key) => {
                if self.has_cacheable_size() {
                    self.sizes.insert(&self.request.range, fields, SizeAtRevision { revision, size });
                }
                let rows = size.rows.min(limit).saturating_sub(rows_in_page);
                Some(Remainder { start: next_key, rows, revision: self.request.revision.unwrap_or(revision), end })
            }
        };
        let unread_bytes = if remainder.is_some() { message_bytes.saturating_sub(read_bytes) } else { 0 };
        Ok(FirstPage { frames: frames.into_first(&start, length), unread_bytes, remainder })
    }

    /// Reads the next page.
    pub fn read_next(&self, remainder: Remainder) -> Result<Page, EtcdError> {
        let fields = self.fields();
        let mut frames = Frames::following();
        let mut visited = 0_u64;
        let mut rows_in_page = 0_u64;
        let mut next = None;
        let end = match &self.request.range {
            KeyRange::Span { end, .. } => end.clone(),
            // The first page always contains at least one key.
            KeyRange::One(_) => return Err(EtcdError::Internal("a range of one key has no second page".to_owned())),
        };
        let range = KeyRange::Span { start: remainder.start, end };
        self.store.visit(&range, Some(remainder.revision), &mut |row: Row<'_>| {
            visited += 1;
            if rows_in_page == remainder.rows {
                return ControlFlow::Break(());
            }
            if rows_in_page > 0 && frames.bytes() + encode::row_bytes(&row, fields) > self.pages.following {
                next = Some(Bytes::copy_from_slice(row.key));
                return ControlFlow::Break(());
            }
            frames.put_row(&row, fields);
            rows_in_page += 1;
            self.continue_unless_cancelled(visited)
        })?;
        self.check_not_cancelled()?;
        let remainder = match next {
            Some(start) => Some(Remainder { start, rows: remainder.rows - rows_in_page, ..remainder }),
            None => {
                frames.put_end(&remainder.end);
                None
            }
        };
        Ok(Page { bytes: frames.bytes() as u64, frames: frames.into_following(), remainder })
    }

    fn continue_unless_cancelled(&self, visited_rows: u64) -> ControlFlow<()> {
        if visited_rows.is_multiple_of(ROWS_PER_CANCELLATION_CHECK) && self.cancelled.is_cancelled() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Fails if a scan may have stopped early.
    fn check_not_cancelled(&self) -> Result<(), EtcdError> {
        if self.cancelled.is_cancelled() { Err(EtcdError::Internal("the client has disconnected".to_owned())) } else { Ok(()) }
    }
}

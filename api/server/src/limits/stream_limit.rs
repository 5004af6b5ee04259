//! Limits how many streams are open: watches, and commands, logs and proxied requests. They are not limited with other
//! requests (see [`fairness`](crate::fairness)), because each can take hours and is hardly any work, but each needs
//! memory and connections.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use trireme_kinds::status::Status;

#[derive(Clone, Copy)]
pub struct StreamLimits {
    what: &'static str,
    total: usize,
    per_caller: usize,
}

/// Commands, logs, proxied requests and watches over WebSocket need up to 200 KB for the buffers of their connections.
pub const STREAMS: StreamLimits = StreamLimits { what: "streams", total: 2000, per_caller: 1000 };
/// One caller can be the service account of a DaemonSet, with ten watches on each of 5,000 nodes.
pub const WATCHES: StreamLimits = StreamLimits { what: "watches", total: 500_000, per_caller: 100_000 };
/// A node needs one, and more while its broken connections linger. Every reader lengthens the feed's pause for all others.
pub const NODE_FEEDS: StreamLimits = StreamLimits { what: "node feeds", total: 100_000, per_caller: 10 };

pub struct OpenStreams {
    limits: StreamLimits,
    open: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    total: usize,
    /// Of each caller that has any.
    by_caller: HashMap<String, usize>,
}

/// A stream that counts as open until this is dropped.
pub struct StreamPermit {
    streams: Arc<OpenStreams>,
    caller: String,
    kept: Mutex<Vec<Box<dyn Send>>>,
}

impl StreamPermit {
    /// Drops a value when the stream ends.
    pub fn keep(&self, value: impl Send + 'static) {
        self.kept.lock().push(Box::new(value));
    }
}

impl OpenStreams {
    pub fn new(limits: StreamLimits) -> Arc<Self> {
        Arc::new(Self { limits, open: Mutex::default() })
    }

    /// Counts another stream.
    ///
    /// # Errors
    /// 429 when too many are open.
    pub fn open(self: &Arc<Self>, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        let StreamLimits { what, total, per_caller } = self.limits;
        let mut open = self.open.lock();
        let own = open.by_caller.get(caller).copied().unwrap_or_default();
        if own >= per_caller || open.total >= total {
            return Err(Status::too_many_requests(format!("Too many {what} are open, please try again later."), 1));
        }
        open.by_caller.insert(caller.to_owned(), own + 1);
        open.total += 1;
        Ok(Arc::new(StreamPermit { streams: self.clone(), caller: caller.to_owned(), kept: Mutex::default() }))
    }

    /// The number of open streams of all callers.
    pub fn count(&self) -> usize {
        self.open.lock().total
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut open = self.streams.open.lock();
        open.total -= 1;
        match open.by_caller.get_mut(&self.caller) {
            Some(own) if *own > 1 => *own -= 1,
            _ => {
                open.by_caller.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_cannot_take_all_streams() {
        let streams = OpenStreams::new(STREAMS);
        let mut of_jane: Vec<_> = (0..STREAMS.per_caller).map(|_| streams.open("jane").expect("a stream")).collect();
        let refused = streams.open("jane").map(drop).expect_err("these are all of hers");
        assert_eq!((refused.code, refused.details.and_then(|details| details.retry_after_seconds)), (429, Some(1)));
        let of_others: Vec<_> = (of_jane.len()..STREAMS.total).map(|number| streams.open(&number.to_string())).collect();
        assert!(of_others.iter().all(Result::is_ok));
        of_jane.pop();
        let _last = streams.open("joe").expect("the last stream");
        assert_eq!(streams.open("jim").map(drop).map_err(|status| status.code), Err(429));
        drop((of_jane, of_others));
        assert_eq!((streams.count(), streams.open.lock().by_caller.len()), (1, 1));
    }
}

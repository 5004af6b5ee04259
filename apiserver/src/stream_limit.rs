//! Limits how many streams are open: commands, logs, proxied requests and watches over WebSocket. They are not limited with other
//! requests (see [`flow_control`](crate::flow_control)), because each can take hours and is hardly any work, but each needs
//! memory and connections.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use trireme_kinds::status::Status;

/// A stream needs up to 200 KB for the buffers of its two connections.
const STREAMS: usize = 2000;
const STREAMS_PER_CALLER: usize = 1000;

/// The number of open streams of each caller that has any.
#[derive(Default)]
pub struct OpenStreams(Mutex<HashMap<String, usize>>);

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
    /// Counts another stream.
    ///
    /// # Errors
    /// 429 when too many are open.
    pub fn open(self: &Arc<Self>, caller: &str) -> Result<Arc<StreamPermit>, Status> {
        let mut open = self.0.lock();
        let own = open.get(caller).copied().unwrap_or_default();
        if own >= STREAMS_PER_CALLER || open.values().sum::<usize>() >= STREAMS {
            return Err(Status::too_many_requests("Too many streams are open, please try again later.", 1));
        }
        open.insert(caller.to_owned(), own + 1);
        Ok(Arc::new(StreamPermit { streams: self.clone(), caller: caller.to_owned(), kept: Mutex::default() }))
    }

    /// The number of open streams of all callers.
    pub fn count(&self) -> usize {
        self.0.lock().values().sum()
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut open = self.streams.0.lock();
        match open.get_mut(&self.caller) {
            Some(own) if *own > 1 => *own -= 1,
            _ => {
                open.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_cannot_take_all_streams() {
        let streams = Arc::new(OpenStreams::default());
        let mut of_jane: Vec<_> = (0..STREAMS_PER_CALLER).map(|_| streams.open("jane").expect("a stream")).collect();
        let refused = streams.open("jane").map(drop).expect_err("these are all of hers");
        assert_eq!((refused.code, refused.details.and_then(|details| details.retry_after_seconds)), (429, Some(1)));
        let of_others: Vec<_> = (of_jane.len()..STREAMS).map(|number| streams.open(&number.to_string())).collect();
        assert!(of_others.iter().all(Result::is_ok));
        of_jane.pop();
        let _last = streams.open("joe").expect("the last stream");
        assert_eq!(streams.open("jim").map(drop).map_err(|status| status.code), Err(429));
        drop((of_jane, of_others));
        assert_eq!((streams.count(), streams.0.lock().len()), (1, 1));
    }
}

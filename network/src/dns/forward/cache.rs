//! The responses of other servers, until they expire.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use tokio::time::{Duration, Instant};

use super::{question::Question, response::Response};

const MAX_BYTES: usize = 8 << 20;

#[derive(Default)]
pub struct Cache {
    entries: HashMap<Arc<Question>, Entry>,
    /// The questions in the order in which they are checked when the cache is full.
    order: VecDeque<Arc<Question>>,
    bytes: usize,
}

struct Entry {
    response: Arc<Response>,
    expires: Instant,
    /// Whether a client has asked for it since it was last checked. Then it stays for another round.
    is_used: bool,
}

impl Cache {
    pub fn get(&mut self, question: &Question, now: Instant) -> Option<Arc<Response>> {
        let entry = self.entries.get_mut(question).filter(|entry| entry.expires > now)?;
        entry.is_used = true;
        Some(entry.response.clone())
    }

    /// Keeps a response for its lifetime, unless there are too many others.
    pub fn insert(&mut self, question: Question, response: Arc<Response>, now: Instant) {
        let size = size(&question, &response);
        if response.lifetime == Duration::ZERO || size > MAX_BYTES {
            return;
        }
        let question = Arc::new(question);
        let entry = Entry { expires: now + response.lifetime, response, is_used: false };
        match self.entries.insert(question.clone(), entry) {
            Some(old) => self.bytes -= self::size(&question, &old.response),
            None => self.order.push_back(question),
        }
        self.bytes += size;
        while self.bytes > MAX_BYTES {
            self.remove_one(now);
        }
    }

    /// Removes the first entry that is expired or was not used lately.
    fn remove_one(&mut self, now: Instant) {
        while let Some(question) = self.order.pop_front() {
            let Some(entry) = self.entries.get_mut(&question) else { continue };
            if entry.is_used && entry.expires > now {
                entry.is_used = false;
                self.order.push_back(question);
                continue;
            }
            self.bytes -= size(&question, &entry.response);
            self.entries.remove(&question);
            return;
        }
    }
}

/// The size of an entry in memory, with an allowance for the maps.
fn size(question: &Question, response: &Response) -> usize {
    const MAPS: usize = 128;
    MAPS + size_of::<Question>() + question.wire.len() + response.size()
}

//! Remembers the responses of an authentication server.

use std::{collections::HashMap, time::Duration};

use http::{
    HeaderMap, StatusCode,
    header::{CACHE_CONTROL, SET_COOKIE},
};
use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use tokio::time::Instant;

use super::{
    headers::items,
    templates::{Facts, Template},
};

/// For one rule. A full cache is emptied.
const LIMIT_BYTES: usize = 1024 * 1024;
/// What an entry needs besides its headers.
const ENTRY_BYTES: usize = 512;

pub type Key = Vec<u8>;

/// With only the headers that the gateway uses.
#[derive(Clone)]
pub struct AuthResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
}

pub struct AuthCache {
    key: Template,
    lifetimes: Vec<(u16, u64)>,
    entries: Mutex<Entries>,
}

#[derive(Default)]
struct Entries {
    /// With the time at which each expires.
    responses: HashMap<Key, (AuthResponse, Instant)>,
    bytes: usize,
}

fn forbids_caching(directive: &str) -> bool {
    ["no-cache", "no-store", "private"].iter().any(|word| directive.eq_ignore_ascii_case(word))
}

impl AuthCache {
    pub fn new(key: Template, lifetimes: Vec<(u16, u64)>) -> AuthCache {
        AuthCache { key, lifetimes, entries: Mutex::default() }
    }

    /// `None` for a request that lacks all parts of the key. Such requests have nothing in common, so one must not let the others
    /// in.
    pub fn key(&self, facts: &Facts<'_>) -> Option<Key> {
        let filled = self.key.bytes(facts);
        if filled.is_empty() {
            return None;
        }
        let mut digest = Context::new(&SHA256);
        for part in [facts.hostname.as_bytes(), b"/", &filled] {
            digest.update(part);
        }
        Some(digest.finish().as_ref().to_vec())
    }

    pub fn get(&self, key: &Key) -> Option<AuthResponse> {
        let entries = self.entries.lock();
        entries.responses.get(key).filter(|(_, expires)| Instant::now() < *expires).map(|(response, _)| response.clone())
    }

    /// As in nginx, a response that sets a cookie or forbids caching is not kept. `all` are its headers.
    pub fn put(&self, key: Key, response: &AuthResponse, all: &HeaderMap) {
        let lifetime = self.lifetimes.iter().find(|(code, _)| response.status == *code);
        let Some((_, milliseconds)) = lifetime else { return };
        if all.contains_key(SET_COOKIE) || items(all, &CACHE_CONTROL, ',').any(forbids_caching) {
            return;
        }
        let bytes = ENTRY_BYTES + response.headers.values().map(|value| value.len()).sum::<usize>();
        let mut entries = self.entries.lock();
        if entries.bytes + bytes > LIMIT_BYTES {
            *entries = Entries::default();
        }
        entries.bytes += bytes;
        entries.responses.insert(key, (response.clone(), Instant::now() + Duration::from_millis(*milliseconds)));
    }
}

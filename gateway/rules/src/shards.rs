//! The stored form of the table: Secrets in `kube-system`, each with the items of some host names as compressed JSON. The routes
//! and the certificate of a name are in one Secret, so they change together.

use std::{
    collections::{BTreeMap, HashMap},
    io,
};

use k8s_openapi::api::core::v1::Secret;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::{
    compatibility::{add_stand_ins, remove_stand_ins},
    table::{BackendTarget, Filter, Host, Item, Listener, Match, Rule, Source, UNAVAILABLE},
};

pub const NAMESPACE: &str = "kube-system";
/// The API server lets nodes read the Secrets of this type.
pub const SECRET_TYPE: &str = "trireme.io/gateway-table";
/// A format that earlier releases cannot read gets another key. An optional field does not need one.
pub const KEY: &str = "v1";
/// A Secret holds 1 MiB. All together have room for 7,000 certificates with RSA keys.
pub const SHARD_LIMIT_BYTES: usize = 1000 * 1000;
/// What one object may add to the table, as JSON. Its rules are repeated for each host and listener, and the leader must not run
/// out of memory before it finds that they do not fit.
pub const OBJECT_LIMIT_BYTES: usize = 8 * 1024 * 1024;
const SHARDS: u8 = 32;
const DECODED_LIMIT_BYTES: usize = 32 * 1024 * 1024;

pub fn field_selector() -> String {
    format!("metadata.namespace={NAMESPACE},type={SECRET_TYPE}")
}

pub fn json_bytes(part: &impl Serialize) -> usize {
    serde_json::to_vec(part).map_or(usize::MAX, |json| json.len())
}

/// By the name of the Secret.
pub fn split(items: Vec<Item>) -> BTreeMap<String, Vec<Item>> {
    let mut shards: BTreeMap<String, Vec<Item>> = BTreeMap::new();
    for item in items {
        let number = Sha256::digest(item.hostname())[0] % SHARDS;
        shards.entry(format!("trireme-gateway-{number:02}")).or_default().push(item);
    }
    shards
}

/// Also returns the rules' sources that do not fit. The largest ones are left out, so that a huge route spoils only itself.
pub fn encode(mut items: Vec<Item>) -> io::Result<(Vec<u8>, Vec<Omitted>)> {
    let mut omitted = Vec::new();
    loop {
        add_stand_ins(&mut items);
        let json = serde_json::to_vec(&items)?;
        let compressed = zstd::bulk::compress(&json, 3)?;
        if json.len() <= DECODED_LIMIT_BYTES && compressed.len() <= SHARD_LIMIT_BYTES {
            return Ok((compressed, omitted));
        }
        remove_stand_ins(&mut items);
        if items.extract_if(.., |item| matches!(item, Item::Host(host) if host.rules.is_empty())).count() > 0 {
            continue;
        }
        let largest = remove_largest(&mut items)?;
        if !omitted.contains(&largest) {
            omitted.push(largest);
        }
    }
}

/// What did not fit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Omitted {
    Route(Source),
    /// The front and the host name.
    Listener(String, String),
}

fn omitted_listener(listener: &Listener) -> Omitted {
    Omitted::Listener(listener.port.front.clone(), listener.hostname.clone())
}

fn remove_largest(items: &mut Vec<Item>) -> io::Result<Omitted> {
    let mut sizes: HashMap<Omitted, usize> = HashMap::new();
    for item in items.iter() {
        match item {
            Item::Listener(listener) => *sizes.entry(omitted_listener(listener)).or_default() += json_bytes(listener),
            Item::Host(host) => {
                for rule in &host.rules {
                    *sizes.entry(Omitted::Route(rule.source.clone())).or_default() += json_bytes(rule);
                }
            }
        }
    }
    let largest = sizes.into_iter().max_by_key(|(part, size)| (*size, format!("{part:?}")));
    let (largest, _) = largest.ok_or_else(|| io::Error::other("an empty table is too large"))?;
    items.retain_mut(|item| match item {
        Item::Listener(listener) => omitted_listener(listener) != largest,
        Item::Host(host) => {
            if let Omitted::Route(source) = &largest {
                shrink(host, source);
            }
            !host.rules.is_empty()
        }
    });
    Ok(largest)
}

/// Removes the rules of `source`. If they restrict access, their requests must not go to the host's other rules: they are closed
/// instead, and if they are still too large then, their namespace gives up the host.
fn shrink(host: &mut Host, source: &Source) {
    let closed = [Filter::Refuse(UNAVAILABLE)];
    let mut own = host.rules.iter().filter(|rule| rule.source == *source);
    if !own.clone().any(|rule| rule.all_filters().any(Filter::restricts_access)) {
        host.rules.retain(|rule| rule.source != *source);
    } else if own.all(|rule| rule.filters == closed) {
        give_up(host, source);
    } else {
        for rule in host.rules.iter_mut().filter(|rule| rule.source == *source) {
            rule.filters = closed.to_vec();
            rule.affinity = None;
            for backend in &mut rule.backends {
                backend.filters.clear();
                backend.target = BackendTarget::Invalid(UNAVAILABLE);
            }
        }
    }
}

/// Another namespace keeps its rules if it holds the host, or if the host has no holder. Otherwise the host returns 503, so that
/// its requests reach no wildcard. Only if even that is too large, the host is left out.
fn give_up(host: &mut Host, source: &Source) {
    let closed_host = [Rule::refusing(source.clone(), Match::default(), UNAVAILABLE)];
    let was_closed = host.rules == closed_host;
    host.rules.retain(|rule| rule.source.namespace != source.namespace);
    if !was_closed && (host.rules.is_empty() || host.holder.as_ref() == Some(&source.namespace)) {
        host.rules = closed_host.into();
    }
}

pub fn stored(secret: &Secret) -> Option<&[u8]> {
    Some(&secret.data.as_ref()?.get(KEY)?.0)
}

/// # Errors
/// When the Secret is damaged, or comes from a later release that knows other filters.
pub fn decode(secret: &Secret) -> io::Result<Vec<Item>> {
    let compressed = stored(secret).ok_or_else(|| io::Error::other(format!("it has no key {KEY}")))?;
    let limited = io::Read::take(zstd::Decoder::new(compressed)?, DECODED_LIMIT_BYTES as u64);
    let mut items: Vec<Item> = serde_json::from_str(&io::read_to_string(limited)?)?;
    remove_stand_ins(&mut items);
    Ok(items)
}

//! Lists of all pods in each form, and the heartbeats of nodes while many clients list at once.

use std::{cell::Cell, time::Duration};

use anyhow::{Result, ensure};
use futures::future::{join_all, try_join_all};
use hdrhistogram::Histogram;
use http::{HeaderValue, header};
use memchr::memmem;
use tokio::time::Instant;
use trireme_output::remark;

use super::{
    client::{Client, next_chunk, string_field},
    namespace::Namespace,
    verbs::Owner,
};
use crate::measure::{
    load::{self, Measurement},
    report::{Figure, Figures},
};

/// How much of each end of a response is kept. The metadata of a list, or the last event of a stream, must fit.
const END_BYTES: usize = 2048;
/// Much shorter than a real node's, so that no stall falls between two heartbeats.
const HEARTBEAT_PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Latest,
    AnyVersion,
    Paged,
    Streamed,
    Gzip,
    Protobuf,
}

pub const FORMS: [(&str, Form); 6] = [
    ("unset", Form::Latest),
    ("0", Form::AnyVersion),
    ("paged", Form::Paged),
    ("streamed", Form::Streamed),
    ("gzip", Form::Gzip),
    ("protobuf", Form::Protobuf),
];

/// The size of a response, and its two ends.
#[derive(Default)]
struct Skimmed {
    bytes: usize,
    head: Vec<u8>,
    tail: Vec<u8>,
}

impl Skimmed {
    fn push(&mut self, chunk: &[u8]) {
        self.bytes += chunk.len();
        self.head.extend_from_slice(&chunk[..chunk.len().min(END_BYTES - self.head.len())]);
        self.tail.extend_from_slice(&chunk[chunk.len().saturating_sub(END_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(END_BYTES));
    }

    /// The token for the next page, escaped for a URL.
    fn continue_token(&self) -> Option<String> {
        let token = string_field(&self.head, "continue").or_else(|| string_field(&self.tail, "continue"))?;
        (!token.is_empty()).then(|| token.bytes().map(|byte| format!("%{byte:02X}")).collect())
    }
}

/// Reads a response to its end. A streamed list ends with the bookmark after the initial events.
async fn skim(client: &mut Client, path: &str, form: Form) -> Result<Skimmed> {
    let bookmark = memmem::Finder::new("k8s.io/initial-events-end");
    let mut body = client.stream(path).await?;
    let mut response = Skimmed::default();
    while let Some(chunk) = next_chunk(&mut body).await? {
        response.push(&chunk);
        if form == Form::Streamed && bookmark.find(&response.tail).is_some() {
            return Ok(response);
        }
    }
    ensure!(form != Form::Streamed, "the streamed list ended early: {}", String::from_utf8_lossy(&response.tail).trim());
    Ok(response)
}

/// Lists a collection, and returns how many bytes the server sent.
pub async fn list(mut client: Client, collection: &str, form: Form) -> Result<usize> {
    let (query, header) = match form {
        Form::Latest => ("", None),
        Form::AnyVersion => ("?resourceVersion=0", None),
        // The page size of kubectl and of client-go.
        Form::Paged => ("?limit=500", None),
        Form::Streamed => ("?watch=true&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan", None),
        Form::Gzip => ("", Some((header::ACCEPT_ENCODING, "gzip"))),
        Form::Protobuf => ("", Some((header::ACCEPT, "application/vnd.kubernetes.protobuf"))),
    };
    client.headers.extend(header.map(|(name, value)| (name, HeaderValue::from_static(value))));
    let mut page = skim(&mut client, &format!("{collection}{query}"), form).await?;
    let mut bytes = page.bytes;
    while let Some(token) = page.continue_token() {
        page = skim(&mut client, &format!("{collection}{query}&continue={token}"), form).await?;
        bytes += page.bytes;
    }
    Ok(bytes)
}

/// Runs one round of `count` lists, one after another, from each server in turn.
///
/// A failure does not end the benchmark, because not every server supports every form.
pub async fn run(namespace: &Namespace, form: Form, count: u64) -> Result<Figures> {
    let Namespace { target, pods, .. } = namespace;
    let servers = target.client_of_each_server().await?;
    let bytes = Cell::new(0);
    let lists = load::run_numbered(vec![servers], 0..count, async |servers, _| {
        servers.rotate_left(1);
        bytes.set(list(servers[0].clone(), &pods.path, form).await?);
        Ok(())
    });
    let mut figures = match target.measure(lists).await {
        Ok(figures) => figures,
        Err(error) => {
            remark!("{}: failed to list: {error:#}", target.name);
            return Ok([(Figure::FailedLists, count as f64)].into());
        }
    };
    figures.insert(Figure::ResponseKibibytes, bytes.get() as f64 / 1024.0);
    Ok(figures)
}

/// Runs one round in which `listers` clients list at once, while a node on each server renews its Lease.
///
/// The operations are the lists, but the latencies are the heartbeats'. Lists may fail here, because a server may shed
/// them to protect the heartbeats.
pub async fn run_with_heartbeats(namespace: &Namespace, listers: usize) -> Result<Figures> {
    let Namespace { target, pods, leases, .. } = namespace;
    let servers = target.client_of_each_server().await?;
    leases.resize(target, servers.len() as u64).await?;
    let nodes =
        try_join_all(servers.into_iter().zip(0..).map(|(client, number)| Owner::of(client, leases.object_path(number)))).await?;
    let clients = target.separate_clients(listers).await?;
    let failed = Cell::new(None);
    let lists = async {
        let results = join_all(clients.into_iter().map(|client| list(client, &pods.path, Form::Latest))).await;
        failed.set(Some(results.iter().filter(|result| result.is_err()).count()));
        Ok(())
    };
    let heartbeats = try_join_all(nodes.into_iter().map(|node| renew_until(node, || failed.get().is_some())));
    let both = async {
        let started = Instant::now();
        let (latencies, ()) = tokio::try_join!(heartbeats, lists)?;
        Ok(Measurement { operations: listers as u64, ..Measurement::since(started, latencies.into_iter().sum()) })
    };
    let mut figures = target.measure(both).await?;
    figures.extend(failed.get().map(|count| (Figure::FailedLists, count as f64)));
    leases.resize(target, 0).await?;
    Ok(figures)
}

pub async fn renew_until(mut node: Owner, is_done: impl Fn() -> bool) -> Result<Histogram<u64>> {
    let mut latencies = load::latencies();
    while latencies.is_empty() || !is_done() {
        let sent = Instant::now();
        node = node.update("renewTime", format!("2000-01-01T00:00:01.{:06}Z", latencies.len())).await?;
        latencies.saturating_record(load::micros(sent.elapsed()));
        tokio::time::sleep(HEARTBEAT_PAUSE).await;
    }
    Ok(latencies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_continue_token_is_found_at_either_end_in_chunks_of_any_size() {
        let items = format!(r#""items":["{}"]"#, "x".repeat(3 * END_BYTES));
        for (page, token) in [
            (format!(r#"{{"metadata":{{"continue":"a+"}},{items}}}"#), Some("%61%2B")),
            (format!(r#"{{{items},"metadata":{{"continue":"a+"}}}}"#), Some("%61%2B")),
            (format!(r#"{{{items},"metadata":{{"continue":""}}}}"#), None),
            (format!(r#"{{"metadata":{{}},{items}}}"#), None),
        ] {
            for size in [1, 7, END_BYTES + 1, page.len()] {
                let mut response = Skimmed::default();
                for chunk in page.as_bytes().chunks(size) {
                    response.push(chunk);
                }
                assert_eq!((response.bytes, response.continue_token().as_deref()), (page.len(), token));
            }
        }
    }
}

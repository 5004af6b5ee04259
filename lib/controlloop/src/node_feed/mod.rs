//! Fills the informers that every node has from one stream, instead of a watch for each kind (`api/server/src/node_feed/`).

mod reader;
mod sink;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use futures::future::join_all;
use kube::Client;
use tokio::time::sleep;
use trireme_transport::node_feed::{Frame, Row};

pub use self::reader::{FeedReader, Refused};
use self::sink::FeedSink;
use crate::{
    informer::{Informer, Watched},
    retry::Retry,
};

/// How often a node asks for the feed while its master has none.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);
const MALFORMED_PAUSE: Duration = Duration::from_secs(5);

/// The informers of a feed, and how far they are.
#[derive(Default)]
pub(crate) struct NodeFeed {
    /// By the plural of their kinds.
    targets: BTreeMap<String, Box<dyn FeedSink>>,
    /// Rows up to this revision have come already. A batch of another master, or of a compacted log, can have them again.
    revision: u64,
    /// The objects that have come since a restart, by resource and path. Informers get them when they are complete.
    incomplete: Option<BTreeMap<(String, String), Row>>,
}

impl NodeFeed {
    pub(crate) fn add<K: Watched>(&mut self, informer: Arc<Informer<K>>) {
        self.targets.insert(K::plural(&()).into_owned(), Box::new(informer));
    }

    /// Never returns.
    pub(crate) async fn run(mut self, client: Client, seed: u64) {
        let mut reader = FeedReader::new(client.clone(), Retry::new("node feed", seed));
        loop {
            let frame = match reader.next().await {
                Ok(frame) => frame,
                Err(Refused) => self.watch_while_refused(&mut reader, &client, seed).await,
            };
            if let Err(error) = self.on_frame(frame) {
                tracing::warn!(%error, "failed to decode the node feed; reading it again");
                reader.restart();
                sleep(MALFORMED_PAUSE).await;
            }
        }
    }

    /// During an upgrade, a node may be newer than its master. Returns the first frame of a master that has the feed.
    async fn watch_while_refused(&self, reader: &mut FeedReader, client: &Client, seed: u64) -> Frame {
        tracing::info!("the master does not serve the node feed; watching each kind instead");
        let watching = async {
            join_all(self.targets.values().map(|target| target.watch(client.clone(), seed))).await;
            std::future::pending().await
        };
        let asking = async {
            loop {
                sleep(REFUSAL_PAUSE).await;
                if let Ok(frame) = reader.next().await {
                    return frame;
                }
            }
        };
        tokio::select! {
            biased;
            frame = asking => frame,
            never = watching => never,
        }
    }

    fn on_frame(&mut self, frame: Frame) -> io::Result<()> {
        match frame {
            Frame::Restart => {
                self.revision = 0;
                self.incomplete = Some(BTreeMap::new());
            }
            Frame::Batch(batch) => {
                let seen = self.revision;
                for row in batch.rows()? {
                    if row.revision > seen {
                        self.on_row(row);
                    }
                }
                self.revision = batch.revision;
            }
            Frame::Complete(revision) => {
                let rows = self.incomplete.take().unwrap_or_default();
                for (resource, target) in &self.targets {
                    let is_listed = |row: &&Row| row.resource == *resource && row.projection.is_some();
                    target.replace(&rows.values().filter(is_listed).collect::<Vec<_>>());
                }
                self.revision = revision;
            }
        }
        Ok(())
    }

    fn on_row(&mut self, row: Row) {
        // A newer master may send further kinds.
        let Some(target) = self.targets.get(&row.resource) else { return };
        match &mut self.incomplete {
            Some(rows) => drop(rows.insert((row.resource.clone(), row.path.clone()), row)),
            None => target.apply_row(&row),
        }
    }
}

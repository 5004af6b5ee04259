//! Gathers the events of a watch for a moment, and keeps only the newest one of each object. A pod changes several times in its first
//! and last second, and a master on standby needs only the result. Finding an object's UID costs far less than decoding the object.

use std::{collections::HashSet, io, pin::pin, time::Duration};

use futures::{Stream, StreamExt, stream};
use serde::Deserialize;
use tokio::time::sleep;

/// How long a batch waits for more events after its first one. A new leader has to read this much of each watch again.
const BATCH_TIME: Duration = Duration::from_secs(1);
const MAX_BATCH_BYTES: usize = 4 << 20;

type Line = io::Result<String>;

/// The lines of a watch in batches. Only a whole batch brings its reader to the revision of the last line.
pub fn newest_events(lines: impl Stream<Item = Line> + Unpin) -> impl Stream<Item = Vec<Line>> {
    stream::unfold(lines.fuse(), |mut lines| async move {
        let mut batch = vec![lines.next().await?];
        let mut size_bytes = 0;
        let mut end = pin!(sleep(BATCH_TIME));
        while let Some(Ok(line)) = batch.last() {
            size_bytes += line.len();
            if size_bytes >= MAX_BATCH_BYTES {
                break;
            }
            tokio::select! {
                biased;
                () = &mut end => break,
                next = lines.next() => match next {
                    Some(next) => batch.push(next),
                    None => break,
                },
            }
        }
        Some((without_superseded(batch), lines))
    })
}

fn without_superseded(batch: Vec<Line>) -> Vec<Line> {
    let mut seen = HashSet::new();
    let mut kept = Vec::new();
    for line in batch.into_iter().rev() {
        let uid = line.as_deref().ok().and_then(uid_in);
        if uid.is_none_or(|uid| seen.insert(uid)) {
            kept.push(line);
        }
    }
    kept.reverse();
    kept
}

/// `None` for a bookmark, an error, or an incomplete line.
fn uid_in(event: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Event {
        object: Object,
    }
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        uid: String,
    }
    serde_json::from_str(event).ok().map(|event: Event| event.object.metadata.uid)
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn event(kind: &str, uid: &str) -> String {
        format!(r#"{{"type":"{kind}","object":{{"metadata":{{"ownerReferences":[{{"uid":"owner"}}],"uid":"{uid}"}}}}}}"#)
    }

    /// The batches of lines that arrive after these pauses, each with the second at which it ends.
    async fn batches(lines: Vec<(u64, String)>) -> Vec<(u64, Vec<String>)> {
        let started = Instant::now();
        let lines = stream::iter(lines).then(|(millis, line)| async move {
            sleep(Duration::from_millis(millis)).await;
            Ok(line)
        });
        let describe = |batch: Vec<Line>| (started.elapsed().as_secs(), batch.into_iter().map(Result::unwrap).collect());
        newest_events(lines.boxed()).map(describe).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_has_the_last_event_of_each_object_in_order() {
        let bookmark = r#"{"type":"BOOKMARK","object":{"metadata":{"resourceVersion":"7"}}}"#.to_owned();
        let incomplete = event("DELETED", "b")[..70].to_owned();
        let lines = vec![
            (0, event("ADDED", "a")),
            (100, event("ADDED", "b")),
            (100, bookmark.clone()),
            (100, event("DELETED", "a")),
            (2000, event("MODIFIED", "b")),
            (0, incomplete.clone()),
        ];
        let first = vec![event("ADDED", "b"), bookmark, event("DELETED", "a")];
        assert_eq!(batches(lines).await, [(1, first), (2, vec![event("MODIFIED", "b"), incomplete])]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_limited_in_bytes() {
        let lines = vec![(0, " ".repeat(MAX_BATCH_BYTES / 2)); 5];
        assert_eq!(batches(lines).await.iter().map(|(_, batch)| batch.len()).collect::<Vec<_>>(), [2, 2, 1]);
    }
}

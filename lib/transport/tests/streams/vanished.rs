//! A client that is gone without closing its connection.

use std::time::Duration;

use tokio::time::Instant;

use crate::raw::{self, EXEC, SPDY, SPDY_PORTS, websocket};

#[tokio::test(start_paused = true)]
async fn its_streams_are_freed_within_a_minute() {
    let kinds = [
        (EXEC, websocket("v5.channel.k8s.io")),
        ("/portforward", SPDY_PORTS.to_owned()),
        ("/portforward", websocket("SPDY/3.1+portforward.k8s.io")),
        ("/portforward?port=1", websocket("v4.channel.k8s.io")),
        (EXEC, SPDY.to_owned()),
    ];
    for (path, headers) in kinds {
        let (_silent, response, mut ended) = raw::open(path, &headers).await;
        assert!(response.starts_with("HTTP/1.1 101"), "{response}");
        let start = Instant::now();
        ended.recv().await.unwrap().ok();
        assert!(start.elapsed() < Duration::from_secs(60), "{headers}: {:?}", start.elapsed());
    }
}

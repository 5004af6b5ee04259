//! Batching without timers. A round of consensus costs many times as much as a request, and its threads have a higher priority.
//! They would start a round for the first request, before the server has read the others from their connections.

use tokio::task::yield_now;

/// How often a batch is put off because more requests have come in the meantime.
const ROUNDS_LIMIT: usize = 4;

/// Lets the other tasks of this runtime run as long as they add to a batch. That takes no time on an idle server.
pub async fn gather(batch_size: impl Fn() -> usize) {
    for _ in 0..ROUNDS_LIMIT {
        let before = batch_size();
        // After the first yield, connections have read their requests. After the second, the requests are in the batch.
        yield_now().await;
        yield_now().await;
        if batch_size() == before {
            break;
        }
    }
}

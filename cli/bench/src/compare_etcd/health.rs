//! Waits until a store serves.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};

use crate::{curl::Curl, stopwatch::now};

/// How long a store may take to serve.
const SERVING_TIMEOUT: Duration = Duration::from_secs(300);
const REQUEST_TIMEOUT_SECONDS: u32 = 5;
const POLL: Duration = Duration::from_millis(20);

/// Waits until every member of a store reports that it is healthy. `pki` is the directory of the CA.
pub fn wait_until_healthy(urls: &[String], pki: &Path) -> Result<()> {
    let started = now();
    let curl = Curl::new(pki);
    for url in urls {
        while curl.send(&format!("{url}/health"), REQUEST_TIMEOUT_SECONDS, &[]).is_err() {
            ensure!(started.elapsed() < SERVING_TIMEOUT, "{url} does not serve after {SERVING_TIMEOUT:?}");
            std::thread::sleep(POLL);
        }
    }
    Ok(())
}

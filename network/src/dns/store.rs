//! Keeps the zone on disk, so that a node agent that starts while no master answers knows the names of the cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use trireme_containers::files::write_atomically;

use super::zone::{Zone, ZoneContent};

/// The version of the file that this binary writes. Version 1 has no settings, and does not mark the slices of headless Services.
/// Without the file, the zone is empty until a master answers.
const FORMAT: u32 = 2;
/// The limits of the time between two writes.
const MIN_WRITE_PAUSE: Duration = Duration::from_secs(1);
const MAX_WRITE_PAUSE: Duration = Duration::from_secs(10);
/// How much longer than a write the pause after it is, so that large clusters with many changes do not always write.
const PAUSES_PER_WRITE: u32 = 100;

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    #[serde(flatten)]
    zone: ZoneContent,
}

/// The zone at the last write. `None` if there was none that this version can read.
pub fn load(path: &Path) -> Option<Zone> {
    let text = match fs::read(path) {
        Ok(text) => text,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %path.display(), %error, "failed to read the saved DNS records; waiting for a master");
            }
            return None;
        }
    };
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let stored = serde_json::from_slice(&text).and_then(|Versioned { format }| match format {
        1..=FORMAT => serde_json::from_slice::<Stored>(&text).map(Some),
        _ => Ok(None),
    });
    match stored {
        Ok(stored) => stored.map(|stored| stored.zone.into()),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "the saved DNS records are corrupt; waiting for a master");
            None
        }
    }
}

fn save(path: &Path, zone: &Zone) -> io::Result<()> {
    let stored = Stored { format: FORMAT, zone: zone.into() };
    write_atomically(path, &serde_json::to_vec(&stored)?)
}

/// Writes the zone after changes, and its last changes at the `shutdown`.
pub async fn keep_saved(path: PathBuf, mut zone: watch::Receiver<Option<Arc<Zone>>>, shutdown: &CancellationToken) {
    loop {
        tokio::select! {
            biased;
            Ok(()) = zone.changed() => {}
            () = shutdown.cancelled() => return,
        }
        let Some(current) = zone.borrow_and_update().clone() else { continue };
        let target = path.clone();
        let started = Instant::now();
        let written = trireme_system::spawn_blocking(move || save(&target, &current)).await;
        if let Err(error) = written.unwrap_or_else(|error| Err(io::Error::other(error))) {
            tracing::warn!(path = %path.display(), %error, "failed to save the DNS records; retrying after the next change");
        }
        let pause = (started.elapsed() * PAUSES_PER_WRITE).clamp(MIN_WRITE_PAUSE, MAX_WRITE_PAUSE);
        shutdown.run_until_cancelled(sleep(pause)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dns::answer_tests::zone;

    #[test]
    fn a_saved_zone_is_complete() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dns.json");
        assert!(load(&path).is_none());
        save(&path, &zone()).unwrap();
        let loaded = load(&path).unwrap();
        assert_eq!(ZoneContent::from(&loaded), ZoneContent::from(&zone()));
        assert_eq!(loaded.service_at("10.96.0.7".parse().unwrap()), Some("web.shop"));
        assert_eq!(loaded.endpoints_at("10.1.0.20".parse().unwrap()), ["db-0.db.shop"]);
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains(r#""10.1.0.20/db-0""#) && text.contains(r#""http/tcp/80""#), "{text}");
        let first =
            r#"{"format":1,"namespaces":["shop"],"services":{},"slices":{"db.shop":{"a":{"endpoints":["10.1.0.20/db-0"]}}}}"#;
        fs::write(&path, first).unwrap();
        assert_eq!(load(&path).unwrap().endpoints_at("10.1.0.20".parse().unwrap()), ["db-0.db.shop"]);
        fs::write(&path, text.replace("\"format\":2", "\"format\":3")).unwrap();
        assert!(load(&path).is_none(), "a newer format");
        fs::write(&path, "{").unwrap();
        assert!(load(&path).is_none(), "a damaged file");
    }

    #[tokio::test]
    async fn the_last_change_is_saved_at_the_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("dns.json");
        let shutdown = CancellationToken::new();
        let (published, receiver) = watch::channel(None);
        published.send_replace(Some(Arc::new(zone())));
        shutdown.cancel();
        keep_saved(path.clone(), receiver, &shutdown).await;
        assert!(load(&path).unwrap().has_namespace("shop"));
    }
}

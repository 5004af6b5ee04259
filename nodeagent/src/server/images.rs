//! `/images`: lists, loads and removes the node's images, for `trireme image`. A kubelet has no such path.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use axum::{
    body::Body,
    extract::{RawQuery, State},
};
use futures::TryStreamExt;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
};
use tokio_util::io::StreamReader;
use trireme_containers::runtime::{Image, RuntimeError, RuntimeKind};

use super::query::decode_query;
use crate::context::AgentContext;

const ARCHIVE_LIMIT_BYTES: u64 = 100 << 30;
/// The file in the agent's directory that holds an archive while it is loaded.
const ARCHIVE: &str = "image-archive";

/// An image in the responses of this path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedImage {
    pub id: String,
    pub names: Vec<String>,
    pub size_bytes: u64,
}

type HandlerResult = Result<String, (StatusCode, String)>;

fn respond(images: Result<Vec<Image>, RuntimeError>) -> HandlerResult {
    let images = images.map_err(|error| (StatusCode::UNPROCESSABLE_ENTITY, error.to_string()))?;
    let listed = images.into_iter().map(|it| ListedImage { id: it.id, names: it.references, size_bytes: it.size_bytes });
    serde_json::to_string(&listed.collect::<Vec<_>>()).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

fn values(query: Option<&str>, key: &str) -> Vec<String> {
    decode_query(query.unwrap_or_default()).into_iter().filter(|(name, _)| name == key).map(|(_, value)| value).collect()
}

pub(super) async fn list(State(agent): State<Arc<AgentContext>>) -> HandlerResult {
    respond(agent.runtime.list_images().await)
}

/// Removes the images of `?name=`, and responds with the images that the node had.
pub(super) async fn remove(State(agent): State<Arc<AgentContext>>, RawQuery(query): RawQuery) -> HandlerResult {
    let removing = async {
        let mut removed = Vec::new();
        for name in values(query.as_deref(), "name") {
            if let Some(image) = agent.runtime.image(&name).await? {
                agent.runtime.remove_image(&name).await?;
                removed.push(image);
            }
        }
        Ok(removed)
    };
    respond(removing.await)
}

/// Loads the archive in the body. `?as=` gives its image a name; otherwise `?name=` lists the names that the archive has.
pub(super) async fn load(State(agent): State<Arc<AgentContext>>, RawQuery(query): RawQuery, body: Body) -> HandlerResult {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());
    let dir = match &agent.config.data_dir {
        Some(dir) if agent.runtime.kind() == RuntimeKind::Real => dir,
        _ => return Err((StatusCode::UNPROCESSABLE_ENTITY, "its pods are simulated, and need no images".to_owned())),
    };
    let _lock = ONE_AT_A_TIME.lock().await;
    let archive = Archive(dir.join(ARCHIVE));
    let received = receive(body, &archive.0).await;
    received.map_err(|error| (StatusCode::UNPROCESSABLE_ENTITY, format!("cannot write {}: {error}", archive.0.display())))?;
    respond(match values(query.as_deref(), "as").first() {
        Some(name) => agent.runtime.load_image(&archive.0, name).await.map(|image| vec![image]),
        None => agent.runtime.load_images(&archive.0, &values(query.as_deref(), "name")).await,
    })
}

async fn receive(body: Body, path: &Path) -> io::Result<()> {
    let mut limited = StreamReader::new(body.into_data_stream().map_err(io::Error::other)).take(ARCHIVE_LIMIT_BYTES);
    let mut file = File::create(path).await?;
    if tokio::io::copy(&mut limited, &mut file).await? == ARCHIVE_LIMIT_BYTES {
        return Err(io::Error::other(format!("an archive must be smaller than {} GiB", ARCHIVE_LIMIT_BYTES >> 30)));
    }
    file.flush().await
}

/// Deletes its file when it is dropped, even when the client goes away.
struct Archive(PathBuf);

impl Drop for Archive {
    fn drop(&mut self) {
        let _may_not_exist = std::fs::remove_file(&self.0);
    }
}

//! What the code for drivers may use of its agent.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use k8s_openapi::api::core::v1::{Secret, SecretReference};
use kube::{Api, Client};
use tokio::sync::{Notify, oneshot, watch};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::RuntimeKind;
use trireme_primitives::clock::Clock;

use super::error::{DriverError, from_api};
use crate::{events::KubeletEvents, pod::admission::NodeView};

pub struct DriverHost {
    pub client: Client,
    pub node_name: String,
    pub data_dir: PathBuf,
    pub runtime_kind: RuntimeKind,
    pub recorder: KubeletEvents,
    pub clock: Arc<dyn Clock>,
    /// What the Node object last said.
    pub node: watch::Receiver<Option<Arc<NodeView>>>,
    /// Notify this when the Node's status must be written: its volumes in use or its devices have changed.
    pub status_changed: Notify,
    pub shutdown: CancellationToken,
}

impl DriverHost {
    /// Starts work that goes on if nobody waits for its result. Only the agent's shutdown ends it early.
    pub fn run_to_the_end<T: Send + 'static, F: Future<Output = Result<T, DriverError>> + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<T, DriverError>> + use<T, F> {
        let task = tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(work));
        async {
            match task.await {
                Ok(Some(result)) => result,
                Ok(None) => Err(DriverError::Uncertain("the node agent is stopping".to_owned())),
                Err(panic) => Err(DriverError::Uncertain(panic.to_string())),
            }
        }
    }

    /// The entries of a Secret. None without a reference.
    ///
    /// # Errors
    /// If the Secret cannot be read.
    pub async fn secret(&self, reference: Option<&SecretReference>) -> Result<BTreeMap<String, Vec<u8>>, DriverError> {
        let Some(reference) = reference else { return Ok(BTreeMap::new()) };
        let [namespace, name] = [&reference.namespace, &reference.name].map(|part| part.as_deref().unwrap_or_default());
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let secret = from_api(&format!("get Secret {namespace}/{name}"), secrets.get(name)).await?;
        Ok(secret.data.into_iter().flatten().map(|(key, value)| (key, value.0)).collect())
    }

    /// Like [`Self::secret`], for drivers that take text.
    ///
    /// # Errors
    /// If the Secret cannot be read, or an entry is not text.
    pub async fn secret_texts(&self, reference: Option<&SecretReference>) -> Result<BTreeMap<String, String>, DriverError> {
        let mut texts = BTreeMap::new();
        for (key, bytes) in self.secret(reference).await? {
            let Ok(text) = String::from_utf8(bytes) else {
                return Err(DriverError::Refused(format!("the entry {key:?} of the volume's Secret is not UTF-8 text")));
            };
            texts.insert(key, text);
        }
        Ok(texts)
    }
}

/// Runs work that touches a network file system. With a dead server it never ends, so it gets a thread for which nothing else
/// waits, not even the end of the process.
///
/// # Errors
/// If the work fails or panics.
pub async fn on_own_thread<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new().name("remote-volume".to_owned()).spawn(move || drop(sender.send(work())))?;
    result.await.map_err(io::Error::other)?
}

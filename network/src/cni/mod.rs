//! Connects pods with the plugins of a directory of network configurations (the Container Network Interface, specification 1.1).

mod configuration;
mod plugin;
mod record;

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use tokio::sync::RwLock;
use trireme_containers::network::{Attachment, NetworkError, PodNetwork};

use self::{
    plugin::{Environment, Operation, Plugins},
    record::{Record, Records},
};
use super::{namespace, pod_link};

/// The settings of a [`CniNetwork`].
#[derive(Clone, Debug)]
pub struct CniConfig {
    /// The directory of network configurations. The first valid file, by name, is used. It is read again for each pod.
    pub configuration_dir: PathBuf,
    /// The directories with the plugins' executables.
    pub plugin_dirs: Vec<PathBuf>,
    /// Where the connections of pods are recorded, so that they can be undone. No other node may use this directory.
    pub state_dir: PathBuf,
    /// The timeout for each call of a plugin.
    pub plugin_timeout: Duration,
}

impl CniConfig {
    /// Uses the directories in which plugins are usually installed.
    pub fn new(configuration_dir: PathBuf, state_dir: PathBuf) -> CniConfig {
        CniConfig {
            configuration_dir,
            plugin_dirs: vec![PathBuf::from("/opt/cni/bin"), PathBuf::from("/usr/lib/cni")],
            state_dir,
            plugin_timeout: Duration::from_secs(120),
        }
    }
}

/// A pod network made by CNI plugins.
pub struct CniNetwork {
    configuration_dir: PathBuf,
    plugins: Plugins,
    records: Records,
    /// Plugins must not collect garbage while they connect or disconnect a pod.
    operations: RwLock<()>,
}

impl CniNetwork {
    pub fn open(config: CniConfig) -> Result<CniNetwork, NetworkError> {
        Ok(CniNetwork {
            configuration_dir: config.configuration_dir,
            plugins: Plugins { search_path: config.plugin_dirs, timeout: config.plugin_timeout },
            records: Records::open(config.state_dir.join("results"))?,
            operations: RwLock::default(),
        })
    }

    /// Asks the plugins whether the pod is still connected correctly. Succeeds if the network does not support CHECK.
    ///
    /// # Errors
    /// When something is wrong, or the pod is not connected.
    pub async fn check(&self, sandbox_id: &str) -> Result<(), NetworkError> {
        match self.records.load(sandbox_id)? {
            Some(record) => self.check_record(sandbox_id, &record).await,
            None => Err(NetworkError::Invalid(format!("sandbox {sandbox_id} is not connected"))),
        }
    }

    async fn check_record(&self, sandbox_id: &str, record: &Record) -> Result<(), NetworkError> {
        let Some(result) = &record.result else {
            return Err(NetworkError::Invalid(format!("sandbox {sandbox_id} was not connected completely")));
        };
        if !record.network.can_check() {
            return Ok(());
        }
        let environment = environment(sandbox_id, record, &record.namespace);
        for plugin in record.network.plugins() {
            let execution = record.network.execution(plugin, &record.capabilities, Some(result));
            self.plugins.run(plugin, Operation::Check, &environment, &execution).await?;
        }
        Ok(())
    }

    /// Runs all plugins in order. Each gets the result of the one before, and the last result is returned.
    async fn add(&self, sandbox_id: &str, record: &Record) -> Result<Value, NetworkError> {
        let environment = environment(sandbox_id, record, &record.namespace);
        let mut result = None;
        for plugin in record.network.plugins() {
            let execution = record.network.execution(plugin, &record.capabilities, result.as_ref());
            result = Some(self.plugins.run(plugin, Operation::Add, &environment, &execution).await?);
        }
        Ok(result.unwrap_or_default())
    }

    /// Undoes an attachment, with the plugins in reverse order. The record is deleted only when all plugins have succeeded.
    async fn delete(&self, sandbox_id: &str, record: &Record, namespace: Option<&Path>) -> Result<(), NetworkError> {
        let environment = environment(sandbox_id, record, namespace.unwrap_or(Path::new("")));
        let result = if record.network.passes_previous_result() { record.result.as_ref() } else { None };
        for plugin in record.network.plugins().iter().rev() {
            let execution = record.network.execution(plugin, &record.capabilities, result);
            self.plugins.run(plugin, Operation::Delete, &environment, &execution).await?;
        }
        self.records.remove(sandbox_id)
    }

    /// Lets the plugins free what they have for pods that this node has no record of, as after a power failure.
    async fn collect_garbage(&self, sandbox_ids: &BTreeSet<String>) -> Result<(), NetworkError> {
        // The plugins' own pods may not have written the configuration yet.
        let Ok(network) = configuration::select(&self.configuration_dir) else { return Ok(()) };
        if !network.can_collect_garbage() {
            return Ok(());
        }
        let _alone = self.operations.write().await;
        let mut valid = sandbox_ids.clone();
        valid.extend(self.records.sandbox_ids()?);
        let valid: Value = valid.iter().map(|id| json!({ "containerID": id, "ifname": pod_link::POD_INTERFACE })).collect();
        let mut result = Ok(());
        for plugin in network.plugins() {
            let mut execution = network.execution(plugin, &Map::new(), None);
            // The first edition of the specification used the second key.
            for key in ["cni.dev/valid-attachments", "cni.dev/attachments"] {
                execution[key] = valid.clone();
            }
            let collected = self.plugins.run(plugin, Operation::CollectGarbage, &Environment::none(), &execution).await;
            result = result.and(collected.map(drop));
        }
        result
    }
}

fn environment<'a>(sandbox_id: &'a str, record: &'a Record, namespace: &'a Path) -> Environment<'a> {
    Environment { container_id: sandbox_id, namespace, interface: &record.interface, arguments: &record.arguments }
}

#[async_trait]
impl PodNetwork for CniNetwork {
    async fn ready(&self) -> Result<(), NetworkError> {
        let network = configuration::select(&self.configuration_dir)?;
        self.plugins.check_installed(&network)?;
        if network.has_status() {
            for plugin in network.plugins() {
                let execution = network.execution(plugin, &Map::new(), None);
                self.plugins.run(plugin, Operation::Status, &Environment::none(), &execution).await?;
            }
        }
        Ok(())
    }

    /// Connects a pod. A repeated call returns the earlier addresses if the attachment is in the same namespace and passes CHECK;
    /// otherwise the earlier attachment is undone first. If a plugin fails, the new attachment is undone. If that fails too, the
    /// record stays, so that a later call can finish the cleanup.
    async fn attach(&self, attachment: &Attachment) -> Result<Vec<IpAddr>, NetworkError> {
        let _no_collection = self.operations.read().await;
        let id = &attachment.sandbox_id;
        let namespace = attachment.namespace.clone();
        let namespace = namespace.ok_or_else(|| NetworkError::Invalid("the pod has no network namespace".to_owned()))?;
        if let Some(earlier) = self.records.load(id)? {
            if earlier.namespace == namespace && self.check_record(id, &earlier).await.is_ok() {
                return earlier.result.as_ref().map_or_else(|| Ok(Vec::new()), record::addresses);
            }
            self.delete(id, &earlier, Some(&namespace)).await?;
        }
        let mut record = Record {
            network: configuration::select(&self.configuration_dir)?,
            interface: pod_link::POD_INTERFACE.to_owned(),
            arguments: arguments(attachment),
            namespace: namespace.clone(),
            capabilities: configuration::requested_capabilities(&attachment.port_mappings, attachment.bandwidth),
            result: None,
        };
        self.plugins.check_installed(&record.network)?;
        // This is only a warning, because some plugins read the pod's annotations from the API.
        for capability in record.capabilities.keys().filter(|name| !record.network.has_capability(name)) {
            tracing::warn!(pod = attachment.pod.name, capability, "no CNI plugin declares a capability that the pod needs");
        }
        // Save the record first. After a crash, a partial attachment can be undone with it.
        self.records.save(id, &record)?;
        let connected = async {
            namespace::inside(namespace.clone(), |handle| async move { pod_link::set_up_loopback(&handle).await }).await?;
            let result = self.add(id, &record).await?;
            let addresses = record::addresses(&result)?;
            record.result = Some(result);
            self.records.save(id, &record)?;
            Ok(addresses)
        };
        let connected: Result<Vec<IpAddr>, NetworkError> = connected.await;
        if connected.is_err()
            && let Err(error) = self.delete(id, &record, Some(&namespace)).await
        {
            tracing::warn!(sandbox = id, %error, "failed to undo a failed attachment; retrying later");
        }
        connected
    }

    async fn detach(&self, attachment: &Attachment) -> Result<(), NetworkError> {
        let _no_collection = self.operations.read().await;
        let Some(record) = self.records.load(&attachment.sandbox_id)? else { return Ok(()) };
        let namespace = attachment.namespace.as_deref().filter(|path| path.exists());
        self.delete(&attachment.sandbox_id, &record, namespace).await
    }

    async fn retain(&self, sandbox_ids: &BTreeSet<String>) -> Result<(), NetworkError> {
        for id in self.records.sandbox_ids()?.into_iter().filter(|id| !sandbox_ids.contains(id)) {
            let undone = async {
                match self.records.load(&id)? {
                    Some(record) => self.delete(&id, &record, None).await,
                    None => Ok(()),
                }
            };
            // A broken plugin must not keep the node from starting. The next call retries what failed here.
            if let Err(error) = undone.await {
                tracing::warn!(sandbox = id, %error, "failed to disconnect a sandbox that is gone; retrying later");
            }
        }
        if let Err(error) = self.collect_garbage(sandbox_ids).await {
            tracing::warn!(%error, "failed to run garbage collection in the CNI plugins");
        }
        Ok(())
    }
}

/// The usual arguments of Kubernetes' runtimes. `IgnoreUnknown` is for plugins that do not know the others.
fn arguments(attachment: &Attachment) -> String {
    let Attachment { sandbox_id, pod, .. } = attachment;
    format!(
        "IgnoreUnknown=1;K8S_POD_NAMESPACE={};K8S_POD_NAME={};K8S_POD_INFRA_CONTAINER_ID={sandbox_id};K8S_POD_UID={}",
        pod.namespace, pod.name, pod.uid
    )
}

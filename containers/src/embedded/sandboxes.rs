//! The sandboxes of this agent: creates, adopts, stops and removes them, and knows which container is in which.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::{Component, Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    client,
    config::EmbeddedConfig,
    files::resolv_conf,
    handlers, pod_cgroup,
    sandbox::{self, Sandbox},
    sealed_program::SealedProgram,
    state::{self, SandboxDir, SandboxRecord, ShimRecord},
};
use crate::{
    files::{blocking, descriptor_for_others, remove_tree},
    image::ImageStore,
    network::Attachment,
    runtime::{RuntimeError, RuntimeEvent, SandboxConfig},
};

/// For the start of a shim on a busy machine.
const SHIM_START_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Sandboxes {
    config: Arc<EmbeddedConfig>,
    images: ImageStore,
    shim_program: SealedProgram,
    /// The complete sandboxes, by id.
    sandboxes: Mutex<BTreeMap<String, Arc<Sandbox>>>,
    /// The sandbox of each container, by the container's id.
    containers: Mutex<BTreeMap<String, Arc<Sandbox>>>,
    /// The directories of sandboxes that could be neither adopted nor removed yet.
    unadopted: Mutex<BTreeSet<PathBuf>>,
    events: mpsc::Sender<RuntimeEvent>,
}

impl Sandboxes {
    pub fn new(
        config: Arc<EmbeddedConfig>,
        images: ImageStore,
        shim_program: SealedProgram,
        events: mpsc::Sender<RuntimeEvent>,
    ) -> Sandboxes {
        Sandboxes {
            config,
            images,
            shim_program,
            sandboxes: Mutex::default(),
            containers: Mutex::default(),
            unadopted: Mutex::default(),
            events,
        }
    }

    pub fn get(&self, id: &str) -> Result<Arc<Sandbox>, RuntimeError> {
        self.sandboxes.lock().get(id).cloned().ok_or_else(|| RuntimeError::NotFound { what: "sandbox", id: id.to_owned() })
    }

    pub fn all(&self) -> Vec<Arc<Sandbox>> {
        self.sandboxes.lock().values().cloned().collect()
    }

    pub fn of_container(&self, container: &str) -> Result<Arc<Sandbox>, RuntimeError> {
        let found = self.containers.lock().get(container).cloned();
        found.ok_or_else(|| RuntimeError::NotFound { what: "container", id: container.to_owned() })
    }

    pub fn add_container(&self, id: &str, sandbox: Arc<Sandbox>) {
        self.containers.lock().insert(id.to_owned(), sandbox);
    }

    pub fn forget_container(&self, id: &str) {
        self.containers.lock().remove(id);
    }

    /// Creates a sandbox. If that fails, removes what was created.
    pub async fn create(&self, id: &str, config: &SandboxConfig) -> Result<(), RuntimeError> {
        let handler_program =
            handlers::program(&self.config.data_dir, &config.runtime_handler).map_err(RuntimeError::container)?;
        let dir = SandboxDir(self.config.data_dir.join("sandboxes").join(id));
        let parent = config.cgroup_parent.trim_start_matches('/');
        if Path::new(parent).components().any(|component| !matches!(component, Component::Normal(_))) {
            return Err(RuntimeError::Container(format!("the cgroup parent {:?} is not a relative path", config.cgroup_parent)));
        }
        let mut record = SandboxRecord {
            id: id.to_owned(),
            config: config.clone(),
            created_at: self.config.clock.now(),
            cgroup: self.config.cgroup_root.join(parent).join(id),
            shim_cgroup: Some(pod_cgroup::shim_cgroup(&self.config.cgroup_root, id)),
            addresses: Vec::new(),
            complete: false,
            stopped: false,
            handler_program,
        };
        if let Err(error) = self.set_up(&dir, &mut record).await {
            if let Err(removal) = self.destroy(&dir, &record).await {
                tracing::warn!(sandbox = id, error = %removal, "failed to remove an incomplete sandbox");
            }
            return Err(error);
        }
        let sandbox = Arc::new(self.adopt(dir, record).await);
        self.sandboxes.lock().insert(id.to_owned(), sandbox);
        self.update_class_shares().await;
        Ok(())
    }

    /// Writes the sandbox's files, starts its shim and connects its network.
    async fn set_up(&self, dir: &SandboxDir, record: &mut SandboxRecord) -> Result<(), RuntimeError> {
        fs::create_dir_all(dir.containers()).map_err(RuntimeError::io_at("create", &dir.0))?;
        write_name_files(dir, record).map_err(RuntimeError::io_at("write into", &dir.0))?;
        save(dir, record).await?;
        let limited = record.clone();
        if let Err(error) = blocking(move || pod_cgroup::set_pod_limits(&limited)).await {
            tracing::warn!(pod = record.config.pod.name, %error, "failed to set the limits of the pod's cgroup");
        }
        let program = self.shim_program.path();
        let command = self.config.shim_command.clone();
        let shim_dir = dir.clone();
        blocking(move || client::start_shim(&program, &command, &shim_dir, SHIM_START_TIMEOUT))
            .await
            .map_err(RuntimeError::io("start the sandbox"))?;
        if !record.config.host_network {
            record.addresses = self.config.network.attach(&attachment(record, network_namespace(dir)?)).await?;
        }
        record.complete = true;
        save(dir, record).await
    }

    /// Ends the processes of a sandbox and frees its addresses. Its record and its containers' records stay.
    pub async fn stop(&self, sandbox: &Sandbox) -> Result<(), RuntimeError> {
        if sandbox.record.stopped {
            return Ok(());
        }
        // A CNI plugin may have to undo something inside the pod's network namespace, so it is kept until then.
        let namespace = match network_namespace(&sandbox.dir)? {
            Some(path) if sandbox.is_alive() => File::open(path).ok(),
            _ => None,
        };
        sandbox::end_processes(&sandbox.dir, &sandbox.record).await.map_err(RuntimeError::io("stop the sandbox"))?;
        let dir = sandbox.dir.clone();
        let clock = self.config.clock.clone();
        let recorded = blocking(move || sandbox::record_unknown_exits(&dir, &*clock)).await;
        recorded.map_err(RuntimeError::io("record the containers' exits"))?;
        self.disconnect(&sandbox.record, namespace).await?;
        self.replace_record(sandbox, SandboxRecord { stopped: true, ..sandbox.record.clone() }).await
    }

    /// Changes the record of a sandbox, on disk and in memory.
    pub async fn replace_record(&self, sandbox: &Sandbox, record: SandboxRecord) -> Result<(), RuntimeError> {
        save(&sandbox.dir, &record).await?;
        let id = &sandbox.record.id;
        let changed = Arc::new(self.adopt(sandbox.dir.clone(), record).await);
        for other in self.containers.lock().values_mut() {
            if other.record.id == *id {
                *other = changed.clone();
            }
        }
        self.sandboxes.lock().insert(id.clone(), changed);
        self.update_class_shares().await;
        Ok(())
    }

    /// Stops a sandbox and removes it with its containers.
    pub async fn remove(&self, sandbox: &Sandbox) -> Result<(), RuntimeError> {
        let id = &sandbox.record.id;
        self.stop(sandbox).await?;
        self.remove_files(&sandbox.dir).await?;
        self.containers.lock().retain(|_, other| other.record.id != *id);
        self.sandboxes.lock().remove(id);
        Ok(())
    }

    /// Adopts the complete sandboxes of an earlier process and removes the others with all that belongs to them. A sandbox that
    /// cannot be read or removed does not delay the other pods: [`Sandboxes::retry_adoption`] tries it again.
    pub async fn adopt_all(&self) -> Result<(), RuntimeError> {
        for dir in self.dirs()? {
            if let Err(error) = self.adopt_or_remove(&dir).await {
                tracing::warn!(dir = %dir.0.display(), %error, "failed to adopt or remove a sandbox; retrying later");
                self.unadopted.lock().insert(dir.0);
            }
        }
        let mut containers = BTreeSet::new();
        for dir in self.dirs()? {
            match sandbox::container_names(&dir) {
                Ok(names) => containers.extend(names),
                // These containers may use any image and any address, so nothing is released.
                Err(error) => {
                    tracing::warn!(dir = %dir.0.display(), %error, "failed to list the containers of a sandbox");
                    return Ok(());
                }
            }
        }
        self.images.retain_uses(&containers)?;
        let mut connected: BTreeSet<String> = {
            let sandboxes = self.sandboxes.lock();
            sandboxes.values().filter(|sandbox| !sandbox.record.stopped).map(|sandbox| sandbox.record.id.clone()).collect()
        };
        // The name of a sandbox's directory is its id.
        let unadopted = self.unadopted.lock().clone();
        connected.extend(unadopted.iter().filter_map(|path| Some(path.file_name()?.to_string_lossy().into_owned())));
        Ok(self.config.network.retain(&connected).await?)
    }

    /// Retries the sandboxes that [`Sandboxes::adopt_all`] could neither adopt nor remove.
    pub async fn retry_adoption(&self) {
        let unadopted = self.unadopted.lock().clone();
        for path in unadopted {
            match self.adopt_or_remove(&SandboxDir(path.clone())).await {
                Ok(()) => drop(self.unadopted.lock().remove(&path)),
                Err(error) => {
                    tracing::debug!(dir = %path.display(), %error, "failed to adopt or remove a sandbox again; retrying");
                }
            }
        }
    }

    fn dirs(&self) -> Result<Vec<SandboxDir>, RuntimeError> {
        let dir = self.config.data_dir.join("sandboxes");
        list_sandbox_dirs(&dir).map_err(RuntimeError::io_at("list", &dir))
    }

    async fn adopt_or_remove(&self, dir: &SandboxDir) -> Result<(), RuntimeError> {
        let record: Option<SandboxRecord> = state::load(&dir.record()).map_err(RuntimeError::io_at("read", &dir.record()))?;
        let Some(record) = record else {
            return remove_tree(&dir.0).map_err(RuntimeError::io_at("remove", &dir.0));
        };
        if !record.complete {
            tracing::info!(sandbox = record.id, "removing an incomplete sandbox");
            return self.destroy(dir, &record).await;
        }
        let records = sandbox::container_records(dir).map_err(RuntimeError::io_at("read", &dir.0))?;
        // `create_container` never returned the id of a container without a record.
        for name in sandbox::container_names(dir).map_err(RuntimeError::io_at("list", &dir.0))? {
            if !records.iter().any(|record| record.id == name) {
                remove_tree(&dir.container(&name).0).map_err(RuntimeError::io_at("remove", &dir.0))?;
            }
        }
        let sandbox = Arc::new(self.adopt(dir.clone(), record).await);
        if sandbox.is_alive() && !sandbox.record.config.host_network {
            let attachment = attachment(&sandbox.record, network_namespace(dir)?);
            if let Err(error) = self.config.network.adopt(&attachment).await {
                tracing::warn!(pod = attachment.pod.name, %error, "failed to take over the network of a running pod");
            }
        }
        self.containers.lock().extend(records.into_iter().map(|record| (record.id, sandbox.clone())));
        self.sandboxes.lock().insert(sandbox.record.id.clone(), sandbox);
        Ok(())
    }

    async fn adopt(&self, dir: SandboxDir, record: SandboxRecord) -> Sandbox {
        Sandbox::adopt(dir, record, self.events.clone(), self.config.clock.clone()).await
    }

    /// Ends the processes of a sandbox and removes its directory, its network and its uses of images.
    async fn destroy(&self, dir: &SandboxDir, record: &SandboxRecord) -> Result<(), RuntimeError> {
        sandbox::end_processes(dir, record).await.map_err(RuntimeError::io("stop the sandbox"))?;
        self.disconnect(record, None).await?;
        self.remove_files(dir).await
    }

    async fn remove_files(&self, dir: &SandboxDir) -> Result<(), RuntimeError> {
        for name in sandbox::container_names(dir).map_err(RuntimeError::io_at("list", &dir.0))? {
            self.images.remove_use(&name)?;
        }
        let path = dir.0.clone();
        blocking(move || remove_tree(&path)).await.map_err(RuntimeError::io_at("remove", &dir.0))
    }

    async fn disconnect(&self, record: &SandboxRecord, namespace: Option<File>) -> Result<(), RuntimeError> {
        if record.config.host_network {
            return Ok(());
        }
        Ok(self.config.network.detach(&attachment(record, namespace.as_ref().map(descriptor_for_others))).await?)
    }

    /// Gives the burstable class the sum of its pods' CPU shares.
    async fn update_class_shares(&self) {
        let sandboxes = self.all();
        let shares =
            pod_cgroup::burstable_shares(sandboxes.iter().map(|sandbox| &sandbox.record).filter(|record| !record.stopped));
        let root = self.config.cgroup_root.clone();
        if let Err(error) = blocking(move || pod_cgroup::set_class_shares(&root, shares)).await {
            tracing::warn!(%error, "failed to set the CPU shares of the QoS classes");
        }
    }
}

fn list_sandbox_dirs(dir: &std::path::Path) -> io::Result<Vec<SandboxDir>> {
    fs::read_dir(dir)?.map(|entry| Ok(SandboxDir(entry?.path()))).collect()
}

async fn save(dir: &SandboxDir, record: &SandboxRecord) -> Result<(), RuntimeError> {
    let path = dir.record();
    let record = record.clone();
    blocking(move || state::save(&path, &record)).await.map_err(RuntimeError::io_at("write into", &dir.0))
}

/// The network namespace of a sandbox whose shim runs. After the shim has exited, another process may have its number.
fn network_namespace(dir: &SandboxDir) -> Result<Option<PathBuf>, RuntimeError> {
    let shim: Option<ShimRecord> = state::load(&dir.shim_record()).map_err(RuntimeError::io_at("read", &dir.0))?;
    Ok(shim.map(|shim| PathBuf::from(format!("/proc/{}/ns/net", shim.process))))
}

fn attachment(record: &SandboxRecord, namespace: Option<PathBuf>) -> Attachment {
    Attachment {
        sandbox_id: record.id.clone(),
        pod: record.config.pod.clone(),
        namespace,
        port_mappings: record.config.port_mappings.clone(),
        bandwidth: record.config.bandwidth,
    }
}

/// Writes the files that the pod's containers mount as `/etc/hostname` and `/etc/resolv.conf`.
fn write_name_files(dir: &SandboxDir, record: &SandboxRecord) -> std::io::Result<()> {
    fs::write(dir.hostname(), format!("{}\n", record.config.hostname))?;
    if let Some(dns) = &record.config.dns {
        fs::write(dir.resolv_conf(), resolv_conf(dns))?;
    }
    Ok(())
}

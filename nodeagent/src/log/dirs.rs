//! Shows the logs where collectors look for them: in `/var/log/pods`, with a link to each in `/var/log/containers`.
//!
//! On a shared machine, `<data>/logs` takes the place of `/var/log`, also for hostPath volumes. Otherwise the files are in the
//! real `/var/log`, and each entry of `<data>/logs/pods` is a link to there. So the agent always knows which directories are its
//! own.

use std::{
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use trireme_containers::{
    files::remove_tree,
    runtime::{ContainerStatus, PodIdentity},
};

use super::rotation;
use crate::capacity::machine::Machine;

const VAR_LOG: &str = "/var/log";
/// The longest name of a file, without `.log`.
const MAX_LINK_STEM_BYTES: usize = 251;

pub struct LogDirs {
    own: PathBuf,
    /// What pods see as the node's `/var/log`.
    public: PathBuf,
}

/// None of the three parts has an underscore.
pub fn dir_name(pod: &PodIdentity) -> String {
    format!("{}_{}_{}", pod.namespace, pod.name, pod.uid)
}

impl LogDirs {
    pub fn new(data_dir: &Path, machine: Machine) -> Self {
        let own = data_dir.join("logs");
        Self { public: if machine == Machine::Own { VAR_LOG.into() } else { own.clone() }, own }
    }

    /// What pods see as the node's `/var/log`.
    pub fn root(&self) -> &Path {
        &self.public
    }

    /// The path on the machine for the path of a hostPath volume.
    pub fn host_path(&self, path: &Path) -> PathBuf {
        path.strip_prefix(VAR_LOG).map_or_else(|_| path.to_owned(), |rest| self.public.join(rest))
    }

    fn create_public_dirs(&self) -> io::Result<()> {
        fs::create_dir_all(self.public.join("pods"))?;
        fs::create_dir_all(self.public.join("containers"))
    }

    /// Creates the directories, and shows the logs of containers that an earlier agent has started.
    pub fn restore(&self, containers: &[ContainerStatus]) {
        warn_on_failure(self.create_public_dirs());
        for container in containers {
            self.add_pod(&container.pod);
            self.add_container(&container.pod, &container.name, container.attempt, &container.id);
        }
    }

    /// Must come before the pod's first container. If it fails, the logs stay in the data directory.
    pub fn add_pod(&self, pod: &PodIdentity) {
        let [own, public] = [&self.own, &self.public].map(|root| root.join("pods").join(dir_name(pod)));
        warn_on_failure(link_pod_dir(&self.own, &own, &public));
    }

    pub fn add_container(&self, pod: &PodIdentity, name: &str, attempt: u32, id: &str) {
        let target = format!("{VAR_LOG}/pods/{}/{name}/{attempt}.log", dir_name(pod));
        let link = self.link(pod, name, id);
        if fs::read_link(&link).ok().as_deref() != Some(Path::new(&target)) {
            warn_on_failure(remove_tree(&link).and_then(|()| symlink(target, &link)));
        }
    }

    /// Removes the logs of a container instance, and the link to them.
    pub fn remove_container(&self, container: &ContainerStatus) -> io::Result<()> {
        let link = self.link(&container.pod, &container.name, &container.id);
        // A name that was cut off may belong to a newer instance by now.
        let log = format!("{}/{}.log", container.name, container.attempt);
        if fs::read_link(&link).is_ok_and(|target| target.ends_with(log)) {
            warn_on_failure(fs::remove_file(link));
        }
        rotation::remove_all(&container.log_path)
    }

    /// Removes the logs in the directory with this name, and the links to them.
    ///
    /// # Errors
    /// If the disk fails. The entry in the data directory goes last, so the housekeeping will try again.
    pub fn remove_pod(&self, dir: &str) -> io::Result<()> {
        let targets = Path::new(VAR_LOG).join("pods").join(dir);
        for link in fs::read_dir(self.public.join("containers")).into_iter().flatten().flatten() {
            if fs::read_link(link.path()).is_ok_and(|target| target.starts_with(&targets)) {
                remove_tree(&link.path())?;
            }
        }
        let dirs = [&self.public, &self.own].map(|root| root.join("pods").join(dir));
        for dir in &dirs {
            if dir.symlink_metadata().is_ok() {
                remove_tree(dir)?;
            }
        }
        Ok(())
    }

    /// Removes the logs of all pods of this node.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove_all(&self) -> io::Result<()> {
        for entry in fs::read_dir(self.own.join("pods")).into_iter().flatten() {
            self.remove_pod(&entry?.file_name().to_string_lossy())?;
        }
        for name in ["pods", "containers"] {
            let _others_use_it = fs::remove_dir(self.public.join(name));
        }
        Ok(())
    }

    fn link(&self, pod: &PodIdentity, container: &str, id: &str) -> PathBuf {
        let stem = format!("{}_{}_{container}-{id}", pod.name, pod.namespace);
        self.public.join("containers").join(format!("{stem:.MAX_LINK_STEM_BYTES$}.log"))
    }
}

/// Creates a pod's public log directory, and makes the agent's own path a link to it.
fn link_pod_dir(own_root: &Path, own: &Path, public: &Path) -> io::Result<()> {
    fs::create_dir_all(public)?;
    if own == public || own.is_symlink() {
        return Ok(());
    }
    // The pod's logs are still in its own directory. Its containers keep writing to their open files.
    if own.exists() {
        fs::rename(own, public)?;
    }
    fs::create_dir_all(own_root.join("pods"))?;
    symlink(public, own)
}

/// Pods run and `kubectl logs` works anyway.
fn warn_on_failure(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "failed to update the logs in /var/log");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shared_machine_has_another_var_log() {
        for (machine, path, expected) in [
            (Machine::Own, "/var/log/pods", "/var/log/pods"),
            (Machine::Shared, "/var/log/", "/data/logs"),
            (Machine::Shared, "/var//log/pods", "/data/logs/pods"),
            (Machine::Shared, "/var/logs", "/var/logs"),
        ] {
            assert_eq!(LogDirs::new(Path::new("/data"), machine).host_path(Path::new(path)), Path::new(expected));
        }
    }

    #[test]
    fn logs_move_to_var_log_and_only_the_pods_own_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let logs = LogDirs { own: path("own"), public: path("public") };
        let pod = |name: &str| PodIdentity { namespace: "shop".to_owned(), name: name.to_owned(), uid: "u".to_owned() };
        fs::create_dir_all(path("own/pods/shop_web_u/c")).unwrap();
        fs::write(path("own/pods/shop_web_u/c/0.log"), "old").unwrap();
        logs.restore(&[]);
        for name in ["web", "web", &"long".repeat(50)] {
            logs.add_pod(&pod(name));
            logs.add_container(&pod(name), "c", 0, &name.repeat(2));
        }
        for root in ["own", "public"] {
            assert_eq!(fs::read_to_string(path(root).join("pods/shop_web_u/c/0.log")).unwrap(), "old");
        }
        let target = fs::read_link(path("public/containers/web_shop_c-webweb.log")).unwrap();
        assert_eq!(target, Path::new("/var/log/pods/shop_web_u/c/0.log"));
        logs.remove_pod("shop_web_u").unwrap();
        assert_eq!(["own/pods", "public/pods", "public/containers"].map(|name| path(name).read_dir().unwrap().count()), [1; 3]);
    }
}

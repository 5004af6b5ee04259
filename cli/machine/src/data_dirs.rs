//! Data directories of the user's choice, and moving a service's data to another one.

use std::{
    fs::{self, File},
    path::{Component, Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::json;
use trireme_output::say;
use trireme_transport::certificates::{create_private_dir, write_private};

use crate::{
    description::{Machine, Role},
    master_data, readiness,
    services::{self, Service, copy_into, remove, remove_or_empty},
    settings,
};

/// Marks a directory whose content is an unfinished copy.
const MARKER: &str = ".trireme-copy";
const LOST_AND_FOUND: &str = "lost+found";

#[derive(Clone, Debug, Args)]
pub struct DataDirFlags {
    /// The directory for the store of a master or a tie-breaker [default: /var/lib/trireme-master].
    #[arg(long, value_name = "DIR", value_parser = parse)]
    pub master_data_dir: Option<PathBuf>,
    /// The directory for a node's images, containers and volumes [default: /var/lib/trireme-node].
    #[arg(long, value_name = "DIR", value_parser = parse)]
    pub node_data_dir: Option<PathBuf>,
}

impl DataDirFlags {
    /// Fails for the directory of a service that `role` does not have.
    pub fn given(&self, role: Role) -> Result<Vec<(Service, PathBuf)>> {
        let mut given = Vec::new();
        for (service, directory) in [(Service::Master, &self.master_data_dir), (Service::Node, &self.node_data_dir)] {
            let Some(directory) = directory else { continue };
            let name = service.name();
            ensure!(
                role.services().contains(&service),
                "--{name}-data-dir: this machine is {}, without a {name}",
                role.in_words()
            );
            given.push((service, directory.clone()));
        }
        Ok(given)
    }
}

/// Parses the value of a flag. The path also appears in a systemd unit and in mount options, which give other characters a
/// meaning.
fn parse(text: &str) -> Result<PathBuf> {
    let path = Path::new(text);
    ensure!(
        path.is_absolute() && path.components().all(|part| part != Component::ParentDir),
        "expected an absolute path without `..`"
    );
    let is_plain = text.chars().all(|letter| letter.is_ascii_alphanumeric() || "/-_.".contains(letter));
    ensure!(is_plain, "the path may only have letters, digits, and the characters / - _ .");
    Ok(path.components().collect())
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    all.filter(|entry| !entry.ends_with(LOST_AND_FOUND) && !entry.ends_with(MARKER)).collect()
}

/// A node deletes what it does not know in its directory, so neither directory may contain the other.
pub fn check_apart(one: &Path, other: &Path) -> Result<()> {
    ensure!(
        !one.starts_with(other) && !other.starts_with(one),
        "{} and {} overlap; choose separate directories",
        one.display(),
        other.display()
    );
    Ok(())
}

/// Fails if a new node would share `directory` with other files. The volumes that `reset` has left may be there.
pub fn check_free_for_node(directory: &Path) -> Result<()> {
    let is_free = entries(directory).iter().all(|entry| entry.ends_with("pods"));
    ensure!(is_free, "{} is not empty, and a node needs a directory of its own; choose a new one inside it", directory.display());
    Ok(())
}

/// Stops the service, copies its data to `target`, starts it there, and deletes the old data. A node's pods are stopped.
///
/// The settings name the new directory only when the copy is on disk. From then on there is no way back: a master that returned
/// to its old directory would have lost entries of the log.
pub async fn relocate(service: Service, machine: &Machine, target: &Path) -> Result<()> {
    let source = service.data_dir();
    if source == target {
        return readiness::start(service, machine).await;
    }
    for other in machine.role.services() {
        check_apart(&other.data_dir(), target)?;
    }
    let is_unfinished_copy = target.join(MARKER).exists();
    ensure!(
        is_unfinished_copy || entries(target).is_empty(),
        "{} is not empty; choose an empty or a new directory",
        target.display()
    );
    create_private_dir(target)?;
    write_private(&target.join(MARKER), b"")?;

    say!("Moving the {}'s data to {}.", service.name(), target.display());
    service.stop().await?;
    if let Err(error) = copy(service, machine, &source, target).await {
        for entry in entries(target) {
            remove(entry)?;
        }
        service.start().await?;
        return Err(error.context(format!("the data stay in {}", source.display())));
    }
    let mut settings = settings::read(service)?;
    settings.insert("data-dir".to_owned(), json!(target));
    settings::write(service, &settings)?;
    remove(target.join(MARKER))?;
    readiness::start(service, machine).await.with_context(|| format!("the old data are still in {}", source.display()))?;
    match service {
        Service::Master => master_data::delete(&source),
        Service::Node => remove_or_empty(&source),
    }
}

async fn copy(service: Service, machine: &Machine, source: &Path, target: &Path) -> Result<()> {
    for entry in entries(target) {
        remove(entry)?;
    }
    let parts = match service {
        Service::Master => master_data::PARTS.iter().map(|part| source.join(part)).collect(),
        Service::Node => {
            services::stop_pods(&machine.name).await?;
            entries(source)
        }
    };
    copy_into(&parts, target).await?;
    nix::unistd::syncfs(File::open(target)?).with_context(|| format!("cannot sync {}", target.display()))
}

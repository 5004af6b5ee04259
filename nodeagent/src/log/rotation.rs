//! Rotates logs: renames a large log file, makes the runtime open a new one, and deletes the oldest files.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use jiff::Timestamp;
use trireme_containers::runtime::{ContainerState, ContainerStatus, Runtime, RuntimeError};

#[derive(Debug, thiserror::Error)]
enum RotationError {
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Reopen(RuntimeError),
}

/// Rotates the logs of running containers that are larger than `max_bytes`. Keeps `max_files` files of each log.
pub async fn rotate(runtime: &dyn Runtime, containers: &[ContainerStatus], max_bytes: u64, max_files: usize, now: Timestamp) {
    for container in containers.iter().filter(|container| container.state == ContainerState::Running) {
        let large = fs::metadata(&container.log_path).is_ok_and(|metadata| metadata.len() > max_bytes);
        if !large {
            continue;
        }
        if let Err(error) = rotate_one(runtime, container, max_files, now).await {
            let error = error.to_string();
            tracing::warn!(log = %container.log_path.display(), error, "failed to rotate a log; retrying later");
        }
    }
}

async fn rotate_one(
    runtime: &dyn Runtime,
    container: &ContainerStatus,
    max_files: usize,
    now: Timestamp,
) -> Result<(), RotationError> {
    let path = &container.log_path;
    // The current file and the next one count as well.
    remove_oldest(path, max_files.saturating_sub(2))?;
    let rotated = rotated_name(path, now);
    fs::rename(path, &rotated)?;
    if let Err(error) = runtime.reopen_log(&container.id).await {
        // The container still writes to the old file, so readers must find it under the old name.
        fs::rename(&rotated, path)?;
        return Err(RotationError::Reopen(error));
    }
    Ok(())
}

fn rotated_name(path: &Path, now: Timestamp) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(now.strftime(".%Y%m%d-%H%M%S.%6f").to_string());
    PathBuf::from(name)
}

/// The rotated files of a log, the oldest first.
///
/// # Errors
/// If the directory cannot be read.
pub fn rotated_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else { return Ok(Vec::new()) };
    let prefix = format!("{}.", name.to_string_lossy());
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

fn remove_oldest(path: &Path, keep: usize) -> io::Result<()> {
    let files = rotated_files(path)?;
    let surplus = files.len().saturating_sub(keep);
    for file in &files[..surplus] {
        fs::remove_file(file)?;
    }
    Ok(())
}

/// Removes all log files of a container instance.
///
/// # Errors
/// If a file cannot be removed.
pub fn remove_all(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    match remove_oldest(path, 0) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_files_stay() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        fs::write(&path, "now").unwrap();
        fs::write(dir.path().join("10.log"), "another instance").unwrap();
        for second in 0..5 {
            fs::write(rotated_name(&path, Timestamp::from_second(second).unwrap()), second.to_string()).unwrap();
        }
        remove_oldest(&path, 2).unwrap();
        let kept: Vec<String> = rotated_files(&path).unwrap().iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        assert_eq!(kept, ["3", "4"]);
        remove_all(&path).unwrap();
        remove_all(&path).unwrap();
        assert!(!path.exists() && rotated_files(&path).unwrap().is_empty());
        assert!(dir.path().join("10.log").exists());
    }
}

//! Asks a CRI runtime where its containers and images are, and which images are in use.

use std::{collections::HashSet, path::PathBuf};

use serde_json::Value;
use tonic::transport::Channel;

use super::{
    api::{self, image_service_client::ImageServiceClient, runtime_service_client::RuntimeServiceClient},
    call::{REQUEST_TIMEOUT, failed, with_timeout},
    convert,
};
use crate::{
    runtime::{ContainerLocation, ContainerStatus, Image, RuntimeError, StorageDirs},
    usage::{TreeUsage, container_cgroup},
};

/// The CRI's own statistics have no throttling, and cost the runtime a call to every shim. So the agent reads the cgroups, as the
/// kubelet does. containerd and CRI-O name the container's process in the verbose status.
pub async fn locate(mut runtime: RuntimeServiceClient<Channel>, id: &str) -> Option<(ContainerStatus, ContainerLocation)> {
    let request = api::ContainerStatusRequest { container_id: id.to_owned(), verbose: true };
    let response = runtime.container_status(with_timeout(request, REQUEST_TIMEOUT)).await.ok()?.into_inner();
    let info: Value = serde_json::from_str(response.info.get("info")?).ok()?;
    let process = u32::try_from(info["pid"].as_u64()?).ok()?;
    let cgroup = container_cgroup(&tokio::fs::read_to_string(format!("/proc/{process}/cgroup")).await.ok()?, id)?;
    let status = convert::container_status(info["sandboxID"].as_str()?.to_owned(), response.status?)?;
    Some((status, ContainerLocation { pod_cgroup: cgroup.parent()?.to_owned(), cgroup, process }))
}

pub async fn writable_layer(mut runtime: RuntimeServiceClient<Channel>, id: &str) -> Option<TreeUsage> {
    let request = api::ContainerStatsRequest { container_id: id.to_owned() };
    let layer = runtime.container_stats(with_timeout(request, REQUEST_TIMEOUT)).await.ok()?.into_inner().stats?.writable_layer?;
    Some(TreeUsage { bytes: layer.used_bytes?.value, inodes: layer.inodes_used.unwrap_or_default().value })
}

pub async fn storage_dirs(mut images: ImageServiceClient<Channel>) -> Option<StorageDirs> {
    let response = images.image_fs_info(with_timeout(api::ImageFsInfoRequest {}, REQUEST_TIMEOUT)).await.ok()?.into_inner();
    let images = first_mount_point(response.image_filesystems)?;
    Some(StorageDirs {
        writable_layers: first_mount_point(response.container_filesystems).unwrap_or_else(|| images.clone()),
        images,
    })
}

fn first_mount_point(list: Vec<api::FilesystemUsage>) -> Option<PathBuf> {
    Some(PathBuf::from(list.into_iter().next()?.fs_id?.mountpoint))
}

pub async fn removable_images(
    mut runtime: RuntimeServiceClient<Channel>,
    mut images: ImageServiceClient<Channel>,
) -> Result<Vec<Image>, RuntimeError> {
    let images = images.list_images(with_timeout(api::ListImagesRequest { filter: None }, REQUEST_TIMEOUT)).await;
    let images = images.map_err(failed("images", REQUEST_TIMEOUT))?.into_inner().images;
    // No filter: the containers of the socket's other users count too.
    let containers = runtime.list_containers(with_timeout(api::ListContainersRequest { filter: None }, REQUEST_TIMEOUT)).await;
    let containers = containers.map_err(failed("containers", REQUEST_TIMEOUT))?.into_inner().containers;
    // containerd gives the image's id, and CRI-O its name by digest.
    let used: HashSet<String> = containers.into_iter().map(|container| container.image_ref).collect();
    Ok(images.into_iter().filter(|image| !image.pinned).map(convert::image).filter(|image| !is_used(&used, image)).collect())
}

fn is_used(used: &HashSet<String>, image: &Image) -> bool {
    image.references.iter().chain([&image.id]).any(|name| used.contains(name))
}

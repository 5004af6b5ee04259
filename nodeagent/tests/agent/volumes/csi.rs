//! Tests that the node deletes and unmounts nothing that belongs to a CSI driver. The driver runs in the test's process.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use nix::mount::{MsFlags, mount, umount};
use parking_lot::Mutex;
use serde_json::json;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Response, Status, transport::Server};
use trireme_nodeagent::drivers::{
    api::{
        csi::{self, node_server::NodeServer, node_service_capability},
        registration::{
            InfoRequest, PluginInfo, RegistrationStatus, RegistrationStatusResponse,
            registration_server::{Registration, RegistrationServer},
        },
    },
    socket,
};

use crate::volumes::node::{Node, claim, pod_path, script};

const DRIVER: &str = "disks.example.com";

type Reply<T> = Result<Response<T>, Status>;
/// Gets the name of a call and the path in its request.
type Behavior = fn(&str, &Path) -> Result<(), Status>;

#[derive(Clone)]
struct Driver {
    behavior: Behavior,
    socket: PathBuf,
    calls: Arc<Mutex<Vec<(&'static str, PathBuf)>>>,
}

impl Driver {
    /// Also adds the claim `data` with a volume of this driver.
    async fn start(node: &Node, behavior: Behavior) -> (Self, AbortOnDropHandle<()>) {
        let registry = node.path("agent/plugins_registry");
        fs::create_dir_all(&registry).unwrap();
        let driver = Self { behavior, socket: registry.join("disks.sock"), calls: Arc::default() };
        let incoming = UnixListenerStream::new(socket::listen(&driver.socket).unwrap());
        let services =
            Server::builder().add_service(RegistrationServer::new(driver.clone())).add_service(NodeServer::new(driver.clone()));
        let server = tokio::spawn(async { services.serve_with_incoming(incoming).await.unwrap() });
        node.api.add(json!({ "kind": "CSIDriver", "metadata": { "name": DRIVER }, "spec": { "attachRequired": false } }));
        node.bind("data", json!({ "csi": { "driver": DRIVER, "volumeHandle": "disk" } }));
        node.api.until("the driver has registered", |_| driver.count("register") > 0).await;
        (driver, AbortOnDropHandle::new(server))
    }

    fn handle<T: Default>(&self, call: &'static str, path: &str) -> Reply<T> {
        let outcome = (self.behavior)(call, Path::new(path));
        self.calls.lock().push((call, path.into()));
        outcome.map(|()| Response::new(T::default()))
    }

    fn count(&self, call: &str) -> usize {
        self.calls.lock().iter().filter(|(name, _)| *name == call).count()
    }

    fn path_of(&self, call: &str) -> PathBuf {
        self.calls.lock().iter().find(|(name, _)| *name == call).unwrap().1.clone()
    }
}

#[tonic::async_trait]
impl Registration for Driver {
    async fn get_info(&self, _: Request<InfoRequest>) -> Reply<PluginInfo> {
        Ok(Response::new(PluginInfo {
            r#type: "CSIPlugin".to_owned(),
            name: DRIVER.to_owned(),
            endpoint: self.socket.display().to_string(),
            supported_versions: vec!["1.0.0".to_owned()],
        }))
    }

    async fn notify_registration_status(&self, status: Request<RegistrationStatus>) -> Reply<RegistrationStatusResponse> {
        self.handle(if status.get_ref().plugin_registered { "register" } else { "refuse" }, "")
    }
}

#[tonic::async_trait]
impl csi::node_server::Node for Driver {
    async fn node_get_info(&self, _: Request<csi::NodeGetInfoRequest>) -> Reply<csi::NodeGetInfoResponse> {
        Ok(Response::new(csi::NodeGetInfoResponse { node_id: "n1".to_owned(), ..Default::default() }))
    }

    async fn node_get_capabilities(
        &self,
        _: Request<csi::NodeGetCapabilitiesRequest>,
    ) -> Reply<csi::NodeGetCapabilitiesResponse> {
        let staging = node_service_capability::Rpc { r#type: node_service_capability::rpc::Type::StageUnstageVolume.into() };
        let capabilities = vec![csi::NodeServiceCapability { rpc: Some(staging) }];
        Ok(Response::new(csi::NodeGetCapabilitiesResponse { capabilities }))
    }

    async fn node_stage_volume(&self, request: Request<csi::NodeStageVolumeRequest>) -> Reply<csi::NodeStageVolumeResponse> {
        self.handle("stage", &request.get_ref().staging_target_path)
    }

    async fn node_unstage_volume(
        &self,
        request: Request<csi::NodeUnstageVolumeRequest>,
    ) -> Reply<csi::NodeUnstageVolumeResponse> {
        self.handle("unstage", &request.get_ref().staging_target_path)
    }

    async fn node_publish_volume(
        &self,
        request: Request<csi::NodePublishVolumeRequest>,
    ) -> Reply<csi::NodePublishVolumeResponse> {
        if !request.metadata().contains_key("grpc-timeout") {
            return Err(Status::invalid_argument("the call has no deadline"));
        }
        self.handle("publish", &request.get_ref().target_path)
    }

    async fn node_unpublish_volume(
        &self,
        request: Request<csi::NodeUnpublishVolumeRequest>,
    ) -> Reply<csi::NodeUnpublishVolumeResponse> {
        self.handle("unpublish", &request.get_ref().target_path)
    }

    async fn node_get_volume_stats(&self, _: Request<csi::NodeGetVolumeStatsRequest>) -> Reply<csi::NodeGetVolumeStatsResponse> {
        Err(Status::unimplemented("no statistics"))
    }

    async fn node_expand_volume(&self, _: Request<csi::NodeExpandVolumeRequest>) -> Reply<csi::NodeExpandVolumeResponse> {
        Err(Status::unimplemented("no expansion"))
    }
}

#[tokio::test]
async fn files_that_a_pod_wrote_without_a_mount_stay_until_they_are_rescued() {
    let mut node = Node::new().await;
    let (driver, _server) = Driver::start(&node, |call, path| match call {
        "publish" => Ok(fs::create_dir_all(path)?),
        _ => Ok(()),
    })
    .await;
    node.add("Pod", "writer", json!({ "spec": script(claim("data"), "echo paid > /data/ledger") }));
    node.api.until("the refusal", |_| node.event("writer", "FailedUnmount").is_some()).await;
    let event = node.event("writer", "FailedUnmount").unwrap();
    assert!(event.contains("kubernetes.io~csi/data/mount: it is not empty"), "{event}");

    let ledger = driver.path_of("publish").join("ledger");
    assert_eq!(fs::read_to_string(&ledger).unwrap(), "paid\n");
    fs::remove_file(ledger).unwrap();
    node.api.delete_gracefully(&pod_path("writer"), 1);
    node.api.until_gone(&pod_path("writer")).await;
    node.finish().await;
}

#[tokio::test]
async fn the_start_of_a_long_error_reaches_the_event() {
    let mut node = Node::new().await;
    let (_driver, _server) = Driver::start(&node, |call, _| match call {
        "stage" => Err(Status::internal("bad block; ".repeat(5000))),
        _ => Ok(()),
    })
    .await;
    let event = node.run("reader", script(claim("data"), "true")).await;
    assert!(event.contains("code = Internal desc = bad block; bad block;"), "{event}");
    node.finish().await;
}

#[tokio::test]
async fn a_failed_stage_leaves_the_files_of_the_driver() {
    let mut node = Node::new().await;
    let (driver, _server) = Driver::start(&node, |call, path| match call {
        "stage" => {
            fs::write(path.join("notes"), "device 7")?;
            Err(Status::internal("no disk"))
        }
        _ => Ok(()),
    })
    .await;
    assert!(node.run("reader", script(claim("data"), "true")).await.ends_with("no disk"));
    assert!(driver.path_of("stage").join("notes").exists());
    node.finish().await;
}

#[tokio::test]
async fn a_publish_that_mounts_and_fails_is_undone_by_the_driver_and_stages_once() {
    let mut node = Node::new().await;
    let (driver, _server) = Driver::start(&node, |call, path| match call {
        "publish" => {
            if fs::create_dir(path).is_ok() {
                mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
            }
            Err(Status::internal("half done"))
        }
        "unpublish" => umount(path).map_err(|error| Status::internal(error.to_string())),
        _ => Ok(()),
    })
    .await;
    node.add("Pod", "reader", json!({ "spec": script(claim("data"), "true") }));
    node.api.until("a second attempt", |_| driver.count("publish") >= 2).await;
    node.api.delete_gracefully(&pod_path("reader"), 1);
    node.api.until_gone(&pod_path("reader")).await;

    let calls: Vec<&str> = driver.calls.lock().iter().map(|(call, _)| *call).collect();
    assert!(calls.ends_with(&["publish", "unpublish", "unstage"]), "{calls:?}");
    assert_eq!(driver.count("stage"), 1);
    node.finish().await;
}

/// Publishes a volume as a tmpfs.
fn in_memory(call: &str, path: &Path) -> Result<(), Status> {
    match call {
        "publish" if fs::create_dir(path).is_ok() => {
            mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
        }
        "unpublish" => umount(path).unwrap(),
        _ => {}
    }
    Ok(())
}

#[tokio::test]
async fn a_pod_is_deleted_although_its_volume_cannot_be_unstaged() {
    static IS_BROKEN: AtomicBool = AtomicBool::new(true);
    let mut node = Node::new().await;
    let (driver, _server) = Driver::start(&node, |call, path| match call {
        "unstage" if IS_BROKEN.load(Ordering::Relaxed) => Err(Status::invalid_argument("broken")),
        _ => in_memory(call, path),
    })
    .await;
    node.keep_running("first", claim("data")).await;
    node.api.delete_gracefully(&pod_path("first"), 1);
    node.api.until_gone(&pod_path("first")).await;
    assert_eq!(driver.count("unpublish"), 1);

    IS_BROKEN.store(false, Ordering::Relaxed);
    let pods = node.path("agent/pods");
    node.api.until("the volume is unstaged", |_| fs::read_dir(&pods).unwrap().next().is_none()).await;
    node.finish().await;
}

#[tokio::test]
async fn a_restarted_agent_stages_and_publishes_once_more() {
    let mut node = Node::new().await;
    let (driver, _server) = Driver::start(&node, in_memory).await;
    tokio::join!(node.keep_running("first", claim("data")), node.keep_running("second", claim("data")));
    node.stop().await;
    node.start();
    node.api.until("both pods have the volume again", |_| driver.count("publish") == 4).await;
    assert_eq!(node.event("first", "FailedMount"), None);
    for name in ["first", "second"] {
        node.api.delete_gracefully(&pod_path(name), 1);
        node.api.until_gone(&pod_path(name)).await;
    }
    assert_eq!(["stage", "publish", "unpublish", "unstage"].map(|call| driver.count(call)), [2, 4, 2, 1]);
    node.finish().await;
}

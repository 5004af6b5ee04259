//! A sandbox in which tests run scripts.

use std::path::{Path, PathBuf};

use trireme_containers::{
    embedded::EmbeddedRuntime,
    image::build::{ImageBuilder, busybox_image},
    runtime::{ContainerConfig, Mount, Runtime, SandboxConfig},
    testing::{RuntimeFixture, busybox, exited, log_of, start},
};

pub struct Pod {
    pub fixture: RuntimeFixture,
    pub runtime: EmbeddedRuntime,
    pub config: SandboxConfig,
    pub sandbox: String,
}

impl Pod {
    pub async fn new() -> Pod {
        Pod::with(|_| {}).await
    }

    pub async fn with(change: impl FnOnce(&mut SandboxConfig)) -> Pod {
        let fixture = RuntimeFixture::without_network();
        let runtime = fixture.open_with_image().await;
        let mut config = fixture.sandbox("web");
        change(&mut config);
        let sandbox = runtime.run_sandbox(&config).await.unwrap();
        Pod { fixture, runtime, config, sandbox }
    }

    /// Loads busybox with more layers or settings, and returns the image's name.
    pub async fn image(&self, change: impl FnOnce(ImageBuilder) -> ImageBuilder) -> String {
        let name = format!("localhost/changed:{}", uuid::Uuid::new_v4().simple());
        let archive = self.fixture.dir.path().join("changed.tar");
        change(busybox_image(&busybox()).unwrap()).write_docker_archive(&archive, &name).unwrap();
        self.runtime.load_image(&archive, &name).await.unwrap();
        name
    }

    /// A new directory on the node.
    pub fn dir(&self, name: &str) -> PathBuf {
        let dir = self.fixture.dir.path().join(name);
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    pub async fn start(&self, container: &ContainerConfig) -> String {
        start(&self.runtime, &self.sandbox, &self.config, container).await
    }

    /// Runs the container to its end, and returns its log.
    pub async fn run(&self, container: &ContainerConfig) -> String {
        let status = exited(&self.runtime, &self.start(container).await).await;
        let log = log_of(&status);
        std::fs::remove_file(&status.log_path).unwrap();
        log
    }

    pub async fn failure(&self, container: &ContainerConfig) -> String {
        match self.runtime.create_container(&self.sandbox, &self.config, container).await {
            Ok(id) => self.runtime.start_container(&id).await.unwrap_err().to_string(),
            Err(error) => error.to_string(),
        }
    }

    pub async fn end(self) {
        self.runtime.remove_sandbox(&self.sandbox).await.unwrap();
        assert_eq!(self.fixture.leftovers(), Vec::<String>::new());
    }
}

pub fn mount(host_path: impl AsRef<Path>, container_path: &str) -> Mount {
    Mount { host_path: host_path.as_ref().to_owned(), container_path: container_path.into(), ..Mount::default() }
}

/// A tmpfs on the node, until this is dropped.
pub struct Tmpfs(pub PathBuf);

impl Tmpfs {
    pub fn at(dir: PathBuf) -> Tmpfs {
        std::fs::create_dir_all(&dir).unwrap();
        nix::mount::mount(Some("test"), &dir, Some("tmpfs"), nix::mount::MsFlags::empty(), None::<&str>).unwrap();
        Tmpfs(dir)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

//! Tests what a sandbox sees of the agent and of other pods.

use trireme_containers::{
    mounts::unmount_under,
    runtime::{Mount, MountPropagation, Runtime},
    testing::{RuntimeFixture, container, exited, log_of, start},
};
use trireme_nodeagent::volume::{ownership::Access, shared_mount, tmpfs};

#[tokio::test]
async fn containers_cannot_access_the_agents_program_or_volumes_of_other_pods() {
    let fixture = RuntimeFixture::without_network();
    let pods = fixture.dir.path().canonicalize().unwrap().join("pods");
    shared_mount::share(&pods).unwrap();
    let runtime = fixture.open_with_image().await;
    let volume = |pod: &str, name: &str| {
        let dir = pods.join(pod).join(name);
        std::fs::create_dir_all(&dir).unwrap();
        tmpfs::ensure(&dir, Access { mode: 0o755, group: None }, None).unwrap();
        std::fs::write(dir.join("file"), format!("{name} of {pod}")).unwrap();
        dir
    };
    let mut sandboxes = Vec::new();
    for pod in ["one", "two"] {
        volume(pod, "early");
        let mut config = fixture.sandbox(pod);
        config.volumes_directory = Some(pods.join(pod));
        sandboxes.push((runtime.run_sandbox(&config).await.unwrap(), config));
    }
    for pod in ["one", "two"] {
        volume(pod, "late");
    }
    for (sandbox, config) in &sandboxes {
        let dir = fixture.dir.path().join("runtime/sandboxes").join(sandbox);
        let shim: serde_json::Value = serde_json::from_slice(&std::fs::read(dir.join("shim.json")).unwrap()).unwrap();
        let process = std::path::Path::new("/proc").join(shim["process"].to_string());
        let mounts = std::fs::read_to_string(process.join("mountinfo")).unwrap();
        let (own, other) = if config.hostname == "one" { ("pods/one/", "pods/two") } else { ("pods/two/", "pods/one") };
        assert_eq!((mounts.matches(own).count(), mounts.matches(other).count()), (2, 0), "{mounts}");
        let program = nix::sys::statvfs::statvfs(&process.join("exe")).unwrap();
        assert!(program.flags().contains(nix::sys::statvfs::FsFlags::ST_RDONLY));

        let mut wanted = container("main", "cat /early/file /late/file");
        wanted.mounts = ["early", "late"]
            .map(|name| Mount {
                host_path: pods.join(&config.hostname).join(name),
                container_path: format!("/{name}").into(),
                read_only: true,
                propagation: MountPropagation::Private,
                ..Mount::default()
            })
            .into();
        let id = start(&runtime, sandbox, config, &wanted).await;
        let log = log_of(&exited(&runtime, &id).await);
        assert_eq!(log, format!("early of {0}late of {0}\n", config.hostname));
    }
    for (sandbox, _) in &sandboxes {
        runtime.remove_sandbox(sandbox).await.unwrap();
    }
    unmount_under(&pods).unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

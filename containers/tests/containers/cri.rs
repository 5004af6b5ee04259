//! Tests the CRI runtime with a containerd that the test starts. Needs root and the packages containerd and busybox-static.

use std::time::Duration;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use trireme_containers::{
    cri::CriRuntime,
    mounts::unmount_under,
    runtime::{
        BlockDevice, ContainerState, ContainerStatus, HostDevice, ImageFailure, Runtime, RuntimeError, SandboxConfig,
        SandboxState, StreamOptions,
    },
    testing::{
        IMAGE, RuntimeFixture, container,
        containerd::{Containerd, owner},
        words,
    },
    usage::Cgroups,
};
use trireme_transport::streams::{Reader, TerminalSize};

async fn status(runtime: &CriRuntime, id: &str) -> ContainerStatus {
    runtime.list_containers().await.unwrap().into_iter().find(|status| status.id == id).expect("the container is listed")
}

/// containerd writes the log beside the attached streams, and may be behind them.
async fn log_up_to(container: &ContainerStatus, last_line: &str) -> String {
    for _ in 0..400 {
        let log = std::fs::read_to_string(&container.log_path).unwrap();
        if log.contains(&format!(" stdout F {last_line}\n")) {
            return log;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{} has no line {last_line:?}", container.log_path.display())
}

async fn read(stream: Option<Reader>) -> String {
    let mut text = String::new();
    let read = tokio::time::timeout(Duration::from_secs(30), stream.unwrap().read_to_string(&mut text)).await;
    read.expect("the stream ends").unwrap();
    text
}

/// Checks commands, attachments and connections to ports in a pod on this machine's network. `target` is one of its containers.
async fn check_streams(runtime: &CriRuntime, sandbox: &str, config: &SandboxConfig, target: &str) {
    let all = StreamOptions { stdin: true, stdout: true, stderr: true, tty: false };
    let mut cat = runtime.exec(target, &words(&["sh", "-c", "cat; echo no >&2; exit 3"]), all).await.unwrap();
    let mut stdin = cat.stdin.take().unwrap();
    stdin.write_all(b"hello\n").await.unwrap();
    stdin.shutdown().await.unwrap();
    let (output, errors, code) = tokio::join!(read(cat.stdout), read(cat.stderr), cat.exit);
    assert_eq!((output.as_str(), errors.as_str(), code.unwrap()), ("hello\n", "no\n", 3));

    let script = "until [ \"$(stty size 2>/dev/null)\" = '40 100' ]; do sleep 0.05; done; echo sized";
    let terminal = runtime.exec(target, &words(&["sh", "-c", script]), StreamOptions { tty: true, ..all }).await.unwrap();
    terminal.resize.as_ref().unwrap().send(TerminalSize { width: 100, height: 40 }).await.unwrap();
    assert_eq!(read(terminal.stdout).await, "sized\r\n");
    let missing = runtime.exec(target, &words(&["no-such-command"]), all).await.unwrap().exit.await.unwrap_err().to_string();
    assert!(missing.contains("\"no-such-command\": executable file not found in $PATH"), "{missing}");

    // A debugging container, with the processes of the other one. Only process 1 is looked at: the children of that shell have
    // its command line too, until they have started their own program.
    let script =
        "while echo waiting; do sleep 0.05; done & read go; kill $!; wait; grep -c 'hello $WH[O]' /proc/1/cmdline; cat; echo end";
    let mut wanted = container("debug", script);
    (wanted.stdin, wanted.stdin_once, wanted.target_container) = (true, true, Some(target.to_owned()));
    let id = runtime.create_container(sandbox, config, &wanted).await.unwrap();
    runtime.start_container(&id).await.unwrap();
    let mut user = runtime.attach(&id, all).await.unwrap();
    // containerd passes on input before it has attached the output.
    user.stdout.as_mut().unwrap().read_u8().await.unwrap();
    let mut stdin = user.stdin.take().unwrap();
    stdin.write_all(b"go\ntyped\n").await.unwrap();
    stdin.shutdown().await.unwrap();
    let output = read(user.stdout).await;
    assert!(output.ends_with("typed\nend\n"), "{output}");
    user.exit.await.unwrap();
    let log = log_up_to(&status(runtime, &id).await, "end").await;
    assert!(log.contains(" stdout F 1\n") && log.contains(" stdout F typed\n"), "{log}");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut line = [0; 6];
        stream.read_exact(&mut line).await.unwrap();
        stream.write_all(&line).await.unwrap();
    };
    let ask = async {
        let mut connection = runtime.dial(sandbox, port).await.unwrap();
        connection.writer.write_all(b"hello\n").await.unwrap();
        read(Some(connection.reader)).await
    };
    assert_eq!(tokio::join!(ask, serve).0, "hello\n");
    drop(listener);
    let mut refused = runtime.dial(sandbox, port).await.unwrap();
    let refused = refused.reader.read_u8().await.unwrap_err().to_string();
    assert!(refused.contains("refused"), "{refused}");
}

async fn check_usage(runtime: &CriRuntime, config: &SandboxConfig, id: &str) {
    assert_eq!(runtime.running_container_ids().await.unwrap(), [id]);
    let (status, location) = runtime.locate_container(id).await.unwrap();
    assert_eq!((status.name.as_str(), location.pod_cgroup.to_str()), ("main", Some(config.cgroup_parent.as_str())));
    let cgroups = Cgroups::of_machine();
    assert!(cgroups.cpu_ns(&location.cgroup) > Some(0) && cgroups.memory(&location.cgroup).unwrap().working_set_bytes > 0);
    assert!(runtime.writable_layer(id).await.is_some());
    assert!(runtime.storage_dirs().await.unwrap().images.is_dir());
}

/// Only newer versions of containerd pin their pause image, so other images may be listed too.
async fn is_removable(runtime: &CriRuntime) -> bool {
    runtime.removable_images().await.unwrap().iter().any(|image| image.references.iter().any(|name| name == IMAGE))
}

async fn check_image_mount(runtime: &CriRuntime, target: &std::path::Path) {
    let image = runtime.image(IMAGE).await.unwrap().unwrap();
    std::fs::create_dir(target).unwrap();
    // The second time is after a restart of the machine.
    for _ in 0..2 {
        runtime.mount_image(&image.id, target).unwrap();
        let found = (target.join("bin/busybox").exists(), std::fs::write(target.join("new"), "").is_ok());
        unmount_under(target).unwrap();
        assert_eq!(found, (true, false));
    }
}

#[tokio::test]
async fn containerd_runs_a_pod() {
    let fixture = RuntimeFixture::without_network();
    let dir = fixture.dir.path();
    let socket = dir.join("containerd.sock");
    assert!(matches!(CriRuntime::connect(&socket, owner("node-1")).await, Err(RuntimeError::Unavailable(_))));
    let containerd = Containerd::start(dir, &socket, IMAGE).await;
    let runtime = containerd.connect("node-1").await;
    assert_eq!(runtime.version().await.unwrap().name, "containerd");

    assert!(runtime.image("localhost/nothing:here").await.unwrap().is_none());
    let refused = runtime.pull_image("Not A Name", &[]).await;
    assert!(matches!(refused, Err(RuntimeError::Image { reason: ImageFailure::InvalidName, .. })), "{refused:?}");

    check_image_mount(&runtime, &dir.join("volume")).await;

    let mut config = fixture.sandbox("web");
    config.host_network = true;
    config.cgroup_parent = format!("{}/podweb", fixture.cgroup.display());
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let sandboxes = runtime.list_sandboxes().await.unwrap();
    assert_eq!((sandboxes.len(), sandboxes[0].state, &sandboxes[0].pod), (1, SandboxState::Ready, &config.pod));

    let mut wanted = container("main", "trap 'exit 7' TERM; echo hello $WHO; while true; do sleep 0.1; done");
    wanted.environment = vec![("WHO".to_owned(), "world".to_owned())];
    wanted.devices = vec![BlockDevice { host_path: "/dev/zero".into(), container_path: "/dev/disk".into(), read_only: true }];
    wanted.host_devices =
        vec![HostDevice { host_path: "/dev/zero".into(), container_path: "/dev/widget".into(), permissions: "r".to_owned() }];
    wanted.security.run_as_group = Some(4242);
    let id = runtime.create_container(&sandbox, &config, &wanted).await.unwrap();
    assert_eq!(status(&runtime, &id).await.state, ContainerState::Created);
    runtime.start_container(&id).await.unwrap();
    let neighbour = containerd.connect("node-2").await;
    assert!(neighbour.list_sandboxes().await.unwrap().is_empty(), "another node on the socket does not see the pod");
    assert!(neighbour.list_containers().await.unwrap().is_empty());
    let output = runtime.run_command(&id, &words(&["sh", "-c", "echo $WHO; exit 3"]), Duration::from_secs(10)).await.unwrap();
    assert_eq!((output.exit_code, output.stdout.as_slice()), (3, &b"world\n"[..]));
    let groups = runtime.run_command(&id, &words(&["id", "-g"]), Duration::from_secs(10)).await.unwrap();
    assert_eq!(groups.stdout, b"4242\n");
    let device = runtime.run_command(&id, &words(&["head", "-c1", "/dev/disk"]), Duration::from_secs(10)).await.unwrap();
    assert_eq!(device.stdout, [0]);
    let widget = runtime.run_command(&id, &words(&["head", "-c1", "/dev/widget"]), Duration::from_secs(10)).await.unwrap();
    assert_eq!(widget.stdout, [0]);
    let slow = runtime.run_command(&id, &words(&["sleep", "1000"]), Duration::from_secs(1)).await;
    assert!(matches!(slow, Err(RuntimeError::Timeout(..))), "{slow:?}");

    check_usage(&runtime, &config, &id).await;
    wanted.resources.memory_limit_bytes = Some(96 << 20);
    runtime.resize(&sandbox, config.resources, &[(id.clone(), wanted.resources.clone())]).await.unwrap();
    let cgroup = runtime.locate_container(&id).await.unwrap().1.cgroup;
    assert_eq!(Cgroups::of_machine().memory(&cgroup).unwrap().limit_bytes, Some(96 << 20));
    assert!(!is_removable(&neighbour).await, "the other node uses the image");
    check_streams(&runtime, &sandbox, &config, &id).await;
    let watched = tokio::time::timeout(Duration::from_secs(30), async {
        tokio::join!(runtime.next_event(), async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            runtime.stop_container(&id, Duration::from_secs(20)).await.unwrap();
        })
    });
    assert_eq!(watched.await.expect("the stop sends an event").0.pod, config.pod);
    let ended = status(&runtime, &id).await;
    assert_eq!((ended.state, ended.exit_code, &ended.pod), (ContainerState::Exited, 7, &config.pod));
    let log = std::fs::read_to_string(&ended.log_path).unwrap();
    assert!(log.contains(" stdout F hello world\n"), "{log}");

    runtime.remove_container(&id).await.unwrap();
    runtime.remove_container(&id).await.unwrap();
    runtime.remove_sandbox(&sandbox).await.unwrap();
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
    assert!(is_removable(&neighbour).await);
    runtime.remove_image(IMAGE).await.unwrap();
}

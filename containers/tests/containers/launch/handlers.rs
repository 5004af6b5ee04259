//! Pods whose RuntimeClass names another OCI runtime.

use std::time::Duration;

use tokio::io::AsyncReadExt;
use trireme_containers::{
    runtime::{Runtime, SeccompProfile, StreamOptions},
    testing::{RuntimeFixture, cgroup_file, container, exited, log_of, words},
};

use crate::launch::{mounts::check_propagation, pod::Pod};

async fn check_handler(handler: &str) {
    let pod = Pod::with(|config| config.runtime_handler = handler.to_owned()).await;
    let mut wanted = container(
        "main",
        "trap 'exit 3' TERM; hostname; id -u; grep Seccomp: /proc/1/status; touch /tmp/ready; sleep 1000 & wait",
    );
    wanted.security.run_as_user = Some(1000);
    wanted.security.seccomp = SeccompProfile::RuntimeDefault;
    wanted.resources.memory_limit_bytes = Some(64 << 20);
    let id = pod.start(&wanted).await;
    let state = pod.fixture.dir.path().join(format!("runtime/sandboxes/{}/handler/{id}", pod.sandbox));
    assert!(state.exists(), "{handler} has started the container");
    let cgroup = pod.runtime.locate_container(&id).await.unwrap().1.cgroup;
    let limit = cgroup_file(&cgroup, "memory.limit_in_bytes").or_else(|| cgroup_file(&cgroup, "memory.max"));
    assert_eq!(limit.as_deref(), Some("67108864"));

    let script = words(&["sh", "-c", "until test -e /tmp/ready; do sleep 0.05; done; id -u; exit 5"]);
    let output = pod.runtime.run_command(&id, &script, Duration::from_secs(30)).await.unwrap();
    assert_eq!((output.exit_code, output.stdout.as_slice()), (5, b"1000\n".as_slice()));
    let with_terminal = StreamOptions { stdout: true, tty: true, ..StreamOptions::default() };
    let mut process = pod.runtime.exec(&id, &words(&["tty"]), with_terminal).await.unwrap();
    let mut terminal = String::new();
    process.stdout.take().unwrap().read_to_string(&mut terminal).await.unwrap();
    assert_eq!(terminal, "/dev/pts/0\r\n");

    pod.runtime.stop_container(&id, Duration::from_secs(30)).await.unwrap();
    let ended = exited(&pod.runtime, &id).await;
    assert_eq!((ended.exit_code, log_of(&ended).as_str()), (3, "web\n1000\nSeccomp:\t2\n"));
    assert!(!state.exists());

    wanted.command = words(&["missing"]);
    let failure = pod.failure(&wanted).await;
    assert!(failure.contains(handler) && failure.contains("not found in $PATH"), "{failure}");
    check_propagation(&pod).await;
    pod.end().await;
}

#[tokio::test]
async fn runc_runs_a_pod() {
    check_handler("runc").await;
}

#[tokio::test]
async fn crun_runs_a_pod() {
    check_handler("crun").await;
}

#[tokio::test]
async fn an_unknown_handler_is_refused() {
    let fixture = RuntimeFixture::without_network();
    let mut config = fixture.sandbox("web");
    config.runtime_handler = "runsc".to_owned();
    let refusal = fixture.open().await.run_sandbox(&config).await.unwrap_err().to_string();
    assert!(refusal.starts_with("no runtime for \"runsc\" is configured"), "{refusal}");
}

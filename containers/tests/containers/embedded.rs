//! Runs real containers with the embedded runtime. Needs root and the package busybox-static.

use std::time::Duration;

use trireme_containers::{
    runtime::{ContainerSecurity, ContainerState, PodResources, Runtime, RuntimeError, SandboxState, SeccompProfile},
    testing::{IMAGE, RuntimeFixture, cgroup_file, container, exited, log_of, start, status, words},
};

#[tokio::test]
async fn a_container_writes_its_log_and_reports_its_exit_code() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("web");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let id = start(&runtime, &sandbox, &config, &container("main", "echo hello; echo oops >&2; hostname; exit 7")).await;
    let ended = exited(&runtime, &id).await;
    assert_eq!((ended.exit_code, ended.signal, ended.reason.as_str()), (7, 0, "Error"));
    assert!(ended.started_at.unwrap() <= ended.finished_at.unwrap());
    let log = std::fs::read_to_string(&ended.log_path).unwrap();
    assert!(log.contains(" stdout F hello\n") && log.contains(" stderr F oops\n"), "{log}");
    assert!(log.contains(" stdout F web\n"), "the pod's hostname: {log}");

    let ok = start(&runtime, &sandbox, &config, &container("ok", "true")).await;
    assert_eq!(exited(&runtime, &ok).await.reason, "Completed");

    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert!(runtime.list_containers().await.unwrap().is_empty());
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn exec_runs_commands_and_kills_those_that_time_out() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("exec");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let mut wanted = container("main", "trap 'exit 0' TERM; echo ready > /tmp/here; while true; do sleep 0.1; done");
    wanted.environment = vec![("GREETING".to_owned(), "hi there".to_owned())];
    wanted.working_directory = Some("/made/for/this".to_owned());
    let id = start(&runtime, &sandbox, &config, &wanted).await;

    let command = words(&["sh", "-c", "echo $GREETING; pwd; echo no >&2; exit 3"]);
    let output = runtime.run_command(&id, &command, Duration::from_secs(10)).await.unwrap();
    assert_eq!(output.exit_code, 3);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "hi there\n/made/for/this\n");
    assert_eq!(output.stderr, b"no\n");
    let missing = runtime.run_command(&id, &words(&["no-such-command"]), Duration::from_secs(10)).await;
    let Err(RuntimeError::Container(message)) = missing else { panic!("{missing:?}") };
    assert!(message.contains("\"no-such-command\": executable file not found in $PATH"), "{message}");

    let slow = runtime.run_command(&id, &words(&["sh", "-c", "sleep 1000 & sleep 1000"]), Duration::from_millis(300)).await;
    assert!(matches!(slow, Err(RuntimeError::Timeout(..))), "{slow:?}");
    let count =
        runtime.run_command(&id, &words(&["sh", "-c", "ps | grep -c 'sleep 100[0]'"]), Duration::from_secs(10)).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&count.stdout), "0\n", "the slow command's whole process group was killed");

    let before = std::time::Duration::from_secs(8);
    tokio::time::timeout(before, runtime.stop_container(&id, Duration::from_secs(30)))
        .await
        .expect("it exits at SIGTERM")
        .unwrap();
    let ended = status(&runtime, &id).await;
    assert_eq!((ended.state, ended.exit_code), (ContainerState::Exited, 0));
    let refused = runtime.run_command(&id, &words(&["true"]), Duration::from_secs(5)).await.unwrap_err();
    assert!(matches!(refused, RuntimeError::Container(_)), "{refused}");
    runtime.remove_container(&id).await.unwrap();
    runtime.remove_container(&id).await.unwrap();
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn a_container_that_ignores_sigterm_is_killed_with_its_children() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("stubborn");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let id =
        start(&runtime, &sandbox, &config, &container("main", "trap '' TERM; sleep 1000 & while true; do sleep 1; done")).await;
    runtime.stop_container(&id, Duration::from_millis(300)).await.unwrap();
    let ended = status(&runtime, &id).await;
    assert_eq!((ended.exit_code, ended.signal, ended.reason.as_str()), (137, 9, "Error"));
    runtime.stop_sandbox(&sandbox).await.unwrap();
    runtime.stop_sandbox(&sandbox).await.unwrap();
    assert_eq!(runtime.list_sandboxes().await.unwrap()[0].state, SandboxState::NotReady);
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
    runtime.remove_sandbox(&sandbox).await.unwrap();
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_container_over_its_memory_limit_is_reported_as_oom_killed() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("hungry");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let mut wanted = container("main", "x=x; while true; do x=$x$x$x$x; done");
    wanted.resources.memory_limit_bytes = Some(24 << 20);
    wanted.resources.cpu_shares = Some(512);
    wanted.resources.cpu_quota_us = Some(50_000);
    wanted.resources.pids_limit = Some(64);
    let id = start(&runtime, &sandbox, &config, &wanted).await;
    let ended = exited(&runtime, &id).await;
    assert_eq!((ended.reason.as_str(), ended.exit_code), ("OOMKilled", 137));
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn a_restarted_runtime_adopts_running_and_exited_containers() {
    let fixture = RuntimeFixture::without_network();
    let config = fixture.sandbox("kept");
    let runtime = fixture.open_with_image().await;
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let kept =
        start(&runtime, &sandbox, &config, &container("kept", "echo one; while ! test -e /tmp/go; do sleep 0.1; done; echo two"))
            .await;
    let short = start(&runtime, &sandbox, &config, &container("short", "sleep 0.3; exit 5")).await;
    drop(runtime);
    tokio::time::sleep(Duration::from_secs(1)).await;

    let runtime = fixture.open().await;
    let sandboxes = runtime.list_sandboxes().await.unwrap();
    assert_eq!(sandboxes.len(), 1);
    assert_eq!((sandboxes[0].state, &sandboxes[0].pod), (SandboxState::Ready, &config.pod));
    assert_eq!(status(&runtime, &kept).await.state, ContainerState::Running);
    let ended = status(&runtime, &short).await;
    assert_eq!((ended.state, ended.exit_code), (ContainerState::Exited, 5));

    let log = status(&runtime, &kept).await.log_path;
    std::fs::rename(&log, log.with_extension("rotated")).unwrap();
    runtime.reopen_log(&kept).await.unwrap();
    runtime.run_command(&kept, &words(&["touch", "/tmp/go"]), Duration::from_secs(10)).await.unwrap();
    let event = tokio::time::timeout(Duration::from_secs(20), runtime.next_event()).await.expect("the exit sends an event");
    assert_eq!(event.pod, config.pod);
    assert_eq!(log_of(&exited(&runtime, &kept).await), "two\n");
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn a_sandbox_with_a_killed_shim_is_not_ready_and_is_cleaned_up() {
    let fixture = RuntimeFixture::without_network();
    let config = fixture.sandbox("orphan");
    let runtime = fixture.open_with_image().await;
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let id = start(&runtime, &sandbox, &config, &container("main", "sleep 1000")).await;
    let shim = std::fs::read_to_string(fixture.dir.path().join(format!("runtime/sandboxes/{sandbox}/shim.json"))).unwrap();
    let process = serde_json::from_str::<serde_json::Value>(&shim).unwrap()["process"].as_i64().unwrap();
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(process.try_into().unwrap()), nix::sys::signal::Signal::SIGKILL).unwrap();
    let ended = exited(&runtime, &id).await;
    assert_eq!((ended.exit_code, ended.reason.as_str()), (255, "Unknown"));
    assert_eq!(runtime.list_sandboxes().await.unwrap()[0].state, SandboxState::NotReady);
    assert!(matches!(runtime.start_container(&id).await, Err(RuntimeError::Unavailable(_))));
    runtime.stop_container(&id, Duration::from_secs(1)).await.unwrap();
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn containers_of_a_pod_share_memory_dns_sysctls_and_processes() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let mut config = fixture.sandbox("shared");
    config.share_process_namespace = true;
    config.sysctls.insert("net.ipv4.ip_unprivileged_port_start".to_owned(), "80".to_owned());
    config.dns = Some(trireme_containers::runtime::DnsConfig {
        servers: vec!["10.96.0.10".to_owned()],
        searches: vec!["default.svc".to_owned()],
        options: vec!["ndots:5".to_owned()],
    });
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let one = start(&runtime, &sandbox, &config, &container("one", "echo shared > /dev/shm/note; sleep 1000")).await;
    let script = "cat /dev/shm/note /etc/resolv.conf /etc/hostname /proc/sys/net/ipv4/ip_unprivileged_port_start; \
                  ps | grep -c 'sleep 100[0]'; ls /proc/1/root/ 2>&1 | grep -c etc";
    let two = start(&runtime, &sandbox, &config, &container("two", script)).await;
    let log = log_of(&exited(&runtime, &two).await);
    assert_eq!(log, "shared\nsearch default.svc\nnameserver 10.96.0.10\noptions ndots:5\nshared\n80\n1\n0\n");
    assert_eq!(status(&runtime, &one).await.state, ContainerState::Running);
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn users_capabilities_and_mounts_follow_the_configuration() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("secure");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let host = fixture.dir.path().join("volume");
    std::fs::create_dir(&host).unwrap();
    std::fs::write(host.join("file"), "from the node\n").unwrap();

    let mut worker = container(
        "worker",
        "id -u; id -g; id -G; grep CapBnd /proc/self/status; echo $HOME; touch /x 2>&1; cat /v/file; \
         touch /v/new 2>&1; cat /proc/kcore 2>/dev/null | wc -c; grep NoNewPrivs /proc/self/status",
    );
    worker.security.run_as_user = Some(1000);
    worker.security.supplemental_groups = vec![4242];
    worker.security.drop_capabilities = words(&["ALL"]);
    worker.security.add_capabilities = words(&["NET_BIND_SERVICE"]);
    worker.security.read_only_root_filesystem = true;
    worker.security.no_new_privileges = true;
    worker.mounts = vec![trireme_containers::runtime::Mount {
        host_path: host.clone(),
        container_path: "/v".into(),
        read_only: true,
        ..Default::default()
    }];
    let id = start(&runtime, &sandbox, &config, &worker).await;
    let log = log_of(&exited(&runtime, &id).await);
    let expected = "1000\n1000\n1000 2000 4242\nCapBnd:\t0000000000000400\n/tmp\n\
                    touch: /x: Read-only file system\nfrom the node\ntouch: /v/new: Read-only file system\n0\nNoNewPrivs:\t1\n";
    assert_eq!(log, expected);

    let mut privileged = container("privileged", "grep CapEff /proc/self/status; mount -t tmpfs none /tmp && echo mounted");
    privileged.security.privileged = true;
    let id = start(&runtime, &sandbox, &config, &privileged).await;
    let log = log_of(&exited(&runtime, &id).await);
    let own = std::fs::read_to_string("/proc/self/status").unwrap();
    let own = own.lines().find_map(|line| line.strip_prefix("CapPrm:")).unwrap();
    assert_eq!(log, format!("CapEff:{own}\nmounted\n"));

    let mut root = container("root", "true");
    root.security.run_as_non_root = true;
    let id = runtime.create_container(&sandbox, &config, &root).await.unwrap();
    let refused = runtime.start_container(&id).await.unwrap_err().to_string();
    assert!(refused.contains("runAsNonRoot"), "{refused}");
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn a_failed_start_reports_its_cause_and_is_cleaned_up() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("broken");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    for (command, expected) in [
        (words(&["no-such-command"]), "exec: \"no-such-command\": executable file not found in $PATH"),
        (words(&["/etc/passwd"]), "exec: \"/etc/passwd\": permission denied"),
        (words(&["/not/there"]), "exec: \"/not/there\": stat /not/there: no such file or directory"),
    ] {
        let mut wanted = container("main", "");
        wanted.command = command;
        let id = runtime.create_container(&sandbox, &config, &wanted).await.unwrap();
        let message = runtime.start_container(&id).await.unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
        let ended = status(&runtime, &id).await;
        assert_eq!((ended.state, ended.exit_code, ended.reason.as_str()), (ContainerState::Exited, 128, "StartError"));
        runtime.remove_container(&id).await.unwrap();
    }
    let mut unknown = container("main", "true");
    unknown.image = "localhost/nothing".to_owned();
    assert!(matches!(
        runtime.create_container(&sandbox, &config, &unknown).await,
        Err(RuntimeError::NotFound { what: "image", .. })
    ));
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn an_incomplete_sandbox_is_removed_at_the_start() {
    let fixture = RuntimeFixture::without_network();
    let config = fixture.sandbox("half");
    let runtime = fixture.open_with_image().await;
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    start(&runtime, &sandbox, &config, &container("main", "sleep 1000")).await;
    drop(runtime);
    let record = fixture.dir.path().join(format!("runtime/sandboxes/{sandbox}/sandbox.json"));
    let text = std::fs::read_to_string(&record).unwrap();
    assert!(text.contains("\"complete\":true"));
    std::fs::write(&record, text.replace("\"complete\":true", "\"complete\":false")).unwrap();
    std::fs::create_dir(fixture.dir.path().join("runtime/sandboxes/empty")).unwrap();

    let runtime = fixture.open().await;
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
    assert!(runtime.list_containers().await.unwrap().is_empty());
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
    assert_eq!(std::fs::read_dir(fixture.dir.path().join("runtime/sandboxes")).unwrap().count(), 0);
    runtime.remove_image(IMAGE).await.unwrap();
    assert_eq!(std::fs::read_dir(fixture.dir.path().join("images/layers")).unwrap().count(), 0, "no container uses the layers");
}

#[tokio::test]
async fn only_one_process_can_use_a_data_directory() {
    let fixture = RuntimeFixture::without_network();
    let _runtime = fixture.open().await;
    let second = trireme_system::spawn_blocking({
        let lock = fixture.dir.path().join("runtime/lock");
        move || std::fs::File::options().write(true).open(lock).unwrap().try_lock()
    });
    assert!(matches!(second.await.unwrap(), Err(std::fs::TryLockError::WouldBlock)));
}

#[tokio::test]
async fn an_exit_that_could_not_be_written_is_reported_later() {
    let fixture = RuntimeFixture::without_network();
    let config = fixture.sandbox("full");
    let runtime = fixture.open_with_image().await;
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let script = "while ! test -e /tmp/go; do sleep 0.1; done; exit 5";
    let id = start(&runtime, &sandbox, &config, &container("main", script)).await;
    // With a directory at the file's path, the write fails as on a full disk.
    let run_record = fixture.dir.path().join(format!("runtime/sandboxes/{sandbox}/containers/{id}/status.json"));
    std::fs::remove_file(&run_record).unwrap();
    std::fs::create_dir_all(run_record.join("in-the-way")).unwrap();
    runtime.run_command(&id, &words(&["touch", "/tmp/go"]), Duration::from_secs(10)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    std::fs::remove_dir_all(&run_record).unwrap();
    let ended = exited(&runtime, &id).await;
    assert_eq!((ended.exit_code, ended.reason.as_str()), (5, "Error"));
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn a_sandbox_that_cannot_be_read_does_not_affect_the_others() {
    let fixture = RuntimeFixture::without_network();
    let config = fixture.sandbox("good");
    let runtime = fixture.open_with_image().await;
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let id = start(&runtime, &sandbox, &config, &container("main", "sleep 1000")).await;
    drop(runtime);
    let broken = fixture.dir.path().join("runtime/sandboxes/broken");
    std::fs::create_dir(&broken).unwrap();
    std::fs::write(broken.join("sandbox.json"), "{").unwrap();

    let runtime = fixture.open().await;
    assert_eq!(status(&runtime, &id).await.state, ContainerState::Running);
    assert_eq!(runtime.list_sandboxes().await.unwrap().len(), 1);
    runtime.retry_cleanup().await;
    assert!(broken.exists(), "a sandbox with a broken record is not removed");
    std::fs::remove_file(broken.join("sandbox.json")).unwrap();
    runtime.retry_cleanup().await;
    assert!(!broken.exists(), "a sandbox without a record is");
    runtime.remove_sandbox(&sandbox).await.unwrap();
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn cpu_shares_and_limits_apply_between_pods() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let mut sandboxes = Vec::new();
    for (name, class, shares) in [("one", "burstable/podone", 512), ("two", "burstable/podtwo", 256), ("three", "podthree", 2048)]
    {
        let mut config = fixture.sandbox(name);
        config.cgroup_parent = class.to_owned();
        config.resources =
            PodResources { cpu_shares: Some(shares), cpu_quota_us: Some(50_000), memory_limit_bytes: Some(64 << 20) };
        sandboxes.push((runtime.run_sandbox(&config).await.unwrap(), config));
    }
    // cgroup v1 has shares, cgroup v2 the corresponding weights.
    let unified =
        cgroup_file(std::path::Path::new("/"), "cgroup.controllers").is_some_and(|controllers| controllers.contains("cpu"));
    let shares =
        |cgroup: &str| cgroup_file(&fixture.cgroup.join(cgroup), if unified { "cpu.weight" } else { "cpu.shares" }).unwrap();
    let found = ["burstable/podone", "burstable/podtwo", "podthree", "burstable", "besteffort"].map(shares);
    assert_eq!(found, if unified { ["20", "10", "79", "30", "1"] } else { ["512", "256", "2048", "768", "2"] });
    if !unified {
        assert_eq!(cgroup_file(&fixture.cgroup.join("podthree"), "cpu.cfs_quota_us").unwrap(), "50000");
    }
    // The containers have the pod's memory to themselves, and no more.
    let limit = cgroup_file(&fixture.cgroup.join("podthree"), if unified { "memory.max" } else { "memory.limit_in_bytes" });
    assert_eq!(limit.unwrap(), (64 << 20).to_string());
    let usage = cgroup_file(&fixture.cgroup.join("podthree"), if unified { "memory.current" } else { "memory.usage_in_bytes" });
    assert_eq!(usage.unwrap(), "0");
    // A container may have its pod's whole CPU quota.
    let mut wanted = container("main", "true");
    wanted.resources.cpu_quota_us = Some(50_000);
    wanted.resources.cpu_period_us = Some(100_000);
    let (sandbox, config) = &sandboxes[2];
    let id = start(&runtime, sandbox, config, &wanted).await;
    assert_eq!(exited(&runtime, &id).await.exit_code, 0);
    runtime.remove_sandbox(&sandboxes[0].0).await.unwrap();
    assert_eq!(shares("burstable"), if unified { "10" } else { "256" });
    for (sandbox, _) in &sandboxes[1..] {
        runtime.remove_sandbox(sandbox).await.unwrap();
    }
    assert_eq!(fixture.leftovers(), Vec::<String>::new());
}

#[tokio::test]
async fn system_calls_are_filtered_by_the_containers_seccomp_profile() {
    let fixture = RuntimeFixture::without_network();
    let runtime = fixture.open_with_image().await;
    let config = fixture.sandbox("confined");
    let sandbox = runtime.run_sandbox(&config).await.unwrap();
    let profile = fixture.dir.path().join("no-new-folders.json");
    let text = r#"{ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        { "names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 30 }] }"#;
    std::fs::write(&profile, text).unwrap();
    let security = |seccomp| ContainerSecurity { seccomp, ..ContainerSecurity::default() };
    let user = |security| ContainerSecurity { run_as_user: Some(1000), ..security };
    let default = security(SeccompProfile::RuntimeDefault);
    let privileged = ContainerSecurity { privileged: true, ..default.clone() };
    let no_new_privileges = ContainerSecurity { no_new_privileges: true, ..default.clone() };
    let own = security(SeccompProfile::Localhost(profile.clone()));
    let mut capabilities = Vec::new();
    // The mode of `Seccomp` in proc_pid_status(5): 2 with filters.
    for (name, security, mode, makes_dirs) in [
        ("unconfined", security(SeccompProfile::Unconfined), "0", true),
        ("default", default.clone(), "2", true),
        ("user", user(default), "2", true),
        ("no-new-privileges", no_new_privileges, "2", true),
        ("privileged", privileged, "0", true),
        ("own", own.clone(), "2", false),
        ("users-own", user(own), "2", false),
    ] {
        let command = "grep -E '^(Seccomp|NoNewPrivs|CapEff|CapPrm):' /proc/self/status; mkdir /tmp/$$ 2>/dev/null && echo made";
        let mut wanted = container(name, &format!("{command}; sleep 1000"));
        wanted.security = security;
        let id = start(&runtime, &sandbox, &config, &wanted).await;
        let output = runtime.run_command(&id, &words(&["sh", "-c", command]), Duration::from_secs(10)).await.unwrap();
        let reported = String::from_utf8(output.stdout).unwrap();
        let value = |key: &str| reported.lines().find_map(|line| line.strip_prefix(key)).unwrap().trim().to_owned();
        assert_eq!((value("Seccomp:").as_str(), reported.contains("made")), (mode, makes_dirs), "{name}: {reported}");
        assert_eq!(value("NoNewPrivs:"), if name == "no-new-privileges" { "1" } else { "0" }, "{name}");
        capabilities.push((name, value("CapEff:"), value("CapPrm:")));
        let logged = async || log_of(&status(&runtime, &id).await);
        while logged().await.len() < reported.len() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(logged().await, reported, "the container's first process has the same filters");
    }
    assert_eq!(capabilities[0].1, capabilities[1].1, "a filter adds no capability: {capabilities:?}");
    assert_eq!(capabilities[2].2.trim_start_matches('0'), "", "{capabilities:?}");

    let mut wanted = container("missing", "true");
    wanted.security = security(SeccompProfile::Localhost("/no/such/profile.json".into()));
    let refused = runtime.create_container(&sandbox, &config, &wanted).await.unwrap_err().to_string();
    assert_eq!(refused, "cannot load seccomp profile \"/no/such/profile.json\": No such file or directory (os error 2)");
    runtime.remove_sandbox(&sandbox).await.unwrap();
}

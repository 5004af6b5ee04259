//! Images as builders make them.

use std::time::Duration;

use serde_json::json;
use trireme_containers::{
    image::build::LayerBuilder,
    runtime::{ContainerConfig, DnsConfig, Runtime},
    testing::{container, exited, log_of, words},
};

use crate::launch::pod::{Pod, mount};

fn layer_with(path: &str, content: &str, mode: u32) -> Vec<u8> {
    LayerBuilder::default().file(path, content.as_bytes(), mode).unwrap().finish().unwrap()
}

#[tokio::test]
async fn repeated_layers_and_many_layers_are_mounted() {
    let pod = Pod::new().await;
    let image = pod
        .image(|mut image| {
            for number in 0..127 {
                image = image.layer(layer_with("last", &format!("{number}\n"), 0o644)).layer(vec![0; 1024]);
            }
            image.layer(layer_with("last", "5\n", 0o644))
        })
        .await;
    assert_eq!(pod.run(&ContainerConfig { image, ..container("main", "cat /last") }).await, "5\n");
    pod.end().await;
}

#[tokio::test]
async fn mount_points_behind_dangling_links_are_created() {
    let pod = Pod::with(|config| config.dns = Some(DnsConfig { servers: words(&["192.0.2.1"]), ..DnsConfig::default() })).await;
    let links = LayerBuilder::default().symbolic_link("etc/resolv.conf", "../run/systemd/resolve/stub-resolv.conf").unwrap();
    let links = links.symbolic_link("var/data", "../srv/data").unwrap().finish().unwrap();
    let volume = pod.dir("volume");
    std::fs::write(volume.join("file"), "found\n").unwrap();
    let mut wanted = container("main", "cat /etc/resolv.conf /srv/data/app/file; pwd");
    wanted.image = pod.image(|image| image.layer(links)).await;
    wanted.mounts = vec![mount(&volume, "/var/data/app")];
    wanted.working_directory = Some("/var/data/work".to_owned());
    assert_eq!(pod.run(&wanted).await, "nameserver 192.0.2.1\nfound\n/srv/data/work\n");
    pod.end().await;
}

#[tokio::test]
async fn the_volumes_of_an_image_are_writable_in_a_read_only_root() {
    let pod = Pod::new().await;
    let mut wanted = container("main", "cat /data/seed; touch /data/new /missing/new && echo written; touch /new 2>&1");
    let volumes = json!({ "/data": {}, "/missing/": {} });
    wanted.image = pod.image(|image| image.layer(layer_with("data/seed", "seed\n", 0o644)).config("Volumes", volumes)).await;
    wanted.security.read_only_root_filesystem = true;
    assert_eq!(pod.run(&wanted).await, "seed\nwritten\ntouch: /new: Read-only file system\n");
    pod.end().await;
}

#[tokio::test]
async fn a_program_that_cannot_be_executed_says_why_in_the_log() {
    let pod = Pod::new().await;
    for (content, expected) in
        [("echo\n", "exec /app: exec format error\n"), ("#!/bin/sh\r\n", "exec /app: no such file or directory\n")]
    {
        let image = pod.image(|image| image.layer(layer_with("app", content, 0o755))).await;
        assert_eq!(pod.run(&ContainerConfig { image, command: words(&["/app"]), ..container("main", "") }).await, expected);
    }
    pod.end().await;
}

#[tokio::test]
async fn the_runtime_reads_no_name_service_of_the_image() {
    let pod = Pod::new().await;
    // The C library would wait for ever for a writer.
    let mut fifo = tar::Header::new_gnu();
    fifo.set_entry_type(tar::EntryType::Fifo);
    fifo.set_mode(0o644);
    fifo.set_uid(0);
    fifo.set_gid(0);
    fifo.set_mtime(0);
    fifo.set_size(0);
    fifo.set_device_major(0).unwrap();
    fifo.set_device_minor(0).unwrap();
    let layer = LayerBuilder::default().raw("etc/nsswitch.conf", fifo, &[]).unwrap().finish().unwrap();
    let mut wanted = container("main", "echo $HOME");
    wanted.image = pod.image(|image| image.layer(layer)).await;
    wanted.security.run_as_user = Some(65_532);
    assert_eq!(tokio::time::timeout(Duration::from_secs(60), pod.run(&wanted)).await.unwrap(), "/\n");
    pod.end().await;
}

#[tokio::test]
async fn an_image_whose_proc_is_a_link_is_refused() {
    let pod = Pod::new().await;
    let layer = LayerBuilder::default().symbolic_link("proc", "/tmp").unwrap().finish().unwrap();
    let image = pod.image(|image| image.layer(layer)).await;
    let failure = pod.failure(&ContainerConfig { image, ..container("main", "true") }).await;
    assert!(failure.contains("at \"/proc\": the path is a symbolic link in the image"), "{failure}");
    pod.end().await;
}

#[tokio::test]
async fn a_real_time_signal_stops_a_container_and_ends_a_command() {
    let pod = Pod::new().await;
    let mut wanted = container("main", "trap 'echo stopped; exit 0' 37; touch /ready; while :; do sleep 0.05; done");
    wanted.image = pod.image(|image| image.config("StopSignal", json!("SIGRTMIN+3"))).await;
    let id = pod.start(&wanted).await;
    let script = words(&["sh", "-c", "until test -e /ready; do sleep 0.05; done; kill -40 $$"]);
    assert_eq!(pod.runtime.run_command(&id, &script, Duration::from_secs(30)).await.unwrap().exit_code, 168);
    pod.runtime.stop_container(&id, Duration::from_secs(30)).await.unwrap();
    assert_eq!(log_of(&exited(&pod.runtime, &id).await), "stopped\n");
    pod.end().await;
}

//! The images of local nodes.

use serde_json::Value;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::{self, BUSYBOX},
};

fn names(cluster: &Cluster) -> Vec<String> {
    let images: Vec<Value> = serde_json::from_str(&cluster.trireme(&["image", "list", "-o", "json"])).unwrap();
    let names = images.iter().flat_map(|image| image["names"].as_array().unwrap());
    names.map(|name| name.as_str().unwrap().to_owned()).collect()
}

#[test]
#[ignore = "needs root"]
fn a_loaded_image_is_listed_until_it_is_removed() {
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    image::load(&cluster);
    assert!(names(&cluster).iter().any(|name| name == BUSYBOX));
    let table = cluster.trireme(&["image", "list"]);
    assert!(table.lines().any(|line| line.contains(BUSYBOX) && line.contains("loaded")), "{table}");

    let refused = cluster.try_trireme(&["image", "remove", BUSYBOX, "example.test/missing:1"]);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("the nodes have no image example.test/missing:1"));
    assert!(names(&cluster).iter().any(|name| name == BUSYBOX), "a refused command removes nothing");

    cluster.trireme(&["image", "remove", BUSYBOX]);
    assert_eq!(names(&cluster), Vec::<String>::new());
}

#[test]
#[ignore = "needs root"]
fn loading_an_image_again_prints_the_new_name() {
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    let archive = cluster.dir().join("image.tar");
    image::busybox().write_docker_archive(&archive, BUSYBOX).unwrap();
    for (name, full_name) in
        [("example.test/a:1", "example.test/a:1"), ("example.test/b:1", "example.test/b:1"), ("c", "docker.io/library/c:latest")]
    {
        let printed = cluster.trireme(&["image", "load", archive.to_str().unwrap(), "--name", name]);
        assert!(printed.starts_with(full_name), "{printed}");
    }
}
